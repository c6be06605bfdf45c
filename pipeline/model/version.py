"""The version, in every output and behind `--version`; `setup.cfg` says the same."""

VERSION = "2.0.0"
