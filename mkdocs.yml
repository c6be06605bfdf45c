# The pages of docs/ as a site: `make docs` writes it to build/site. A broken link or anchor fails the build.
site_name: Kafka transaction audit
site_description: What really happened to every transaction, from copied log directories
docs_dir: docs
hooks: [tools/nav.py]
site_dir: build/site
use_directory_urls: false
exclude_docs: |
  *.py
  __pycache__/
theme:
  name: readthedocs
  highlightjs: false
  navigation_depth: 3
  titles_only: true
plugins:
  - search
markdown_extensions:
  - tables
  - fenced_code
  - sane_lists
  - toc:
      permalink: "#"
validation:
  omitted_files: info
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
nav:
  - Start: index.md
  - Installing: install.md
  - Who blocks my consumers: blocked.md
  - May I abort: abort.md
  - Connecting: connecting.md
  - Concepts: concepts.md
  - A running cluster: fetch.md
  - Taking a copy: copying.md
  - The format of copies: copy-format.md
  - Inputs: inputs.md
  - The page: report.md
  - CI: ci.md
  - Lost or doubled records: records.md
  - Kafka Streams state: streams-state.md
  - A test with a gate: examples/eos-test/README.md
  - Every night: nightly.md
  - Steps in a scheduler: steps.md
  - What became of my data: my-data.md
  - Is my application exactly-once: applications.md
  - Questions of operators: faq.md
  - Exceptions of clients: client-errors.md
  - Detectors: detectors/README.md
  - Tables: tables.md
  - SQL: sql.md
  - Python: python.md
  - Notebooks: notebooks.md
  - Configuration: configuration.md
  - Clusters and object storage: cluster.md
  - Storage: storage.md
  - Privacy: privacy.md
  - Limits: limits.md
  - Tests with brokers: live-broker.md
  - Reliability: reliability.md
  - Architecture: architecture.md
  - Licences: licences.md
