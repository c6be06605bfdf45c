"""What `--help` says about each command. `tools.commands` makes the command reference from the same texts."""

from collections.abc import Mapping
from dataclasses import dataclass, field

import click

from pipeline.model.installation import LAUNCHER

_WRONG_USAGE = "The command line or the settings are wrong."
_NOT_FINISHED = "The command could not finish."
_VERDICTS = {
    0: "PASSED: nothing fails the run.",
    1: "FAILED: a finding or one of your rules fails the run.",
    2: _WRONG_USAGE,
    3: "UNKNOWN: nothing fails the run, but the audit could not check everything.",
    4: _NOT_FINISHED,
}


@dataclass(frozen=True)
class Help:
    """The help of one command.

    Attributes:
        summary: One short sentence, for the list of commands.
        description: One paragraph that says what the command does and when to use it.
        examples: The arguments of each example, by its purpose.
        exit_codes: Their meanings, if the command reports a result through them.
    """

    summary: str
    description: str
    examples: Mapping[str, str]
    exit_codes: Mapping[int, str] = field(default_factory=dict)

    def write_examples_and_codes(self, formatter: click.HelpFormatter) -> None:
        """Writes the end of the help. Commands are not wrapped, so that they can be copied."""
        with formatter.section("Examples" if len(self.examples) > 1 else "Example"):
            for purpose, arguments in self.examples.items():
                formatter.write_text(f"{purpose}:")
                formatter.write(f"    {LAUNCHER} {arguments}\n")
        if self.exit_codes:
            with formatter.section("Exit codes"):
                formatter.write_dl([(str(code), text) for code, text in self.exit_codes.items()])


PROGRAM_HELP = Help(
    "Check whether Kafka's exactly-once guarantees held.",
    "The audit reads a running cluster or a copy of its logs. It finds hanging transactions, duplicates, writes of "
    "fenced producers (zombies) and transactions that were committed in only some partitions. If you name no "
    "command, it runs audit. To see the options of a command, add --help after its name.",
    {
        "Audit the bundled sample": "audit",
        "Audit a running cluster": "--bootstrap-server localhost:9092",
        "Find out what blocks consumers now": "blocked --bootstrap-server localhost:9092",
    },
    _VERDICTS,
)

COMMAND_GROUPS = {
    "Check a cluster": ("audit", "blocked", "mirror"),
    "Understand the results": ("show", "trace", "explain", "report", "sql", "notebooks"),
    "Prepare and automate audits": (
        "init",
        "doctor",
        "set-up",
        "fetch",
        "collect",
        "ingest",
        "replay",
        "detect",
        "gate",
        "accept",
        "publish",
    ),
}

FIRST_OPTIONS = ("--bootstrap-server", "--command-config", "--input", "--topics", "--output")
"""The options of `audit` that the program's own help shows, because a first audit needs them."""

SPARK_NOTE = (
    "Everything after --spark is passed to spark-submit, for example: "
    "--spark --master spark://host:7077 --conf k=v"
)

COMMANDS = {
    "audit": Help(
        "Check a cluster or its logs, and give a verdict (default).",
        "This command reads the logs, replays their transactions and looks for faults. It prints the verdict and the "
        "problems, and writes report.html and the tables to --output. Name a running cluster with --bootstrap-server, "
        "or copied logs with --input. Without either, it audits the bundled sample. The sample contains known faults, "
        "so its verdict is FAILED, but the command exits with 0 if it finds exactly those faults.",
        {
            "Audit a running cluster": "audit --bootstrap-server localhost:9092",
            "Audit copied log directories": "audit --input /copies/monday --output /audits/prod",
        },
        _VERDICTS,
    ),
    "blocked": Help(
        "Ask a running cluster what blocks its consumers.",
        "Use this command when read_committed consumers are stuck. It lists the open transactions that block them, "
        "says which of these hang, and says whether it is safe to abort them. It changes nothing in the cluster, and "
        "it does not need Spark.",
        {"Check all topics": "blocked --bootstrap-server localhost:9092"},
        {
            0: "No transaction hangs.",
            1: "At least one transaction hangs.",
            2: _WRONG_USAGE,
            3: "The command could not tell whether a transaction hangs.",
            4: "The command could not connect to the cluster.",
        },
    ),
    "show": Help(
        "Show a finding, or what happened to your data.",
        "This command answers from a finished audit, and it does not need Spark. If WHAT is a record, written as "
        "TOPIC-PARTITION@OFFSET, it says whether the record was committed. If WHAT is a partition, topic, consumer "
        "group, transactional id, application or producer id, it says whether that is blocked. For a group, it also "
        "shows the inputs, outputs, findings and state stores. If WHAT is the first characters of a finding's id, it "
        "prints the evidence. Without WHAT, it lists the findings.",
        {
            "Find out whether a record was committed": "show orders-3@1200",
            "Look up everything that a ticket mentions": "show --from ticket.txt",
        },
    ),
    "explain": Help(
        "Explain a kind of finding, an exception or a symptom.",
        "If NAME is a detector or a class of findings, this command prints what Kafka guarantees, what the detector "
        "checks, when the same pattern is normal, and what would prove a finding wrong. If NAME is an exception of a "
        "Kafka client, or a log line that contains one, it says what that means for your records. If NAME is a "
        "symptom, such as duplicates, it names the command that finds the cause. If NAME is a known defect of Kafka, "
        "or a line that it makes a broker log, it gives the effect and the fixed releases. If NAME is a page of the "
        "manual, it prints that page. Without NAME, it lists all detectors. It needs neither an audit nor Spark.",
        {
            "Explain a detector": "explain hanging_transaction",
            "Explain an exception": "explain ProducerFencedException",
            "Explain a known defect of Kafka": "explain KAFKA-17507",
            "Read a page of the manual": "explain docs/guides/abort.md",
        },
    ),
    "mirror": Help(
        "Check a mirror, and find the offsets for a failover.",
        "This command compares the records of a source cluster with their copies on a target cluster. It says what a "
        "failover would lose and repeat. For each consumer group, it writes a file with the offsets at which the group "
        "must resume on the target. It works for MirrorMaker 2 and other replicators that keep partitions and filter "
        "nothing. It changes nothing in either cluster.",
        {
            "Compare two running clusters": "mirror --bootstrap-server east:9092 \\\n"
            "      --target-bootstrap-server west:9092",
            "Compare two copies": "mirror --input /copies/east --target-input /copies/west",
        },
        _VERDICTS,
    ),
    "fetch": Help(
        "Copy a running cluster's logs for a later audit.",
        "This command copies the logs over Kafka's protocol. It leaves out the keys, values and headers of your "
        "records unless you add --payloads. If --output holds an earlier copy, it fetches only what is new. It does "
        "not need Spark. To audit the copy, give it to --input.",
        {"Copy a cluster": "fetch --bootstrap-server localhost:9092 --output copy"},
        {
            0: "The copy is complete.",
            2: _WRONG_USAGE,
            3: "The copy is incomplete. The output says what is missing.",
            4: _NOT_FINISHED,
        },
    ),
    "init": Help(
        "Draft the settings that check your applications' records.",
        "This command finds the inputs, the outputs and the event id of each consumer group, and prints a commented "
        "file of settings. It declares only what a sample of the records shows, and asks about the rest. With --conf, "
        "it uses the formats of that file, and leaves out what is declared there. It changes no file, and keeps "
        "nothing.",
        {"Draft the settings": "init --bootstrap-server localhost:9092 > audit.yaml"},
        {0: "The draft is printed. It is no verdict.", 2: _WRONG_USAGE, 4: _NOT_FINISHED},
    ),
    "doctor": Help(
        "Check the installation, a copy and your declarations.",
        "Use this command if an audit does not start, or before you audit a large copy. It checks the settings, "
        "Java, Python, Spark, the JARs and the free disk space, and whether another run is using the output. With "
        "--input, it also lists the files and partitions that are missing from the copy. With --conf, it opens each "
        "declared group, topic, table, file and schema, and tries by and where on a few records. It writes no run.",
        {
            "Check the installation and a copy": "doctor --input /copies/monday",
            "Check declarations": "doctor --bootstrap-server localhost:9092 --conf audit.yaml",
        },
        {
            0: "All checks passed.",
            2: "An audit cannot start, or a declaration is wrong. The output says why.",
            3: "A copy is incomplete, or the command is unsure about a copy or a declaration.",
        },
    ),
    "gate": Help(
        "Decide the verdict of a finished run again.",
        "This command applies the current thresholds and suppressions to the findings of a finished run, and updates "
        "the run's verdict and reports. It does not read the logs again. Use it after you have added a suppression, "
        "or to get a verdict for only some topics or groups. Without --run-id, it uses the newest run.",
        {"Fail on minor findings too": "gate --fail-on minor"},
        _VERDICTS,
    ),
    "accept": Help(
        "Accept problems that you have dealt with.",
        "This command adds problems of a finished run to your file of suppressions, at their present size. Further "
        "damage fails again. PROBLEM is an id from the summary. The command then updates the verdict like gate, but "
        "keeps the run's thresholds and selection.",
        {
            "Accept the damage of an incident": "accept --all --reason INC-7 --owner ops \\\n"
            "      --expires 2030-01-31 --suppressions accepted.yaml"
        },
        _VERDICTS,
    ),
    "report": Help(
        "Print a run's summary and write its reports again.",
        "This command prints the summary of a finished run, and writes its report.html, junit.xml and summary.md "
        "again. It does not read the logs. Options such as --topics limit only the findings that are shown: the "
        "verdict stays the same. The command exits with 0 even if the verdict is FAILED. Without --run-id, it uses "
        "the newest run.",
        {"Print the summary with all details": "report --details"},
    ),
    "publish": Help(
        "Merge a finished run into your Delta tables.",
        "This command does for a finished run what --publish does after an audit. Use it if publishing has failed, "
        "or after gate has changed a verdict. Publishing a run twice changes nothing, and an older run never "
        "overwrites a newer one. Without TARGET, the command uses the setting publish. It exits with 0 even if "
        "the verdict is FAILED.",
        {"Publish the newest run to a folder": "publish ./lakehouse"},
    ),
    "trace": Help(
        "Follow the id of an event, or list the ids of a finding.",
        "Use this command if you have the id of an event, such as an order, and no offset. It follows ID through the "
        "producers and pipelines that an audit had in its setting applications, and begins with the place where the "
        "event was lost or repeated. For an id with several parts, give one value for each. The output of an audit "
        "holds no ids, so the command reads the declared topics, tables and files again in full, and stores nothing. "
        "Give --conf if a declaration has a query or a database, or if the records need a schema.",
        {
            "Follow an order": "trace ORD-1042",
            "Follow all events of an order": "trace ORD-1042 --field order_id",
            "Save the ids of a finding, one in each line": "trace --finding 987ab793681c > ids.txt",
        },
        {
            0: "The command has an answer, even a bad one.",
            2: _WRONG_USAGE,
            3: "A warning says that the list of --finding may lack ids, or hold ids that are not lost or repeated.",
            4: _NOT_FINISHED,
        },
    ),
    "sql": Help(
        "Query the tables of an audit with SQL.",
        "QUESTION is a Spark SQL query, or the number of a ready-made query. Without QUESTION, the command lists the "
        'ready-made queries. A query reads views such as gold_finding and silver_transaction, and "show views" lists '
        "them all. The silver views contain one run. The gold and bronze views contain all runs, so add "
        '"where run_id = :run_id" to select one.',
        {
            "List the findings of all runs": 'sql "select code, title from gold_finding"',
            "Run the third ready-made query": "sql 3",
        },
    ),
    "notebooks": Help(
        "Copy the Jupyter notebooks into a folder.",
        "The notebooks help you to explore the results of an audit. This command writes them into FOLDER, which is "
        "notebooks by default, and prints how to open them. It never overwrites a notebook that already exists.",
        {"Copy them into a new folder": "notebooks my-notebooks"},
    ),
    "ingest": Help(
        "Step 1 of an audit: read the logs into tables.",
        "Use ingest, replay and detect if a scheduler should run an audit as three separate tasks. This step decodes "
        "the logs and writes the bronze tables to --output. It gives no verdict. Run replay next.",
        {"Run the first step": "ingest --input /copies/monday --output /audits/prod"},
    ),
    "replay": Help(
        "Step 2 of an audit: replay the transactions.",
        "This step replays what the producers, the transaction coordinators and the consumer groups did, and writes "
        "the silver tables. It continues from the tables that ingest wrote to --output. With --input or "
        "--bootstrap-server, it runs ingest first. It gives no verdict. Run detect next.",
        {"Continue after ingest": "replay --output /audits/prod"},
    ),
    "detect": Help(
        "Step 3 of an audit: find faults and give a verdict.",
        "This step runs the detectors, writes the reports and prints the verdict. It continues from the tables that "
        "replay wrote to --output. With --input or --bootstrap-server, it runs all three steps.",
        {"Continue after replay": "detect --output /audits/prod"},
        _VERDICTS,
    ),
    "set-up": Help(
        "Make Spark start faster (optional).",
        "You can run this command once after pip install. It prepares an archive of Java classes with which Spark "
        "starts faster. It also downloads the JARs that are needed to check a Delta table, and for Delta's own SQL "
        "commands. Other audits work without either.",
        {"Complete the installation": "set-up"},
    ),
}
"""`collect` is missing here, because it also runs as a single file and so has its own parser."""
