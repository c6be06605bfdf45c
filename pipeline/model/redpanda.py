"""Recognises Redpanda, which speaks Kafka's protocol, but keeps other logs for its coordinators.

It serves `__consumer_offsets`, but with its own member records, its own partition for each group, and without the
pending offsets. A committed transaction leaves its offsets there in a plain batch. So the audit reads no internal
topic of Redpanda, and checks it in the scope `topics`.
"""

NO_OWNER_ON_REDPANDA = (
    "no coordinator lists its producer. A Redpanda of more than three brokers may answer ListTransactions with an "
    "empty list, so a healthy transaction can look the same. If it stays open at this offset for longer than its "
    "timeout, ask the operator of the cluster"
)
"""A broker lists nothing, and reports no error, if it lacks a replica of one coordinator partition (Redpanda:
`tx_gateway_frontend::get_all_transactions`). By default, each of these partitions has three replicas."""


def is_redpanda(cluster_id: str | None) -> bool:
    """Takes the cluster id of a Metadata response, which Redpanda begins with its name so that clients can tell.

    A missing `__transaction_state` is no evidence, because Kafka creates that topic only for its first transaction.
    """
    return (cluster_id or "").startswith("redpanda.")
