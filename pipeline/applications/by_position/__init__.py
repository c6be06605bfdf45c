"""Checks where a group or a Spark job stood in its input. This needs neither a declaration nor its output.

    consumers/      Did a group skip records, or leave them waiting? For `consumer_history.py`.
    spark_jobs/     Does a Spark job's checkpoint point outside its log? For `spark_checkpoint.py`.

`race_starts.py` finds the members that began where KAFKA-17507 can leave an offset. `race_damage.py` then names that
race in the findings about lost and repeated records.
"""
