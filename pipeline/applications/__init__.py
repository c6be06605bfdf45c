"""Checks whether a user's application lost or repeated records. The core never imports this package.

Each folder begins with one kind of evidence, and holds its detectors beside their rules:

    folder          evidence                                        detectors
    by_id/          The id or the offset of each record, on both    delivery, and the rules of `gate.records`
                    sides of a declared pipeline or producer.
    by_count/       How many records each transaction consumed      application_offsets, declared_application
                    and wrote.
    by_position/    Where a group or a Spark job stood in its       consumer_history, spark_checkpoint
                    input.
    streams/        The changelogs and stores of Kafka Streams.     streams_state

The `__init__.py` of each folder has its map.

A new check goes into the folder of its evidence, and a detector there calls it from its `find`. Add its `FindingClass`
to the detector's classes, and describe it in the detector's docstring. A new detector also needs a line in
`pipeline/gold/registry/detectors.py`. Tests go into the folder of `tests/applications` with the same name.
`docs/guides/extending.md` shows how to write a detector.
"""
