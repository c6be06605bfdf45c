# %% [markdown]
# # One producer through time, over all partitions
#
# Data, markers and coordinator records of one producer id or transactional id in one table.

# %%
import kafka_transaction_audit as kta

# %% Parameters
OUTPUT = None  # the output of an audit; None audits a bundled sample
RUN_ID = None  # a run of it; None takes the newest completed one
TRANSACTIONAL_ID = "h-late"  # or None, and
PRODUCER_ID = None  # a producer id instead

# %%
run = kta.open_run(OUTPUT, RUN_ID) if OUTPUT else kta.audit(kta.SAMPLES["hanging"])
STATES = "array('" + "', '".join(kta.STATE_NAMES.values()) + "')"  # names by number

# %% [markdown]
# ## The producer ids
#
# A transactional id gets a new producer id when its epoch is used up or it comes back after expiry.

# %%
who = {"id": TRANSACTIONAL_ID or "", "producer": -1 if PRODUCER_ID is None else PRODUCER_ID}
OWNED = (
    "select distinct copy, producer_id, transactional_id from silver_owner "
    "where transactional_id = :id or producer_id = :producer union "
    "select distinct copy, producer_id, transactional_id from silver_partition_txn "
    "where producer_id = :producer"
)
kta.display(
    run.sql(f"select *, application(transactional_id) as application from ({OWNED})", **who)
)

# %% [markdown]
# ## What it did
#
# Rows are sorted by time. Under CreateTime, data has only the client's time, so it is shown without one, next to its
# marker or at the end. Within one log the offsets give the true order, whatever the clocks say.

# %%
EVENTS = (
    f"with ids as (select distinct copy, producer_id from ({OWNED})), "
    "data as (select p.* from silver_partition_txn p join ids using (copy, producer_id)) "
    "select copy, coalesce(first_append_ms, marker_ms, 9223372036854775807) as order_ms, 0 as rank, producer_id, "
    "concat(topic, '-', partition) as log, first_offset as offset, "
    "concat_ws(' to ', if(min_epoch < max_epoch, min_epoch, null), max_epoch) as epoch, "
    "concat(record_count, if(record_count = 1, ' record', ' records'), "
    "if(is_open, ', open: ' || judgement, '')) as what, first_append_ms as at_ms "
    "from data where record_count > 0 union all "
    "select copy, marker_ms, 1, producer_id, concat(topic, '-', partition), marker_offset, string(marker_epoch), "
    "if(marker_type = 1, 'COMMIT marker', 'ABORT marker'), marker_ms "
    "from data where marker_offset is not null union all "
    "select s.copy, s.append_ms, 2, s.producer_id, concat('__transaction_state-', s.coordinator_partition), s.offset, "
    f"string(s.producer_epoch), concat(s.cause, ' -> ', coalesce(get({STATES}, s.state), 'removed')), s.append_ms "
    "from silver_coordinator_step s join ids using (copy, producer_id)"
)
timeline = run.sql(
    f"select timestamp_millis(at_ms) as at, producer_id, epoch, log, offset, what from ({EVENTS}) "
    "order by copy, order_ms, rank, log, offset",
    **who,
)
kta.display(timeline)

# %% [markdown]
# ## Batches with an irregular sequence or epoch
#
# `kind` says what is irregular: a duplicate, a gap, an epoch that went back. The first batch of an epoch is
# listed too.

# %%
kta.display(
    run.sql(
        "select topic, partition, offset, kind, producer_epoch, first_sequence, previous_epoch, "
        "previous_sequence, other_offset from silver_sequence_event "
        f"join (select distinct copy, producer_id from ({OWNED})) using (copy, producer_id) "
        "order by topic, partition, offset",
        **who,
    )
)
