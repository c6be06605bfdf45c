# make test        every command and detector, with Spark and one broker: at most 10 minutes on 2 cores
# make test-long   the tests marked `slow`; CI runs both
# make test-fast   the part of `make test` that needs no JVM
# make test-full   what a release needs: CI, and the parts of tests/support/parts.py; PARTS="nights stores" chooses some
# make fuzz        coverage-guided inputs of every decoder, RUNS each (Linux; installs atheris)
# make reliability the larger counts of docs/reference/tested.md, on demand: hours on 2 cores
# make notebooks   the notebooks/*.ipynb that are missing, from notebooks/*.py
# make docs        the pages of docs as a site in build/site
# make lint        format, style, types, layers
SHELL := bash
PYTHON_VERSION := $(shell cat .python-version)
PYTHON := .venv/bin/python
PYTEST := $(PYTHON) -m pytest --numprocesses 2 --dist loadgroup --no-loadscope-reorder --slowest-modules 20
export PYTHONPATH := $(CURDIR)
unexport PYTHONDONTWRITEBYTECODE

.PHONY: setup test test-long test-fast test-full fuzz reliability lint format notebooks docs

setup:
	@for python in "$${PYTHON_FOR_SETUP:-python3}" python$(PYTHON_VERSION); do \
	  [[ $$("$$python" --version 2>&1) == "Python $(PYTHON_VERSION)."* ]] && \
	  exec "$$python" -m jobs.set_up --dev; done; echo "Python $(PYTHON_VERSION) is needed" >&2; exit 2

# `make test test-long` is one run of pytest, so that the two share their Spark sessions and audits.
ifeq ($(sort $(filter test test-long,$(MAKECMDGOALS))),test test-long)
test: setup
	AUDIT_LONG=1 $(PYTEST) -rsfE -m "not full"

test-long: test
	@true
else
test: setup
	$(PYTEST) -rsfE -m "not slow and not full"

test-long: setup
	AUDIT_LONG=1 $(PYTEST) -rsfE -m "slow and not full"
endif

test-fast: setup
	$(PYTEST) -m "not spark and not broker and not slow and not full"

test-full: setup
	@$(PYTHON) -m tests.support.release_gate $(PARTS)

fuzz: setup
	$(PYTHON) -m pip install --quiet atheris==3.1.0
	$(PYTHON) -m tests.fuzz.guided $(RUNS)

reliability: setup
	AUDIT_FUZZ_COUNT=10000000 $(PYTHON) -m tests.fuzz.mutate
	AUDIT_LARGE=1 AUDIT_LONG=1 $(PYTEST) -rsfE --timeout=0 $$(grep -rl --include='test_*.py' tests.support.counts tests)
	folder="$$(mktemp -d)"; trap 'rm -rf "$$folder"' EXIT; \
	  $(PYTHON) -m tests.reliability.kills "$$folder" && $(PYTHON) -m tests.reliability.memory "$$folder" 10 100 large

lint: setup
	$(PYTHON) -m ruff check .
	$(PYTHON) -m ruff format --check .
	$(PYTHON) -m mypy
	.venv/bin/lint-imports

format: setup
	$(PYTHON) -m ruff check --fix .
	$(PYTHON) -m ruff format .

notebooks: setup
	$(PYTHON) -m jobs notebooks notebooks

docs: setup
	.venv/bin/mkdocs build --strict --quiet
