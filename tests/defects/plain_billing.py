"""The consumer of a billing application without transactions. The scenario writes its invoices."""

from contextlib import closing

from confluent_kafka import KafkaException, TopicPartition

from tests.defects.billing import ORDERS
from tests.defects.consuming import COORDINATOR_NOT_READY, receive, start_consumer
from tests.lab.lab import wait_until


def start_instance(lab, group):
    consumer = start_consumer(lab, group, "earliest")
    consumer.assign([TopicPartition(ORDERS, 0)])
    return closing(consumer)


def receive_orders(billing, consumer, count):
    """Sends new orders, and returns the keys of all that the consumer receives up to the last one."""
    billing.send(count)
    offsets = []

    def has_last_order():
        offsets.extend(receive(consumer))
        return len(billing.order_keys) - 1 in offsets

    wait_until(has_last_order)
    return [billing.order_keys[offset] for offset in offsets]


def commit(consumer, offset):
    """Returns only when a coordinator has confirmed the commit."""

    def is_confirmed():
        try:
            consumer.commit(offsets=[TopicPartition(ORDERS, 0, offset)], asynchronous=False)
        except KafkaException as error:
            if error.args[0].code() not in COORDINATOR_NOT_READY:
                raise
            return False
        return True

    wait_until(is_confirmed)
