# One image for spark-submit, driver and executors. Build it in the root of the repository:
#   docker build -f docs/examples/kubernetes/Dockerfile -t registry.example/kafka-transaction-audit:1 .
FROM apache/spark:4.3.0 AS spark

FROM python:3.14-slim-trixie
RUN apt-get update \
    && apt-get install -y --no-install-recommends openjdk-25-jre-headless procps tini \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 185 --create-home spark
COPY --from=spark /opt/spark /opt/spark
COPY --from=spark /opt/entrypoint.sh /opt/entrypoint.sh
COPY constraints.txt dist/*.whl jobs/main.py /opt/audit/
RUN pip install --no-cache-dir --constraint /opt/audit/constraints.txt /opt/audit/*.whl
ENV SPARK_HOME=/opt/spark
USER 185
WORKDIR /home/spark
ENTRYPOINT ["/opt/entrypoint.sh"]
