# The pages of docs/ as a site: `make docs` writes it to build/site. A broken link or anchor fails the build,
# and so does a page that is missing from the navigation.
site_name: Kafka transaction audit
site_description: Check whether Kafka's exactly-once guarantees held, in a running cluster or a copy of its logs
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
extra_css: [site.css]
plugins:
  - search
markdown_extensions:
  - tables
  - fenced_code
  - sane_lists
  - toc:
      permalink: "#"
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
nav:
  - Overview: index.md
  - Tutorial:
      - tutorial.md
      - install.md
  - Guides:
      - Handle an incident:
          - blocked.md
          - abort.md
          - my-data.md
          - repair.md
          - faq.md
      - Get the logs:
          - connecting.md
          - fetch.md
          - copying.md
      - Check an application:
          - applications.md
          - declared-applications.md
          - balance.md
          - consumers.md
          - records.md
          - streams-state.md
      - Automate:
          - nightly.md
          - Read only what is new: incremental.md
          - What stays proven: proofs.md
          - publish.md
          - steps.md
          - ci.md
          - examples/eos-test/README.md
      - Investigate:
          - notebooks.md
          - sql.md
      - Operate the audit:
          - cluster.md
          - storage.md
      - troubleshooting.md
  - Concepts:
      - transactions.md
      - how-it-works.md
      - concepts.md
      - limits.md
      - privacy.md
  - Reference:
      - reference/commands.md
      - configuration.md
      - permissions.md
      - inputs.md
      - python.md
      - Detectors: detectors/README.md
      - client-errors.md
      - report.md
      - tables.md
      - glossary.md
      - tested.md
      - copy-format.md
      - licences.md
      - Working on the code:
          - architecture.md
          - reliability.md
          - live-broker.md
