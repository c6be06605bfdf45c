"""Checks whether a user's application lost or repeated records. The core never imports this package.

`detectors/` has one module for each detector, with its page and its classes. Rules and tables are sorted by subject:

    subject        question                                                      detector
    ledger/        What did each transaction consume and write?                  (tables only)
    counting/      Do these counts fit together? `assessment.py` gathers them.   (the next two)
    inferred/      Does an application without a declaration look faulty?        application_offsets
    declared/      Do the counts keep to the user's declaration?                 declared_application
    records/       Which records match, by their ids? Also for `gate.records`.   (the next one)
    delivery/      Did each record of a declared pipeline arrive exactly once?   delivery
    sends/         Did each send of a declared producer arrive exactly once?     delivery
    consumers/     Did a group skip records, or leave them waiting?              consumer_history
    spark_jobs/    Does a Spark job's checkpoint point outside its log?          spark_checkpoint
    streams/       Can a changelog of Kafka Streams rebuild its store?           streams_state

Counting and comparing by id use different evidence, so they are separate. `race_starts.py` and `race_damage.py` combine
both with the core's signs of KAFKA-17507.

A new check goes into a folder that has a detector, and that detector calls it from its `find`. Add its `FindingClass`
to the detector's classes, and describe it in the detector's docstring. A check of a new subject gets a folder, a module
in `detectors/`, and a line in `pipeline/gold/registry/detectors.py`. Tests go into `tests/applications`.
`docs/guides/extending.md` has the details.
"""
