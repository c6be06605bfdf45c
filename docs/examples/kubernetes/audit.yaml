# One audit in cluster mode. Replace the image (twice), the input and the output.
# The secret audit-storage holds the keys access-key-id, secret-access-key and region.
apiVersion: v1
kind: ServiceAccount
metadata: {name: audit, namespace: kafka-audit}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: audit, namespace: kafka-audit}
rules:
  - apiGroups: [""]
    resources: [pods, services, configmaps, persistentvolumeclaims]
    verbs: [create, get, list, watch, update, patch, delete, deletecollection]
  - apiGroups: [networking.k8s.io]  # Spark makes a network policy for each application.
    resources: [networkpolicies]
    verbs: [create, get, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: audit, namespace: kafka-audit}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: audit}
subjects:
  - {kind: ServiceAccount, name: audit, namespace: kafka-audit}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: audit, namespace: kafka-audit}
data:
  spark.conf: |
    spark.kubernetes.namespace kafka-audit
    spark.kubernetes.container.image registry.example/kafka-transaction-audit:1
    spark.kubernetes.authenticate.driver.serviceAccountName audit
    spark.driver.memory 2g
    spark.driver.memoryOverhead 2g
    spark.executor.instances 2
    spark.executor.cores 2
    spark.executor.memory 2g
    spark.executor.memoryOverhead 2g
    spark.kubernetes.driver.secretKeyRef.AWS_ACCESS_KEY_ID audit-storage:access-key-id
    spark.kubernetes.driver.secretKeyRef.AWS_SECRET_ACCESS_KEY audit-storage:secret-access-key
    spark.kubernetes.driver.secretKeyRef.AWS_REGION audit-storage:region
    spark.kubernetes.executor.secretKeyRef.AWS_ACCESS_KEY_ID audit-storage:access-key-id
    spark.kubernetes.executor.secretKeyRef.AWS_SECRET_ACCESS_KEY audit-storage:secret-access-key
    spark.kubernetes.executor.secretKeyRef.AWS_REGION audit-storage:region
  # The exit code of spark-submit is not the verdict. The verdict is in summary.json, which a run writes last.
  verdict.py: |
    import json, os, sys
    from kafka_transaction_audit.pipeline.storage import store

    address = store.join(os.environ["OUTPUT"], "runs", os.environ["RUN_ID"], "summary.json")
    try:
        summary = json.loads(store.read_text(address))
    except Exception as error:
        print(f"No verdict: {address} cannot be read ({error}). See the log of the driver pod.")
        sys.exit(4)
    print(summary["verdict"])
    sys.exit(summary["exit_code"])
---
apiVersion: batch/v1
kind: Job
metadata: {name: audit, namespace: kafka-audit}
spec:
  backoffLimit: 0  # Findings fail the job, and a second attempt would find them again.
  template:
    spec:
      serviceAccountName: audit
      restartPolicy: Never
      volumes:
        - {name: settings, configMap: {name: audit}}
      containers:
        - name: submit
          image: registry.example/kafka-transaction-audit:1
          volumeMounts:
            - {name: settings, mountPath: /etc/audit}
          env:
            - {name: INPUT, value: "s3://kafka-copies/last-night"}
            - {name: OUTPUT, value: "s3://kafka-audits/production"}
            # A new name for each run, so that the summary of an earlier run is never taken for this one's.
            - {name: RUN_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: AWS_ACCESS_KEY_ID, valueFrom: {secretKeyRef: {name: audit-storage, key: access-key-id}}}
            - {name: AWS_SECRET_ACCESS_KEY, valueFrom: {secretKeyRef: {name: audit-storage, key: secret-access-key}}}
            - {name: AWS_REGION, valueFrom: {secretKeyRef: {name: audit-storage, key: region}}}
          command: [bash, -c]
          args:
            - |
              /opt/spark/bin/spark-submit --master k8s://https://kubernetes.default.svc:443 --deploy-mode cluster \
                --name kafka-transaction-audit --properties-file /etc/audit/spark.conf \
                local:///opt/audit/main.py --input "$INPUT" --output "$OUTPUT" --run-id "$RUN_ID"
              exec python3 /etc/audit/verdict.py
