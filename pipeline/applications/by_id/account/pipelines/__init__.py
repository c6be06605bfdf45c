"""Decides which records of a pipeline are lost or repeated. Begin with `judgement.py`."""
