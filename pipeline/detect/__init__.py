"""The detectors of Kafka's own guarantees. Each module here is one detector, which declares its `DETECTOR`.

A detector takes `Facts`, selects a few rows of the silver tables, and turns them into findings. The folders hold the
parts of the larger detectors. `pipeline/gold/registry/detectors.py` lists all detectors, with those of applications.
"""
