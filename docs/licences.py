"""`python -m docs.licences`: another spelling of `tools.licences`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("tools.licences", run_name="__main__")
