"""Follows the advice for Spark jobs with the Kafka source of Spark 3.5 and of the newest Spark.

`Job.follow` carries out the steps that the product gives, in their order, and fails at a step that it does not know.
Where the advice is a text of the catalogue or of a guide, the trial first checks that it names what the trial changes.
"""

import json
import re
from contextlib import contextmanager

import pyarrow.parquet as pq
import pytest

import kafka_transaction_audit as kta
from pipeline.answers.copy_tables import open_copies
from pipeline.answers.errors.client_errors import find_errors
from pipeline.answers.errors.symptoms import SYMPTOMS
from pipeline.answers.paste.events import read_paste
from pipeline.answers.texts.pasted_answers import answer_text
from pipeline.applications.by_id.report.aborted_advice import UNDO_ABORTED, repair_aborted
from pipeline.applications.by_id.report.delivery_advice import advise
from pipeline.applications.by_position.spark_checkpoint import BEYOND_END, OVERTAKEN, RECREATED
from pipeline.applications.by_position.spark_jobs import spark_advice as advice
from pipeline.model.installation import ROOT
from pipeline.model.summary import parse_summary
from pipeline.settings.config import Config
from pipeline.storage.tables.run_tables import RunTables
from schemas.delivery import MissingCause
from tests.broker.conftest import VERSIONS
from tests.lab.clients import start_producer
from tests.lab.lab import AUDIT_SETTINGS, wait_until
from tests.lab.pipelines.shells import RELEASES, start_shell
from tests.report.answered import ask
from tests.support.shared_spark import get_spark

pytestmark = [
    pytest.mark.broker,
    pytest.mark.spark,
    pytest.mark.slow,
    pytest.mark.full,
    pytest.mark.parametrize("lab", VERSIONS[:1], indirect=True),
]

ISOLATION = "kafka.isolation.level"
LOWER_END = "Spark: log ends before the checkpoint"
NOT_AVAILABLE = "Spark: offsets are not available"
TRIGGERS = pytest.mark.parametrize("trigger", [None, "availableNow"])
REFUSING_SOURCE = "3.5.5"
"""With Trigger.AvailableNow, this Kafka source refuses an unfinished batch that lacks a new partition."""


@pytest.fixture(scope="module", params=RELEASES, ids="spark-{}".format)
def execute(request, tmp_path_factory):
    """Runs code in the one Spark session of a release."""
    with start_spark(request.param, tmp_path_factory.mktemp("spark")) as execute_code:
        yield execute_code


@contextmanager
def start_spark(release, folder):
    with start_shell(release, folder) as shell:

        def execute_code(code):
            print(json.dumps(code), file=shell.stdin, flush=True)
            assert shell.stdout.readline() == "done\n"

        yield execute_code


class Job:
    """A job with its own topic and producers. Each letter is the value of one record.

    Attributes:
        app_id: With it, the job writes to a Delta table. Otherwise its sink keeps every repeat.
        commits_open: Whether the open transaction commits or aborts, once somebody waits for it.
        unprocessed: What its owner puts into startingOffsets for a new checkpoint.
    """

    def __init__(self, lab, execute, folder):
        self.lab, self.execute, self.folder = lab, execute, folder
        self.topic = folder.name
        self.checkpoint = folder / "checkpoint"
        self.options = {
            "kafka.bootstrap.servers": lab.cluster.bootstrap,
            "subscribe": self.topic,
            "startingOffsets": "earliest",
            "kafkaConsumer.pollTimeoutMs": "3000",
        }
        self.app_id = None
        self.trigger = None
        self.commits_open = True
        self.unprocessed = -2
        self._open_producer = None
        lab.ask.create(self.topic, 1)

    def begin(self, letters, name, topic, partition=0):
        producer = start_producer(self.lab, name, **{"transaction.timeout.ms": 600_000})
        producer.begin_transaction()
        for letter in letters:
            producer.produce(topic, letter, partition=partition)
        assert producer.flush(30) == 0
        return producer

    def end(self, producer, name, *, commits):
        (producer.commit_transaction if commits else producer.abort_transaction)()
        self.lab.wait_for_state(name, "CompleteCommit" if commits else "CompleteAbort")

    def send(self, letters, *, commits=True, topic=None, partition=0):
        producer = self.begin(letters, self.topic, topic or self.topic, partition)
        self.end(producer, self.topic, commits=commits)

    def leave_open(self, letters):
        self._open_producer = self.begin(letters, f"{self.topic}-slow", self.topic)

    def end_open(self):
        self.end(self._open_producer, f"{self.topic}-slow", commits=self.commits_open)

    def run(self, crashes_after=None):
        """Returns the job's error, or an empty text."""
        arguments = {
            "options": self.options,
            "checkpoint": str(self.checkpoint),
            "app_id": self.app_id,
            "trigger": self.trigger,
            "crashes_after": crashes_after,
        }
        self.execute(
            f"from tests.lab.pipelines.kafka_job import run_job\nrun_job(spark, {str(self.folder)!r}, **{arguments})"
        )
        return (self.folder / "error.txt").read_text()

    def catch_up(self):
        assert self.run() == ""

    def fail(self, name, **arguments):
        """Runs the job, and returns the entry of the catalogue for its error."""
        text = self.run(**arguments)
        errors = {error.names[0]: error for error in find_errors(read_paste(text))}
        assert name in errors, text
        return errors[name]

    def read_output(self):
        if not self.app_id:
            lines = (self.folder / "rows.jsonl").read_text().splitlines()
            return "".join(sorted(map(json.loads, lines)))
        table, copy = (str(self.folder / name) for name in ("table", "copy"))
        self.execute(
            f"spark.read.load({table!r}, format='delta').write.parquet({copy!r}, mode='overwrite')"
        )
        return "".join(sorted(pq.read_table(copy)["value"].to_pylist()))

    def list_batches(self):
        return sorted((self.checkpoint / "offsets").glob("[0-9]*"), key=lambda file: int(file.name))

    def read_batch(self, index):
        return json.loads(self.list_batches()[index].read_text().splitlines()[-1])

    def follow(self, steps):
        actions = {
            advice.WAIT_FOR_TRANSACTIONS: self.wait_for_transactions,
            advice.START_READ_COMMITTED: self.start_read_committed,
            advice.SKIP_DELETED: self.skip_what_is_gone,
            advice.START_NEW_CHECKPOINT: self.start_new_checkpoint,
            advice.REMOVE_BACKWARD_BATCH: self.remove_backward_batch,
            advice.RESTART: self.catch_up,
        }
        # These only say what to check or not to do, or concern something else than the job.
        passive = {
            advice.STOP_BEFORE_CHANGE, advice.CHECK_OUTPUT, advice.RAISE_RETENTION, advice.CHECK_LOG,
            advice.ONLY_IF_INTACT, advice.CHECK_ISOLATION_CHANGE, advice.KEEP_UNFINISHED_BATCH, UNDO_ABORTED,
        }  # fmt: skip
        for step in steps:
            if step not in passive:
                actions[step]()

    def wait_for_transactions(self):
        offset = self.read_batch(-1)[self.topic]["0"]
        command = advice.WAIT_FOR_TRANSACTIONS.command
        command = command.replace("TOPIC", self.topic).replace("PARTITION", "0")

        def is_stable():
            header, *rows = map(str.split, self.lab.ask.run_line(command).splitlines())
            starts = [row[header.index("CurrentTransactionStartOffset")] for row in rows]
            return all(start == "None" or int(start) >= offset for start in starts)

        if not is_stable():
            self.end_open()
            assert is_stable()

    def start_read_committed(self):
        self.options[ISOLATION] = "read_committed"
        self.catch_up()

    def skip_what_is_gone(self):
        self.options["failOnDataLoss"] = "false"
        self.catch_up()
        del self.options["failOnDataLoss"]

    def start_new_checkpoint(self, offsets=None):
        self.checkpoint = self.checkpoint.with_name(f"{self.checkpoint.name}-new")
        self.options["startingOffsets"] = json.dumps(offsets or {self.topic: {0: self.unprocessed}})
        self.app_id = self.app_id and f"{self.app_id}-new"
        self.catch_up()

    def remove_backward_batch(self):
        if self.read_batch(-1)[self.topic]["0"] < self.read_batch(-2)[self.topic]["0"]:
            self.remove_planned_batch()

    def remove_partial_batch(self):
        def list_partitions(index):
            batch = self.read_batch(index)
            return {(topic, number) for topic in batch for number in batch[topic]}

        if list_partitions(-2) - list_partitions(-1):
            self.remove_planned_batch()

    def remove_planned_batch(self):
        file = self.list_batches()[-1]
        if not (self.checkpoint / "commits" / file.name).exists():
            file.unlink()
            file.with_name(f".{file.name}.crc").unlink(missing_ok=True)

    def pass_open_transaction(self, crashes_after=None):
        """The job reads a and b, the aborted x, then c and d of an open transaction, and e behind them."""
        self.send("ab")
        self.send("x", commits=False)
        self.catch_up()
        self.leave_open("cd")
        self.send("e")
        assert bool(self.run(crashes_after)) == (crashes_after is not None)

    def crash_before_new_partition(self):
        """Delta has the unfinished batch with c and d. Then e comes to the old partition, and f to a new one."""
        self.options[ISOLATION] = "read_committed"
        self.app_id, self.trigger = "rides", "availableNow"
        self.send("ab")
        self.catch_up()
        self.send("cd")
        assert self.run(crashes_after=2)
        self.lab.ask.grow(self.topic, 2)
        self.send("e")
        self.send("f", partition=1)

    def require_output(self, letters):
        """The job must also go on: it gets the committed z, and not the aborted y."""
        self.send("y", commits=False)
        self.send("z")
        self.catch_up()
        assert self.read_output() == "".join(sorted(f"{letters}z"))

    def audit(self):
        """Returns the audited cluster, as `show` opens it."""
        output = self.folder / "output"
        settings = AUDIT_SETTINGS | {"applications": [{"checkpoint": str(self.checkpoint)}]}
        address = self.lab.cluster.bootstrap
        kta.audit(bootstrap_servers=address, output=output, settings=settings, spark=get_spark())
        (file,) = output.glob("runs/*/summary.json")
        summary = parse_summary(file.read_text())
        return open_copies(RunTables(str(output), summary["run_id"]), summary, ())


@pytest.fixture
def job(lab, execute, tmp_path_factory):
    return Job(lab, execute, tmp_path_factory.mktemp("rides"))


def require_names(texts, *names):
    assert [name for name in names if name not in " ".join(texts)] == []


def list_remedies(symptom_name):
    (symptom,) = (symptom for symptom in SYMPTOMS if symptom.name == symptom_name)
    return [cause.remedy for cause in symptom.causes]


def declare(job):
    (entry,) = Config(applications=[{"checkpoint": str(job.checkpoint)}]).applications
    return entry


@pytest.mark.parametrize(
    ("trigger", "fails_on_loss", "commits_open"),
    [(None, "true", True), ("availableNow", "true", False), (None, "false", True)],
)
def test_a_job_changes_to_read_committed(job, trigger, fails_on_loss, commits_open):
    job.trigger, job.commits_open = trigger, commits_open
    job.options["failOnDataLoss"] = fails_on_loss
    job.pass_open_transaction()
    job.follow(repair_aborted(declare(job)))
    job.require_output("abxcde")


def test_a_job_with_an_unfinished_batch_changes_to_read_committed(job):
    job.options["failOnDataLoss"] = "false"
    job.pass_open_transaction(crashes_after=0)
    job.follow(repair_aborted(declare(job)))
    job.require_output("abxcde")


def test_a_transaction_beyond_the_job_need_not_end(job):
    job.send("ab")
    job.catch_up()
    job.leave_open("c")
    job.follow(repair_aborted(declare(job)))
    assert job.read_output() == "ab"
    job.end_open()
    job.require_output("abc")


@pytest.mark.parametrize(("crashes_after", "output"), [(None, "abccddeex"), (0, "abx")])
def test_without_the_wait_a_job_that_ignores_losses_repeats_or_skips(job, crashes_after, output):
    """This is the damage of which the steps warn. The transaction ends after the first batch with read_committed."""
    job.options["failOnDataLoss"], job.trigger = "false", "once"
    job.pass_open_transaction(crashes_after)
    job.start_read_committed()
    job.end_open()
    job.require_output(output)


def test_show_restarts_a_job_that_was_changed_too_early(job):
    job.app_id = "rides"
    job.pass_open_transaction()
    job.options[ISOLATION] = "read_committed"
    job.fail(LOWER_END)
    copies = job.audit()
    steps = answer_text(copies, read_paste(job.run()))[0].steps
    assert steps == ask(copies, str(job.checkpoint)).steps == list(advice.AFTER_STABLE_END)
    job.follow(steps)
    job.require_output("abxcde")


@TRIGGERS
def test_explain_restarts_a_job_whose_log_is_intact(job, trigger):
    """After the transaction, only the planned batch is wrong. An outdated end of a leader leaves the same files."""
    job.trigger = trigger
    job.pass_open_transaction()
    job.options[ISOLATION] = "read_committed"
    job.fail(LOWER_END)
    job.end_open()
    error = job.fail(LOWER_END)
    require_names(error.steps, *(step.text for step in advice.AFTER_LOWER_END))
    job.follow(step for step in advice.AFTER_LOWER_END if step != advice.START_NEW_CHECKPOINT)
    job.require_output("abxcde")


def test_show_restarts_a_job_whose_unfinished_batch_is_held_back(job):
    job.pass_open_transaction(crashes_after=0)
    job.options[ISOLATION] = "read_committed"
    job.fail(NOT_AVAILABLE)
    steps = answer_text(job.audit(), read_paste(job.run()))[0].steps
    job.follow(step for step in steps if not step.question)
    job.require_output("abxcde")


@TRIGGERS
def test_an_overtaken_job_skips_only_what_is_gone(job, trigger):
    job.trigger = trigger
    job.options[ISOLATION] = "read_committed"
    job.send("a")
    job.catch_up()
    job.send("bc")
    job.lab.ask.delete_records(job.topic, 0)
    job.send("d")
    job.leave_open("e")
    job.send("f")
    job.fail(NOT_AVAILABLE)
    job.follow(OVERTAKEN.advice.paragraphs)
    job.end_open()
    job.require_output("adef")


def recreate_topic(job):
    job.lab.ask.delete(job.topic)
    wait_until(lambda: not list(job.lab.cluster.folder.rglob(f"{job.topic}-0")))
    job.lab.ask.create(job.topic, 1)


def test_a_job_reads_a_new_topic_from_its_start(job):
    job.options[ISOLATION], job.app_id = "read_committed", "rides"
    job.send("abcdefgh")
    job.catch_up()
    recreate_topic(job)
    job.send("i")
    job.leave_open("j")
    job.fail(LOWER_END)
    of_table = advise(declare(job), "lost", causes=[MissingCause.TOPIC_RECREATED])
    require_names([str(of_table)], "startingOffsets=earliest", "txnAppId")
    job.follow(RECREATED.advice.paragraphs)
    job.end_open()
    job.require_output("abcdefghij")


def test_a_job_continues_where_its_log_was_cut(job):
    """To the job, a new topic with the same first records is a truncated log."""
    job.options[ISOLATION] = "read_committed"
    job.send("ab")
    job.send("cdefgh")
    job.catch_up()
    recreate_topic(job)
    job.send("ab")
    job.unprocessed = job.lab.ask.fetch_ends(job.topic, 0)[1]
    job.leave_open("i")
    job.send("j")
    job.fail(LOWER_END)
    job.follow(BEYOND_END.advice.paragraphs)
    job.end_open()
    job.require_output("abcdefghij")


def test_a_wrong_start_needs_a_new_checkpoint(job):
    job.options |= {
        ISOLATION: "read_committed",
        "startingOffsets": json.dumps({job.topic: {0: 99}}),
    }
    job.send("ab")
    error = job.fail(LOWER_END)
    require_names([cause.remedy for cause in error.causes], "checkpointLocation")
    job.options["startingOffsets"] = "earliest"
    job.fail(LOWER_END)
    job.start_new_checkpoint()
    job.require_output("ab")


@pytest.mark.parametrize("is_intended", [True, False])
def test_a_job_goes_on_after_its_subscription_has_lost_a_topic(job, is_intended):
    other = f"{job.topic}-other"
    job.lab.ask.create(other, 1)
    job.options |= {ISOLATION: "read_committed", "subscribe": f"{job.topic},{other}"}
    job.send("a")
    job.send("b", topic=other)
    job.catch_up()
    job.send("c")
    job.leave_open("d")
    job.send("e", topic=other)
    job.options["subscribe"] = job.topic
    error = job.fail("Spark: partitions have changed")
    require_names(error.steps, "failOnDataLoss=false", advice.REMOVE_PARTIAL_BATCH.text)
    if is_intended:
        job.skip_what_is_gone()
    else:
        job.options["subscribe"] += f",{other}"
        job.fail("Spark: partitions have changed")
        job.remove_partial_batch()
    job.end_open()
    job.require_output("abcd" if is_intended else "abcde")


def test_a_current_release_finishes_its_batch_after_a_partition_was_added(job):
    job.crash_before_new_partition()
    job.catch_up()
    job.require_output("abcdef")


def test_a_refused_batch_that_has_written_its_output_is_kept(lab, tmp_path_factory):
    with start_spark(REFUSING_SOURCE, tmp_path_factory.mktemp("spark")) as execute_code:
        job = Job(lab, execute_code, tmp_path_factory.mktemp("rides"))
        job.crash_before_new_partition()
        error = job.fail("Spark: planned batch has other partitions")
        assert [own.names for own in find_errors(read_paste(job.run()))] == [error.names]
        require_names(error.steps, "Trigger.Once", "Trigger.AvailableNow")
        job.remove_partial_batch()  # Even the step of the similar error must leave this batch alone.
        job.trigger = "once"
        job.catch_up()
        assert job.read_output() == "abcd"
        job.trigger = "availableNow"
        job.require_output("abcdef")


def test_a_new_checkpoint_repeats_a_batch_that_the_sink_has_in_part(job):
    job.options[ISOLATION] = "read_committed"
    for letter in "ab":
        job.send(letter)
        job.catch_up()
    job.send("cd")
    job.run(crashes_after=1)
    job.start_new_checkpoint(job.read_batch(-2))
    job.require_output("abccd")


def test_a_job_replaces_a_damaged_checkpoint(job):
    """The sink has the batch after the last committed one. A shared checkpoint is replaced in the same way."""
    job.options[ISOLATION], job.app_id = "read_committed", "rides"
    job.send("a")
    job.catch_up()
    job.send("b")
    job.leave_open("c")
    job.run(crashes_after=1)
    job.list_batches()[0].unlink()
    error = job.fail("Spark: checkpoint cannot be used")
    require_names(error.steps, "startingOffsets", "checkpointLocation", "txnAppId")
    (shared,) = find_errors(read_paste("CONCURRENT_STREAM_LOG_UPDATE"))
    require_names(shared.steps, "startingOffsets", "checkpointLocation", "txnAppId")
    assert job.read_output() == "ab"
    job.start_new_checkpoint(job.read_batch(-1))
    job.end_open()
    job.require_output("abc")


def test_a_refused_option_is_removed_and_a_repeated_batch_is_written_once(job):
    job.options |= {ISOLATION: "read_committed", "kafka.auto.offset.reset": "earliest"}
    job.send("ab")
    job.leave_open("c")
    job.fail("Spark: consumer option is not supported")
    del job.options["kafka.auto.offset.reset"]
    require_names(list_remedies("rows doubled in a table"), "txnAppId", "txnVersion")
    job.app_id = "rides"
    job.fail("Spark: query has stopped", crashes_after=2)
    job.end_open()
    job.require_output("abc")


def test_a_job_goes_on_after_the_repairs_of_the_guides(job):
    """It loses c with one new checkpoint, and repeats a and b with another."""
    job.options[ISOLATION], job.app_id = "read_committed", "rides"
    job.send("ab")
    job.catch_up()
    job.start_new_checkpoint()
    job.send("c")
    job.leave_open("d")
    job.start_new_checkpoint({job.topic: {0: -1}})
    assert job.read_output() == "aabb"
    table = str(job.folder / "table")

    require_names([(ROOT / "docs/guides/repair.md").read_text()], "txnAppId")
    job.execute(
        f"spark.sql(\"VALUES ({job.topic!r}, 0, 3L, 'c')\").toDF('topic', 'partition', 'offset', 'value')"
        f".write.save({table!r}, format='delta', mode='append')"
    )
    guide = (ROOT / "docs/guides/lake-tables.md").read_text()
    code = re.search(r"# Duplicates in Delta\n.*?```python\n(.*?)```", guide, re.DOTALL)[1]
    require_names([guide], "skipChangeCommits")
    follow_table = (
        f"spark.readStream.load({table!r}, format='delta', skipChangeCommits=True).writeStream"
        f".trigger(availableNow=True).start(format='noop', checkpointLocation='{table}-reader').awaitTermination()"
    )
    job.execute(follow_table)
    job.execute(code.replace("/lake/orders", table).replace("'orders'", repr(job.topic)))
    job.execute(follow_table)

    job.end_open()
    job.require_output("abcd")
