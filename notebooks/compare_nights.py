# %% [markdown]
# # What has changed between two audits?
#
# This notebook compares two runs of one output: how much they read, what they could not check, and what they found.
#
# As it is, the notebook audits the sample shop twice, before and after an operator aborted its hanging transaction.
# To compare your own runs, set `OUTPUT` below.

# %%
import kafka_transaction_audit as kta

# %% Parameters
OUTPUT = None  # The output of an audit, or logs to audit. None audits the sample shop.
BEFORE = None  # The earlier run. None takes the run before NOW.
NOW = None  # The later run. None takes the newest completed run.

# %%
if OUTPUT is None:
    OUTPUT = kta.audit(kta.SAMPLES["shop"]).output
    kta.audit(kta.SAMPLES["shop-after-abort"], output=OUTPUT)
run = kta.open_or_audit(OUTPUT, NOW)
runs = kta.list_runs(run.output)
earlier = runs[: runs.index(run.run_id)]
before = kta.open_run(run.output, BEFORE).run_id if BEFORE else next(reversed(earlier), None)
nights = {"before": before, "now": run.run_id}

# %% [markdown]
# ## The answer
#
# This is the summary of the later run. The queries below compare it with the earlier one.

# %%
if before is None:
    kta.display(f"There is no run before {run.run_id}, so nothing is compared.")
kta.display(run)

# %% [markdown]
# ## Findings that have changed
#
# A finding keeps its `finding_id` from run to run, and its status says what became of it:
#
# * `new`: The previous run did not have this finding.
# * `resolved`: The audit checked again, and the fault has ended well.
# * `ended`: It has ended without a known repair. The column `end_reason` says why.
# * `not_seen`: The audit could not check again, so the fault may still be there.
#
# If a run does not have the finding, its status is empty. The table leaves out findings that only changed from `new`
# to `open`.

# %%
differences = run.sql(
    """
    with earlier as (select * from gold_finding where run_id = :before),
         later as (select * from gold_finding where run_id = :now)
    select coalesce(later.code, earlier.code) as code,
           coalesce(later.class, earlier.class) as class,
           coalesce(later.severity, earlier.severity) as severity,
           earlier.status as status_before,
           later.status as status_now,
           later.end_reason,
           coalesce(later.title, earlier.title) as title,
           left(finding_id, 12) as finding_id
    from earlier full join later using (finding_id)
    where earlier.status is distinct from later.status
      and not (earlier.status <=> 'new' and later.status <=> 'open')
    order by status_now, code, title
    """,
    **nights,
)
kta.display(differences)

# %% [markdown]
# ## What each run has read
#
# Compare this too, because a finding also disappears if its partition was not copied. `one_instant` says whether
# all files show the same moment, as the files of stopped brokers do. `not_checked` lists what the run could not
# check.

# %%
coverage = run.sql(
    """
    select run_id, verdict, timestamp_millis(as_of_ms) as as_of,
           get_json_object(summary, '$.coverage.partitions') as partitions,
           get_json_object(summary, '$.coverage.records') as records,
           get_json_object(summary, '$.coverage.is_one_instant') as one_instant,
           get_json_object(summary, '$.could_not_judge') as not_checked
    from gold_run
    where run_id in (:before, :now)
    order by sequence
    """,
    **nights,
)
kta.display(coverage)

# %% [markdown]
# ## The number of findings of each class
#
# These counts include suppressed findings. They leave out findings that are `resolved`, `ended` or `not_seen`.

# %%
counts = run.sql(
    """
    select code, class, count_if(run_id = :before) as before, count_if(run_id = :now) as now
    from gold_finding
    where run_id in (:before, :now) and status in ('new', 'open', 'suppressed')
    group by code, class
    order by code, class
    """,
    **nights,
)
kta.display(counts)
