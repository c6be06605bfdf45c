"""The advice for a broker whose Fetch responses list wrong aborts. Its reader may have no access to the disks."""

from collections.abc import Sequence

from pipeline.bronze.coverage.replicas.replica_facts import ReplicaFacts
from pipeline.detect.files.broker_files import REBUILD_TXN_INDEXES
from pipeline.detect.served_aborts.comparison import Mismatch
from pipeline.model.advice import CONSOLE_CONSUMER, Advice, Step, format_option, make_command
from pipeline.model.text import plural
from pipeline.silver.facts import Facts


def name_brokers(brokers: Sequence[int]) -> str:
    return f"{plural(len(brokers), 'broker')} {', '.join(map(str, brokers))}"


def advise_on_exposed(
    facts: Facts, log: ReplicaFacts, records: Mismatch, brokers: Sequence[int]
) -> Advice:
    return Advice(
        "Consumers may have processed aborted records. No setting of a consumer prevents that.",
        _warn_of_cleaner(facts, log, "keep the aborted records in place of committed ones"),
        Step(
            f"To see the fault, read from the leader. A correct broker does not give you offset {records.first_offset}:"
        ),
        _make_consumer_command(log, records),
        _advise_repair(facts, log, brokers),
        Step("Check what downstream systems did with the aborted records."),
    )


def advise_on_hidden(
    facts: Facts, log: ReplicaFacts, records: Mismatch, brokers: Sequence[int]
) -> Advice:
    return Advice(
        "Consumers that read from this broker may have skipped committed records. While the log has them, do not "
        "send them again.",
        _warn_of_cleaner(facts, log, "delete the committed records"),
        Step(
            f"To see the fault, read from the leader. A correct broker gives you offset {records.first_offset}:"
        ),
        _make_consumer_command(log, records),
        _advise_repair(facts, log, brokers),
        Step("Find out which consumers have skipped the records, and let them process those."),
    )


def advise_asking_again(log: ReplicaFacts) -> Step:
    return Step(
        "Audit the running cluster again with the same --output. If the leader has changed, add --all-replicas. The "
        "audit fetches this partition again, and resolves the finding if the responses are correct. If you run fetch "
        f"yourself, first delete the folders {log.topic}-{log.partition} from its copy."
    )


def _get_setting(facts: Facts, log: ReplicaFacts, name: str) -> str | None:
    notes = facts.plan.log_dir_by_path[log.log_dir].fetch
    return notes.topic_settings.get(log.topic, {}).get(name) if notes else None


def _warn_of_cleaner(facts: Facts, log: ReplicaFacts, effect: str) -> str:
    if _get_setting(facts, log, "cleanup.policy") == "delete":
        return ""
    return (
        "If the topic is compacted, save its records now with a read_uncommitted consumer. The log cleaner uses the "
        f"same index, so it may {effect}."
    )


def _make_consumer_command(log: ReplicaFacts, records: Mismatch) -> Step:
    return make_command(
        CONSOLE_CONSUMER,
        format_option("--topic", log.topic),
        f"--partition {log.partition} --offset {records.first_offset} --isolation-level read_committed",
        "--property print.offset=true --max-messages 1 --timeout-ms 10000",
    )


def _advise_repair(facts: Facts, log: ReplicaFacts, brokers: Sequence[int]) -> Advice:
    notes = facts.get_fetched_log(log)
    other_leader = Step(
        "Each replica has its own index, so audit the cluster with --all-replicas. If this partition has an in-sync "
        "replica that no finding names, make it the leader."
    )
    rebuild = (
        f"Have the transaction index of this partition rebuilt on {name_brokers(brokers)}. On a managed service, "
        "send this finding to your provider, and skip the next three steps."
    )
    # Without --tiered-storage, a log that is partly remote is cut, and all fetched records are local.
    if _get_setting(facts, log, "remote.storage.enable") != "false" and not (
        notes and notes.cut == "tiered"
    ):
        rebuild += " Those steps do not repair records that are already in tiered storage."
    return Advice(
        other_leader if notes and set(notes.isr) - set(brokers) else "",
        Step(rebuild),
        REBUILD_TXN_INDEXES,
    )
