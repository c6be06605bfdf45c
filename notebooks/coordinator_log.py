# %% [markdown]
# # What the transaction coordinators did
#
# States, latencies, timeouts and fences, from `__transaction_state`.

# %%
from pathlib import Path

import kafka_transaction_audit as kta

# %% Parameters
OUTPUT = None  # the output of an audit; None audits a bundled sample
RUN_ID = None  # a run of it; None takes the newest completed one
TRANSACTIONAL_ID = "h-ok"  # whose steps are listed
PICTURE = None  # a file for the plot, if you want one

# %%
run = kta.open_run(OUTPUT, RUN_ID) if OUTPUT else kta.audit(kta.SAMPLES["hanging"])
STATES = "array('" + "', '".join(kta.STATE_NAMES.values()) + "')"  # names by number

# %% [markdown]
# ## Why the coordinators wrote
#
# There is one row for each cause in `silver.coordinator_step`. `violations` counts steps that no broker may write.

# %%
causes = run.sql(
    "select cause, count(*) as steps, count(violation) as violations, "
    "count(distinct transactional_id) as ids from silver_coordinator_step group by cause order by steps desc"
)
kta.display(causes)

# %% [markdown]
# ## How transactions ended, and how long they took
#
# Times are in ms of the coordinator's clock. `client` runs from the first Ongoing to Prepare, and `markers` from there
# to Complete. A transaction has not ended until Complete (states 4 and 5), even if it is decided.

# %%
kta.display(
    run.sql(
        "select if(is_ended, cause, 'not ended') as cause, count(*) as transactions, "
        "percentile_approx(prepare_ms - ongoing_ms, array(0.5, 0.99)) as client, "
        "percentile_approx(complete_ms - prepare_ms, array(0.5, 0.99)) as markers "
        "from silver_transaction group by 1 order by transactions desc"
    )
)

# %% [markdown]
# ## Which applications
#
# Ids are grouped by the naming rules of Kafka Streams, Connect and Flink, or by `health.application_pattern`. An id
# that fits no rule is an application of its own.

# %%
applications = run.sql(
    "select coalesce(application(transactional_id), transactional_id) as application, "
    "count(distinct transactional_id) as ids, count(*) as transactions, "
    "count_if(is_ended and outcome = 1) as committed, count_if(is_ended and outcome = 0) as aborted, "
    "count_if(not is_ended) as not_ended "
    "from silver_transaction group by 1 order by transactions desc, application limit 20"
)
kta.display(applications)

# %% [markdown]
# ## Who was fenced, who timed out

# %%
kta.display(
    run.sql(
        "select transactional_id, application(transactional_id) as application, cause, count(*) as times, "
        "max(timestamp_millis(append_ms)) as last_at "
        "from silver_coordinator_step where cause in ('fence', 'timeout') "
        "group by transactional_id, cause order by times desc limit 20"
    )
)

# %% [markdown]
# ## One id, step by step

# %%
kta.display(
    run.sql(
        f"select copy, offset, timestamp_millis(append_ms) as at, get({STATES}, state) as state, "
        f"get({STATES}, previous_state) as previous_state, producer_id, "
        "producer_epoch, cause, violation from silver_coordinator_step "
        "where transactional_id = :id order by copy, coordinator_partition, offset",
        id=TRANSACTIONAL_ID,
    )
)

# %% [markdown]
# ## Latency over time
#
# Each point is one of the newest 10,000 completed transactions: ms from Prepare to Complete at the time of Complete.

# %%
latencies = run.sql(
    "select complete_ms, complete_ms - prepare_ms as latency_ms from silver_transaction "
    "where complete_ms is not null and prepare_ms is not null order by complete_ms desc limit 10000"
)
picture = kta.plot(latencies, "complete_ms", "latency_ms", title="From Prepare to Complete")
kta.display(picture)
if PICTURE and picture.svg:
    Path(PICTURE).write_text(picture.svg, encoding="utf-8")
