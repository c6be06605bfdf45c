exactly-once:
  image: python:3.14-trixie
  variables:
    KAFKA: kafka_2.13-4.1.0
  cache:
    key: {files: [ci/audit.version]}
    paths: [audit-tool/.venv]
  before_script:
    - apt-get update && apt-get install -y --no-install-recommends openjdk-25-jdk-headless procps
    - git init -q audit-tool  # The cache may have made this folder, so git clone would refuse it.
    - git -C audit-tool fetch --depth 1 "$AUDIT_REPOSITORY" HEAD
    - git -C audit-tool checkout -q --force FETCH_HEAD
    - curl -fsSL "$KAFKA_MIRROR/$KAFKA.tgz" | tar xz
  script:
    - rm -rf broker-logs audit
    - printf 'log.dirs=%s\n' "$PWD/broker-logs" > ci/server.properties
    - grep -v '^log.dirs' "$KAFKA/config/server.properties" >> ci/server.properties
    - $KAFKA/bin/kafka-storage.sh format --standalone -t "$($KAFKA/bin/kafka-storage.sh random-uuid)" -c ci/server.properties
    - $KAFKA/bin/kafka-server-start.sh -daemon ci/server.properties
    - timeout 60 sh -c "until $KAFKA/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list; do sleep 1; done"
    - ./gradlew integrationTest
    - $KAFKA/bin/kafka-server-stop.sh
    - timeout 60 sh -c "while pgrep -f '[k]afka[.]Kafka'; do sleep 1; done"
    - audit-tool/spark-submit.sh --input broker-logs --output audit --conf ci/audit.yaml
  artifacts:
    when: always
    paths: [audit/runs]
    reports:
      junit: audit/runs/*/junit.xml
