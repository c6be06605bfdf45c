# %% [markdown]
# # What did the transaction coordinators do?
#
# The coordinators write each step of each transaction to `__transaction_state`. This notebook uses these records to
# show how transactions ended, how long they took, and which producers were fenced or timed out.
#
# As it is, the notebook audits the sample shop. To look at your own cluster, set `OUTPUT` below.

# %%
from pathlib import Path

from pyspark.sql import functions as F

import kafka_transaction_audit as kta
from kafka_transaction_audit import pictures, transforms

# %% Parameters
OUTPUT = None  # The output of an audit, or logs to audit. None audits the sample shop.
RUN_ID = None  # A run of that output. None takes the newest completed run.
TRANSACTIONAL_ID = None  # The id whose steps are shown. None takes the most interesting one.
PICTURE = None  # To save the last plot as SVG, give a file name.

# %%
run = kta.open_or_audit(OUTPUT or kta.SAMPLES["shop"], RUN_ID)
transactional_id = TRANSACTIONAL_ID or run.suggest_subjects().transactional_id

# %% [markdown]
# ## The answer
#
# These are the coordinators' states, and the transitions that the log has. A step that Kafka's rules do not allow is
# red.

# %%
figure = pictures.draw_coordinator(run)
kta.display(figure)

# %% [markdown]
# ## How the transactions ended
#
# Each row counts the transactions that ended in one way, and says how long they took.
# The times are milliseconds on the coordinator's clock. The table shows the median and the 99th percentile.
#
# * `client` is the time from the first Ongoing record to PrepareCommit or PrepareAbort. The client works during
#   this time.
# * `markers` is the time from there to CompleteCommit or CompleteAbort. The brokers write the markers during this
#   time.
#
# A transaction counts as `not ended` until it is complete, even if its outcome is already decided. A commit that the
# coordinator could not replicate can still end with ABORT. `cause` is empty if compaction has removed the decision.
# The next table says how many of the fences are only inferred.

# %%
endings = run.sql("""
    select if(is_ended, cause, 'not ended') as cause,
           outcome_name as outcome,
           count(*) as transactions,
           percentile_approx(prepare_ms - ongoing_ms, 0.5) as client_median,
           percentile_approx(prepare_ms - ongoing_ms, 0.99) as client_p99,
           percentile_approx(complete_ms - prepare_ms, 0.5) as markers_median,
           percentile_approx(complete_ms - prepare_ms, 0.99) as markers_p99
    from silver_transaction
    group by all
    order by transactions desc
""")
kta.display(endings)

# %% [markdown]
# ## Transactions that the coordinator aborted
#
# A coordinator aborts an open transaction if a new instance with the same transactional id starts. That is a fence.
# Under transaction version 2, its record is the same as for a client's abort. The audit then infers a fence from an
# `InitProducerId` that follows at once, and `inferred` counts these. No transaction of the sample shop was fenced.

# %%
fences = run.sql(9)  # Which ids were fenced, and how often?
kta.display(fences)

# %% [markdown]
# It also aborts a transaction that exceeds its timeout.

# %%
timeouts = run.sql(8)  # Which transactions ran into their timeout?
kta.display(timeouts)

# %% [markdown]
# ## The applications with the most transactions
#
# The audit derives the application from the transactional id. It knows how Kafka Streams, Connect and Flink name
# their ids, and it removes a number or UUID from the end of other ids. You can add your own rule with the setting
# `health.application_pattern`. An id that fits no rule is shown as an application of its own.

# %%
applications = run.sql(17)  # Which applications commit, and which abort?
kta.display(applications)

# %% [markdown]
# ## Why the coordinators wrote a record
#
# Each row is one cause, such as a commit by the client or a timeout. `violations` counts the steps that Kafka's rules
# do not allow, so it should be 0. Under transaction version 2, `client_abort` includes the fences.

# %%
steps = transforms.coordinator_history(run.logs.transaction_state)
causes = (
    steps.groupBy("cause")
    .agg(
        F.count("*").alias("steps"),
        F.count("violation").alias("violations"),
        F.count_distinct("transactional_id").alias("ids"),
    )
    .orderBy(F.desc("steps"))
)
kta.display(causes)

# %% [markdown]
# ## The steps of one transactional id
#
# The picture also shows the batches and markers that belong to these steps.

# %%
kta.display(pictures.draw_transactional_id(run, transactional_id))

# %%
kta.display(run.sql(10, transactional_id=transactional_id))

# %% [markdown]
# ## How long the markers took
#
# Each point is a transaction, placed at the time when it was complete. Its height is the time from the decision until
# then, in milliseconds. The plot shows the newest 10,000 completed transactions.

# %%
latencies = run.sql("""
    select complete_ms, complete_ms - prepare_ms as latency_ms
    from silver_transaction
    where complete_ms is not null and prepare_ms is not null
    order by complete_ms desc
    limit 10000
""")
picture = kta.plot(latencies, "complete_ms", "latency_ms", title="From Prepare to Complete")
kta.display(picture)
if PICTURE and picture.svg:
    Path(PICTURE).write_text(picture.svg, encoding="utf-8")
