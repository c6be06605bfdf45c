# %% [markdown]
# # What a group had committed, and how it got there
#
# This reads `__consumer_offsets`. A transactional commit counts from its COMMIT marker on. An aborted one never counts.

# %%
from pathlib import Path

import kafka_transaction_audit as kta

# %% Parameters
OUTPUT = None  # the output of an audit; None audits a bundled sample
RUN_ID = None  # a run of it; None takes the newest completed one
GROUP_ID = "g-simple"
AT = "2100-01-01 00:00:00"  # moment in UTC; a time after the end of the log means its end
PICTURE = None  # a file for the plot, if you want one

# %%
run = kta.open_run(OUTPUT, RUN_ID) if OUTPUT else kta.audit(kta.SAMPLES["groups"])

# %% [markdown]
# ## The newest 200 records of the group
#
# A `materialised` commit was in force. A `pending` one is in an open transaction, so a fetch of stable offsets waits. A
# `superseded` one was replaced before it counted. A `deleted` one is a tombstone or was removed by one. The marker of
# an `undecided` one is unreadable.

# %%
history = run.sql(
    "select copy, topic, partition, record_offset, committed_offset, previous_committed_offset, "
    "timestamp_millis(append_ms) as written, is_transactional, producer_id, outcome, marker_offset "
    "from silver_committed_offset where group_id = :group "
    "order by append_ms desc, record_offset desc limit 200",
    group=GROUP_ID,
)
kta.display(history)

# %% [markdown]
# ## What was in force, from when on
#
# The time of a transactional commit is that of its marker. These are the newest 10,000.

# %%
IN_FORCE = (
    "with marker as (select r.copy, r.partition, b.base_offset, b.max_timestamp_ms as marker_ms "
    "from bronze_batch b join silver_replica r using (replica_id) where b.run_id = :run_id "
    "and r.topic = '__consumer_offsets' and r.is_replayed and b.is_control) "
    "select c.copy, c.topic, c.partition, c.committed_offset, c.record_offset, "
    "coalesce(c.marker_offset, c.record_offset) as decided_at, "
    "if(c.marker_offset is null, c.append_ms, m.marker_ms) as from_ms "
    "from silver_committed_offset c left join marker m on m.copy = c.copy "
    "and m.partition = c.offsets_partition and m.base_offset = c.marker_offset "
    "where c.group_id = :group and (c.outcome = 'materialised' "
    "or (c.outcome = 'deleted' and c.committed_offset is null))"
)
in_force = run.sql(
    "select concat(topic, '-', partition) as log, committed_offset, timestamp_millis(from_ms) as since "
    f"from ({IN_FORCE}) order by decided_at desc limit 10000",
    group=GROUP_ID,
)[::-1]
kta.display(in_force)

# %% [markdown]
# ## At that moment
#
# A null offset was deleted by then. If there is no row, nothing was committed yet, or the cleaner removed it.

# %%
at_moment = run.sql(
    "select copy, topic, partition, max_by(committed_offset, decided_at) as committed_offset, "
    "max_by(record_offset, decided_at) as record_offset, timestamp_millis(max_by(from_ms, decided_at)) as since "
    f"from ({IN_FORCE}) where timestamp_millis(from_ms) <= to_timestamp(:at) "
    "group by copy, topic, partition order by copy, topic, partition",
    at=AT + "Z",
    group=GROUP_ID,
)
kta.display(at_moment)

# %% [markdown]
# ## The way there

# %%
title = f"Committed offsets of {GROUP_ID}"
picture = kta.plot(in_force, "since", "committed_offset", by="log", title=title, is_level=True)
kta.display(picture)
if PICTURE and picture.svg:
    Path(PICTURE).write_text(picture.svg, encoding="utf-8")
