"""Spark's jobs have names, also in other threads, and the user's session keeps what is its own."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import pytest

from pipeline.storage.tables.job_names import (
    JobThreads,
    name_code,
    name_jobs,
    name_stage,
    name_subject,
)


@pytest.mark.parametrize("own_description", [None, "the user's words"])
def test_jobs_are_named_inside_the_users_group(spark, own_description):
    context = spark.sparkContext
    group = f"group of {own_description}"

    def run_job(subject):
        with name_subject(subject):
            spark.range(1).collect()

    def audit():
        context.setJobGroup(group, own_description)
        with suppress(KeyError), name_jobs(spark, "first"), JobThreads(1) as pool:
            pool.submit(run_job, "a").result()
            name_stage("second")
            with name_subject("b"):
                list(pool.map(run_job, "c"))
            run_job("d")
            raise KeyError
        run_job("no audit")

    with ThreadPoolExecutor(1) as users_thread:
        users_thread.submit(audit).result()
    context._jsc.sc().listenerBus().waitUntilEmpty()
    job_ids = sorted(context.statusTracker().getJobIdsForGroup(group))
    descriptions = [context._jsc.sc().statusStore().job(each).description() for each in job_ids]
    names = [each.get() if each.isDefined() else None for each in descriptions]
    assert names == ["first: a", "second: b: c", "second: d", own_description]


def test_no_values():
    assert name_code(partial(lambda key: key, "secret")) == "test_job_names.test_no_values"
