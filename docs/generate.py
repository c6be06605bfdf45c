"""`python -m docs.generate`: another spelling of `tools.generate`."""

import runpy

if __name__ == "__main__":
    runpy.run_module("tools.generate", run_name="__main__")
