"""The checkpoints of Spark jobs, for the detector `spark_checkpoint`."""
