# %% [markdown]
# # From a stuck last stable offset to its culprit
#
# If a `read_committed` consumer stands still although records arrive, an open transaction pins the last stable offset
# (LSO) of the partition. This notebook goes from the partition to that transaction, its producer, its coordinator's
# records, and the findings of the audit.

# %%
import kafka_transaction_audit as kta

# %% Parameters
OUTPUT = None  # the output of an audit; None audits a bundled sample
RUN_ID = None  # a run of it; None takes the newest completed one
TOPIC = "h-topic"
PARTITION = 1

# %%
run = kta.open_run(OUTPUT, RUN_ID) if OUTPUT else kta.audit(kta.SAMPLES["hanging"])
STATES = "array('" + "', '".join(kta.STATE_NAMES.values()) + "')"  # names by number
place = {"topic": TOPIC, "partition": PARTITION}

# %% [markdown]
# ## Where the LSO stands
#
# `pinned_to_offset` is null while a transaction pins the LSO. If there is no row, nothing was open at the end of the
# copy.

# %%
pins = run.sql(
    "select l.copy, l.producer_id, l.run_number, r.log_end_offset, "
    "greatest(l.last_stable_offset, r.log_start_offset) as last_stable_offset, "
    "r.log_end_offset - greatest(l.last_stable_offset, r.log_start_offset) as lag "
    "from silver_lso l join silver_replica r using (replica_id) "
    "where l.topic = :topic and l.partition = :partition and l.pinned_to_offset is null",
    **place,
)
kta.display(pins)

# %% [markdown]
# ## What is open
#
# `judgement` is `open` if the coordinator still holds the transaction, which then ends by itself. Other values say how
# it hangs. `reason` explains the judgement, or why there is none.

# %%
kta.display(
    run.sql(
        "select copy, producer_id, transactional_id, application(transactional_id) as application, "
        "max_epoch, first_offset, last_offset, record_count, "
        "judgement, reason from silver_partition_txn "
        "where topic = :topic and partition = :partition and is_open order by copy, first_offset",
        **place,
    )
)

# %% [markdown]
# ## Who holds the producer id
#
# `application` is derived from the id, and shows whom to call. If there is no row, no transactional id in the copied
# `__transaction_state` ever had this producer id.

# %%
kta.display(
    run.sql(
        "select o.copy, o.producer_id, o.transactional_id, application(o.transactional_id) as application, "
        f"o.is_current, get({STATES}, o.state) as state, o.producer_epoch, "
        "o.txn_timeout_ms, timestamp_millis(o.append_ms) as last_step, o.listed_partitions "
        "from silver_owner o join silver_partition_txn p using (copy, producer_id) "
        "where p.topic = :topic and p.partition = :partition and p.is_open",
        **place,
    )
)

# %% [markdown]
# ## What its coordinator did
#
# The steps of those ids.

# %%
kta.display(
    run.sql(
        "select s.transactional_id, s.offset, timestamp_millis(s.append_ms) as at, "
        f"get({STATES}, s.state) as state, s.producer_id, "
        "s.producer_epoch, s.cause from silver_coordinator_step s "
        "join (select distinct copy, transactional_id from silver_partition_txn where topic = :topic "
        "and partition = :partition and is_open) using (copy, transactional_id) "
        "order by s.copy, s.coordinator_partition, s.offset",
        **place,
    )
)

# %% [markdown]
# ## What the audit says
#
# Each finding has advice, and says what would prove it wrong. Read that before you abort anything.

# %%
findings = run.findings[(run.findings.topic == TOPIC) & (run.findings.partition == PARTITION)]
kta.display(findings)

# %% [markdown]
# ## The first of them, with its timeline

# %%
kta.display(run.show(findings.finding_id.iloc[0] if len(findings) else f"{TOPIC}-{PARTITION}"))
