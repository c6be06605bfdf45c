"""Checks where a group or a Spark job stood in its input.

    consumers/      Did a group skip records, or leave them waiting? For `consumer_history.py`.
    spark_jobs/     Does a Spark job's checkpoint point outside its log? For `spark_checkpoint.py`.

`race_starts.py` finds the members that began where KAFKA-17507 can leave an offset. `race_damage.py` then names that
race in the findings about lost and repeated records. These two also use the results of `by_count` and `by_id`.
"""
