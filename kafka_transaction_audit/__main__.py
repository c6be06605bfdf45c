"""The command line, under a name that is the same in a clone and in a wheel."""

import sys

from jobs.__main__ import main, start, start_installed

__all__ = ["main", "start_installed"]

if __name__ == "__main__":
    sys.exit(start())
