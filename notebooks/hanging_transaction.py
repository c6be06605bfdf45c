# %% [markdown]
# # Which transaction blocks my consumers?
#
# A `read_committed` consumer reads only up to the last stable offset (LSO), which is the first offset of the oldest
# open transaction. If that transaction never ends, the consumer stops although new records arrive.
#
# This notebook first says what blocks a partition, and what to do. The queries below that show the open transaction,
# its producer and its coordinator's records. As it is, it audits the sample shop, where `payments-1` is blocked. To
# look at your own partition, set `OUTPUT` below.

# %%
import kafka_transaction_audit as kta
from kafka_transaction_audit import pictures

# %% Parameters
OUTPUT = None  # The output of an audit, or logs to audit. None audits the sample shop.
RUN_ID = None  # A run of that output. None takes the newest completed run.
TOPIC = None  # None takes the topic of the most urgent problem.
PARTITION = None  # None takes the most interesting partition of the topic.

# %%
run = kta.open_or_audit(OUTPUT or kta.SAMPLES["shop"], RUN_ID)
suggested = run.suggest_subjects(topic=TOPIC)
topic = TOPIC or suggested.topic
partition = suggested.partition if PARTITION is None else PARTITION
place = {"topic": topic, "partition": partition}

# %% [markdown]
# ## The answer
#
# The coloured area lies between the last stable offset and the end of the log. Its colour says whose transaction held
# the consumers back.

# %%
figure = pictures.draw_partition(run, topic, partition)
kta.display(figure)

# %% [markdown]
# ## What to do
#
# This is the partition's most severe finding, with its advice, its evidence and its timeline. Read all of it before
# you abort anything. If the partition has no finding, the answer says whether it is blocked.

# %%
findings = run.findings[(run.findings.topic == topic) & (run.findings.partition == partition)]
if topic is not None:
    kta.display(run.show(next(iter(findings.finding_id), f"{topic}-{partition}")))

# %% [markdown]
# ## All findings of the partition
#
# Click a finding to see what to do, and what would prove the finding wrong.

# %%
kta.display(findings)

# %% [markdown]
# ## The last stable offset
#
# `lag` is the number of offsets that `read_committed` consumers cannot read yet. If the table has no rows, the copy
# shows no open transaction in this partition. The column `copy` matters only if the input holds several copies of one
# cluster.

# %%
pins = run.sql(
    """
    select l.copy, l.producer_id, r.log_end_offset,
           greatest(l.last_stable_offset, r.log_start_offset, r.copied_from_offset) as last_stable_offset,
           r.log_end_offset - greatest(l.last_stable_offset, r.log_start_offset, r.copied_from_offset) as lag
    from silver_lso l join silver_replica r using (replica_id)
    where l.topic = :topic and l.partition = :partition and l.pinned_to_offset is null
    """,
    **place,
)
kta.display(pins)

# %% [markdown]
# ## The open transactions
#
# If `judgement` is `open`, the coordinator still knows the transaction and will end it. With `in_flight`, its marker
# may have come after the copy. `reason` explains each judgement, or says why the audit could not make one. Only the
# findings above say whether a hang is proven.

# %%
still_open = run.sql(
    """
    select copy, producer_id, transactional_id, max_epoch, first_offset, last_offset, record_count, judgement, reason
    from silver_partition_txn
    where topic = :topic and partition = :partition and is_open
    order by copy, first_offset
    """,
    **place,
)
kta.display(still_open)

# %% [markdown]
# ## Who owns the producer id
#
# The audit derives `application` from the transactional id, so that you know which team to ask. If the id fits no
# naming rule, the column shows the id itself. `state` and `listed_partitions` are what the coordinator last recorded
# for the id.
#
# If the table has no rows, no transactional id in the copy of `__transaction_state` ever had this producer id.

# %%
owners = run.sql(
    """
    select copy, producer_id, o.transactional_id,
           coalesce(application(o.transactional_id), o.transactional_id) as application,
           o.is_current, o.state_name as state, o.producer_epoch, o.txn_timeout_ms,
           timestamp_millis(o.append_ms) as last_step, o.listed_partitions
    from silver_owner o join silver_partition_txn p using (copy, producer_id)
    where p.topic = :topic and p.partition = :partition and p.is_open
    order by copy, p.first_offset
    """,
    **place,
)
kta.display(owners)

# %% [markdown]
# ## What the coordinator did
#
# The picture shows the events of the first transactional id above. In the sample shop, the coordinator has completed
# an abort. The open batch reached the partition after that, so no marker will follow it.

# %%
transactional_id = next(iter(owners.transactional_id), None)
kta.display(pictures.draw_transactional_id(run, transactional_id))

# %%
kta.display(run.sql(10, transactional_id=transactional_id))
