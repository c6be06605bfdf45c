"""Decides which sends of a producer are lost or repeated. Begin with `judgement.py`."""
