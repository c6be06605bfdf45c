# %% [markdown]
# # Is my application exactly-once?
#
# This shows what one consumer group read and wrote, what the audit found, and what it could not check. For Kafka
# Streams, the group is the `application.id`.

# %%
import kafka_transaction_audit as kta

# %% Parameters
OUTPUT = None  # the output of an audit; None audits a bundled sample
RUN_ID = None  # a run of it; None takes the newest completed one
GROUP_ID = None  # a consumer group; None takes the one with the most severe finding

# %%
run = kta.open_run(OUTPUT, RUN_ID) if OUTPUT else kta.audit(kta.SAMPLES["services"])

# %% [markdown]
# ## All applications
#
# Those with findings come first. `unchecked` means that there is no finding, but something could not be checked.

# %%
kta.display(run.applications)
if GROUP_ID is None and run.applications.empty:
    raise kta.UsageError(f"run {run.run_id} shows no application")
group_id = run.applications.group_id[0] if GROUP_ID is None else GROUP_ID

# %% [markdown]
# ## Inputs, outputs, stores and findings
#
# Open a finding to see what to do.

# %%
application = run.application(group_id)
kta.display(application)

# %% [markdown]
# ## Its newest 200 transactions whose input and output differ
#
# A filter writes fewer records than it consumes, and a fan-out writes more. If your application does neither, a
# difference is a loss or a duplicate. A count is null if it is not known, and the column after it says why.

# %%
COMMITTED = (
    "from silver_transaction_ledger where group_id = :group and outcome = 'committed' and copy = "
    "(select max_by(copy, last_ms) from silver_group_topic where group_id = :group)"
)
uneven = run.sql(
    "select timestamp_millis(append_ms) as time, transactional_id, producer_epoch, "
    f"input_records, input_reason, output_records, output_reason {COMMITTED} "
    "and (not is_exact or input_records <> output_records) order by append_ms desc limit 200",
    group=group_id,
)
kta.display(uneven)

# %% [markdown]
# ## How far input and output are apart
#
# For an application that writes one record for each input, both lines stay at 0. Input that stays ahead suggests a
# loss, and output that stays ahead suggests duplicates. This adds up the newest 10,000 transactions with exact counts.

# %%
balance = run.sql(
    "select timestamp_millis(append_ms) as time, "
    "stack(2, 'input ahead', greatest(-surplus, 0), 'output ahead', greatest(surplus, 0)) as (side, records) "
    "from (select append_ms, sum(output_records - input_records) over (order by append_ms) as surplus "
    f"from (select * {COMMITTED} and is_exact order by append_ms desc limit 10000))",
    group=group_id,
)
title = f"Difference between the input and the output of {group_id}"
kta.display(kta.plot(balance, "time", "records", by="side", title=title, is_level=True))
