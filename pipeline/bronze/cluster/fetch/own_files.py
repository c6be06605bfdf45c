"""The names of the files that a fetch writes. It removes and moves no others."""

import re

PARTITION_FILES = re.compile(
    r"[0-9]{20}\.(log|log\.headers|aborts)|fetched\.json|partition\.metadata"
)
BROKER_FILES = re.compile(r"visit\.json|meta\.properties|(replication|log-start)-offset-checkpoint")
