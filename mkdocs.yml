# The pages of docs/ as a site: `make docs` writes it to build/site. A broken link or anchor fails the build,
# and so does a page that is missing from the navigation.
site_name: Kafka transaction audit
site_description: Check whether Kafka's exactly-once guarantees held, in a running cluster or a copy of its logs
docs_dir: docs
hooks: [tools/nav.py, tools/code_links.py, tools/search_index.py]
site_dir: build/site
use_directory_urls: false
exclude_docs: |
  *.py
  !/examples/four-faults/*.py
  !/examples/table-jobs/*.py
  __pycache__/
# These pages are published, but are neither in the navigation nor in the search. reference/tables.md links to them.
not_in_nav: |
  /reference/silver-tables.md
  /reference/bronze-tables.md
theme:
  name: readthedocs
  highlightjs: false
  navigation_depth: 3
  titles_only: true
extra_css: [site.css]
extra_javascript: [search/main.js, search.js]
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
  - Start here:
      - guides/install.md
      - guides/tutorial.md
      - concepts/how-it-works.md
      - guides/fetch.md
      - guides/copying.md
      - guides/abort.md
      - guides/offset-race.md
      - guides/nightly.md
      - guides/ci.md
      - guides/dataframes.md
      - reference/python.md
      - guides/troubleshooting.md
  - Further checks:
      - guides/my-data.md
      - guides/trace.md
      - guides/applications.md
      - guides/producers.md
      - guides/declared-applications.md
      - guides/lake-tables.md
      - guides/connect.md
      - guides/streams-state.md
      - guides/team.md
      - guides/mirror.md
      - guides/repair.md
      - guides/notebooks.md
      - guides/sql.md
      - Examples:
          - examples/delta-table/README.md
          - examples/eos-test/README.md
  - On your platform:
      - guides/cluster.md
      - guides/storage.md
      - guides/steps.md
      - guides/publish.md
  - Appendix:
      - Concepts:
          - concepts/transactions.md
          - concepts/proofs.md
          - concepts/limits.md
          - concepts/privacy.md
          - reference/glossary.md
      - Running the audit:
          - reference/commands.md
          - reference/configuration.md
          - reference/permissions.md
          - reference/inputs.md
          - reference/incremental.md
          - reference/operations.md
      - Detectors: detectors/README.md
      - What is checked:
          - reference/hangs.md
          - reference/truncation.md
          - reference/mirror.md
          - reference/assumptions.md
          - reference/gate.md
          - reference/defects.md
      - Checks of applications:
          - reference/pipelines.md
          - reference/pipeline-tables.md
          - reference/producers.md
          - reference/streams.md
          - reference/application-checks.md
          - reference/record-rules.md
      - Reading the results:
          - reference/report.md
          - reference/answers.md
          - reference/dataframes.md
          - reference/client-errors.md
      - Stored formats:
          - reference/tables.md
          - reference/gold-tables.md
          - reference/copy-format.md
      - This release:
          - reference/upgrading.md
          - reference/upgrading-earlier.md
          - reference/tested.md
          - reference/licences.md
      - Working on the code:
          - concepts/walkthrough.md
          - concepts/architecture.md
          - concepts/nights.md
          - guides/extending.md
