# %% [markdown]
# # Two nights beside each other
#
# Compares two runs of one output: their findings, what they could not judge, and how much they read.

# %%
import kafka_transaction_audit as kta

# %% Parameters
OUTPUT = None  # the output of an audit; None audits a bundled sample
BEFORE = None  # a run of it; None takes the one before NOW
NOW = None  # a run of it; None takes the newest completed one

# %%
if OUTPUT is None:
    OUTPUT = kta.audit(kta.SAMPLES["hanging"]).output
    kta.audit(kta.SAMPLES["aborted"], output=OUTPUT)
run, runs = kta.open_run(OUTPUT, NOW), kta.list_runs(OUTPUT)
if not BEFORE and run.run_id not in runs[1:]:
    raise kta.UsageError(f"{OUTPUT} holds no two completed runs to compare")
before = kta.open_run(OUTPUT, BEFORE or runs[runs.index(run.run_id) - 1])
nights = {"before": before.run_id, "now": run.run_id}
kta.display(run)

# %% [markdown]
# ## The runs
#
# Compare coverage first: a finding can also be missing because its partition was not copied.

# %%
kta.display(
    run.sql(
        "select run_id, verdict, timestamp_millis(as_of_ms) as as_of, "
        "get_json_object(summary, '$.coverage.partitions') as partitions, "
        "get_json_object(summary, '$.coverage.records') as records, "
        "get_json_object(summary, '$.coverage.is_one_instant') as one_instant, "
        "get_json_object(summary, '$.could_not_judge') as could_not_judge "
        "from gold_run where run_id in (:before, :now) order by sequence",
        **nights,
    )
)

# %% [markdown]
# ## What differs
#
# A finding keeps its `finding_id` from run to run. `resolved` means that the audit looked for it and it has ended.
# `not_seen` means that the audit could not look for it. The status is null in a run that does not have the finding.
# Findings that only changed from `new` to `open` are left out.

# %%
differences = run.sql(
    "select coalesce(n.code, b.code) as code, coalesce(n.class, b.class) as class, "
    "coalesce(n.severity, b.severity) as severity, b.status as status_before, n.status as status_now, "
    "coalesce(n.title, b.title) as title "
    "from (select * from gold_finding where run_id = :before) b "
    "full join (select * from gold_finding where run_id = :now) n using (finding_id) "
    "where not (b.status <=> n.status) and not (b.status <=> 'new' and n.status <=> 'open') "
    "order by status_now, code, title",
    **nights,
)
kta.display(differences)

# %% [markdown]
# ## Counts by class

# %%
kta.display(
    run.sql(
        "select code, class, count_if(run_id = :before) as before, count_if(run_id = :now) as now "
        "from gold_finding where run_id in (:before, :now) and status in ('new', 'open', 'suppressed') "
        "group by code, class order by code, class",
        **nights,
    )
)
