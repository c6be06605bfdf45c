"""Compares the sends of the declared producers with their topics. Each step is one plan for all producers.

    producers.py                                    runs the steps
    ../../read/sends                                reads the sends, and hashes their ids
    ../../match/sends                               joins them with the records of the topics
    moments.py, judgement.py                        decide whether a missing send is lost
    follow_missing.py, missing_sends.py             make the rows of lost and stalled sends
    excused_sends.py                                those that retention or the cleaner may have removed
    nights.py, awaited_sends.py                     what earlier runs have decided, and left open
    surplus.py                                      repeated sends, and failed ones that are readable
    changed_sends.py                                records that differ from their rows in a field of `same`
    stopped_source.py                               a source that has stopped
    settled_sends.py                                what an incremental audit need not read again
    check.py                                        the counts and the doubts of each producer

Tests: `tests/applications/by_id/sends`.
"""
