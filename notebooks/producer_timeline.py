# %% [markdown]
# # What did one producer do?
#
# This notebook shows the data, the markers and the coordinator's records of one producer, for all partitions.
#
# As it is, the notebook audits the sample shop. To look at your own producer, set `OUTPUT` below. In the sample, try
# the transactional id `stock-service-1` too. Its old instance writes a record after a new instance has started.

# %%
import kafka_transaction_audit as kta
from kafka_transaction_audit import pictures, transforms

# %% Parameters
OUTPUT = None  # The output of an audit, or logs to audit. None audits the sample shop.
RUN_ID = None  # A run of that output. None takes the newest completed run.
TRANSACTIONAL_ID = None  # Without this and PRODUCER_ID, the most interesting producer is taken.
PRODUCER_ID = None  # A producer id, for a producer whose transactional id you do not know.

# %%
run = kta.open_or_audit(OUTPUT or kta.SAMPLES["shop"], RUN_ID)
if TRANSACTIONAL_ID is None and PRODUCER_ID is None:
    PRODUCER_ID = run.suggest_subjects().producer_id
if TRANSACTIONAL_ID is None:
    owners = run.table("silver.owner", producer_id=PRODUCER_ID)
    TRANSACTIONAL_ID = next(iter(owners.transactional_id), None)
who = {"id": TRANSACTIONAL_ID, "producer": PRODUCER_ID}

# %% [markdown]
# ## The answer
#
# The picture shows in which order the coordinator and the partitions saw each event. A producer without a
# transactional id has no coordinator, so go on to its sequence numbers.

# %%
figure = pictures.draw_transactional_id(run, TRANSACTIONAL_ID)
kta.display(figure)

# %% [markdown]
# This says how the producer's transactions ended, and which findings are about it.

# %%
answer = run.show(TRANSACTIONAL_ID or ("" if PRODUCER_ID is None else f"producer {PRODUCER_ID}"))
kta.display(answer)

# %% [markdown]
# ## The producer ids
#
# A transactional id can have several producer ids. It gets a new one when its epochs are used up, or when it is used
# again after it has expired. The column `copy` matters only if the input holds several copies of one cluster.

# %%
producers = run.sql(
    """
    select distinct copy, producer_id, transactional_id,
           coalesce(application(transactional_id), transactional_id, 'unknown') as application
    from silver_partition_txn
    where transactional_id = :id or producer_id = :producer
    order by copy, producer_id
    """,
    **who,
)
kta.display(producers)

# %% [markdown]
# ## Sequence numbers and epochs
#
# Within an epoch, the sequence numbers of a healthy producer rise without a gap. A duplicate falls back to the height
# of its original. The newest three producer ids get a picture each.

# %%
producer_ids = producers.producer_id.unique().tolist()
for producer_id in producer_ids[-3:]:
    kta.display(pictures.draw_producer(run, producer_id))

# %% [markdown]
# These are the batches with an irregular sequence or epoch. `step` says what is irregular, for example a duplicate
# (`exact`), a gap, or an epoch that went back. Compaction and retention leave gaps too.

# %%
batches = run.logs.batches
irregular = (
    transforms.producer_history(batches.where(batches.producer_id.isin(producer_ids)))
    .where("is_irregular")
    .select(
        "topic", "partition", "offset", "step", "producer_epoch", "base_sequence", "original_offset"
    )
    .orderBy("topic", "partition", "offset")
)
kta.display(irregular)

# %% [markdown]
# ## The timeline
#
# The rows are sorted by the brokers' time. In a topic with CreateTime, data carries only the client's time, which may
# be wrong. So such data is shown without a time, just before the decision or the marker that ended it, or at the end if
# it has neither. Within one log, the offsets give the true order, whatever the clocks say.

# %%
timeline = run.sql(
    """
    with written as (
      select p.*, concat(p.topic, '-', p.partition) as log, t.prepare_ms, t.prepare_offset,
             p.alignment = 'ambiguous' or p.judgement in ('in_flight', 'prepare_stuck') as is_unmatched
      from silver_partition_txn p
      left join silver_transaction t
        on t.copy = p.copy and t.transactional_id = p.transactional_id and t.first_step_offset = p.transaction_offset
      where p.transactional_id = :id or p.producer_id = :producer
    ), events as (
      select 'data' as kind, copy, first_append_ms as at_ms, producer_id, log, first_offset as offset,
             concat_ws(' to ', nullif(min_epoch, max_epoch), max_epoch) as epoch,
             concat(record_count, if(record_count = 1, ' record', ' records'),
                    if(is_open, ', open: ' || judgement, '')) as what,
             marker_ms as latest_ms, is_unmatched, prepare_ms, prepare_offset
      from written where record_count > 0
      union all
      select 'marker', copy, marker_ms, producer_id, log, marker_offset, string(marker_epoch),
             coalesce(marker_type_name, 'unreadable') || ' marker', marker_ms, is_unmatched, prepare_ms, prepare_offset
      from written where marker_offset is not null
      union all
      select if(state_name like 'Prepare%', 'decision', 'step'), copy, append_ms, producer_id,
             concat('__transaction_state-', coordinator_partition), offset, string(producer_epoch),
             concat(cause, ' -> ', coalesce(state_name, 'removed')), append_ms, null, null, null
      from silver_coordinator_step where transactional_id = :id
    ), decided as (
      -- If a marker fits two transactions, or is still due, take the last decision before it.
      select *,
             if(is_unmatched, max(if(kind = 'decision', at_ms, null)) over past, prepare_ms) as decided_ms,
             if(is_unmatched, max(if(kind = 'decision', offset, null)) over past, prepare_offset) as decision
      from events
      window past as (partition by copy order by latest_ms nulls last)
    )
    select timestamp_millis(at_ms) as at, producer_id, epoch, log, offset, what
    from decided
    order by copy, coalesce(at_ms, least(decided_ms, latest_ms)) nulls last,
             case kind when 'data' then decision - 0.5 when 'marker' then decision + 0.5 else offset end, log, offset
    """,
    **who,
)
kta.display(timeline)
