"""The list of all detectors, and the steps that concern the findings of several. Begin at `detectors.py`."""
