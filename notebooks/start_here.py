# %% [markdown]
# # What is wrong with these logs?
#
# Start with this notebook. It lists the problems in Kafka's logs, and draws the most urgent one.
#
# As it is, the notebook audits the sample shop. To look at your own cluster, set `PATH` below, and run all cells.

# %%
import kafka_transaction_audit as kta
from kafka_transaction_audit import transforms

# %% Parameters
PATH = None  # Logs, a dump, or the output of an audit. None audits the sample shop.

# %%
run = kta.open_or_audit(PATH or kta.SAMPLES["shop"])

# %% [markdown]
# ## The answer
#
# This is the verdict, and what the audit could not check. Without problems, the logs are healthy only if the verdict
# is `PASSED`.

# %%
kta.display(run)

# %% [markdown]
# ## The most urgent problem
#
# A red ring marks the fault. Point at an event to see its offset, epoch, sequence and time, and double-click to see
# all events. If there is no problem, the picture shows what the coordinators did.

# %%
figure = run.draw()
kta.display(figure)

# %% [markdown]
# ## All problems
#
# The most urgent comes first. `run.draw(finding_id)` draws any of them, and `run.affected_records(finding_id)` returns
# its records.

# %%
kta.display(run.problems)

# %% [markdown]
# ## What to do about the first one
#
# Open the details, and read all of them before you change anything in the cluster.

# %%
for finding_id in run.problems.finding_id[:1]:
    kta.display(run.show(finding_id).fold("What happened, what to do, and the evidence"))

# %% [markdown]
# ## Your own questions
#
# `run.logs` has the logs as Spark DataFrames, and `transforms` has the functions that replay them. For example, this
# counts how the transactions of each id ended. Under transaction version 2, a `fence` may be only inferred.

# %%
endings = (
    transforms.transactions(run.logs.transaction_state)
    .groupBy("transactional_id", "outcome", "cause")
    .count()
    .orderBy("transactional_id", "outcome", "cause")
)
kta.display(endings)

# %% [markdown]
# ## Where to go next
#
# Give each notebook the same path as its `OUTPUT`. It starts with the most urgent subject. For another one, take the
# names from the table of problems.
#
# * A blocked partition: [hanging_transaction](hanging_transaction.ipynb), with `TOPIC` and `PARTITION`.
# * A duplicate, a zombie write or a torn transaction: [producer_timeline](producer_timeline.ipynb), with
#   `TRANSACTIONAL_ID` or `PRODUCER_ID`.
# * Fences, timeouts or slow transactions: [coordinator_log](coordinator_log.ipynb), with `TRANSACTIONAL_ID`.
# * A group's offsets: [offset_history](offset_history.ipynb), with `GROUP_ID`.
# * Lost or repeated records of an application: [application](application.ipynb), with `GROUP_ID`.
# * A change since an earlier audit: [compare_nights](compare_nights.ipynb), with `BEFORE` and `NOW`.
