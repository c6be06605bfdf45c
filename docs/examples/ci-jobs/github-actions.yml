name: exactly-once
on: [push, pull_request]
jobs:
  gate:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/checkout@v4
        with:
          repository: ${{ vars.AUDIT_REPOSITORY }}
          path: audit-tool
      - uses: actions/setup-java@v4
        with: {distribution: temurin, java-version: "25"}
      - uses: actions/setup-python@v5
        with: {python-version: "3.14"}
      - uses: actions/cache@v4
        with:
          path: audit-tool/.venv
          key: audit-${{ runner.os }}-${{ hashFiles('audit-tool/setup.cfg', 'audit-tool/constraints.txt') }}
      - name: Broker
        run: |
          rm -rf broker-logs audit
          docker run -d --name broker -p 9092:9092 apache/kafka:4.1.0
          timeout 60 sh -c 'until docker logs broker 2>&1 | grep -q "Kafka Server started"; do sleep 1; done'
      - name: Integration test
        run: ./gradlew integrationTest      # or mvn verify, pytest, go test
      - name: Stop the broker
        if: always()
        run: |
          docker stop -t 60 broker
          docker cp broker:/tmp/kraft-combined-logs broker-logs
          docker rm broker
      - name: Gate
        if: always()
        run: audit-tool/spark-submit.sh --input broker-logs --output audit --conf ci/audit.yaml
      - name: Page of the job
        if: always()
        run: cat audit/runs/*/summary.md >> "$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v4
        if: always()
        with: {name: exactly-once, path: audit/runs}
