# An example: the PostgreSQL database `orders` as a participant. Its URL is in a secret:
#   kubectl create secret generic orders-database --from-literal=url=postgres://app:PASSWORD@orders-db/orders
# and its certificate in another one: see docs/run/containers.md.
# Not part of kustomization.yaml. Copy it for each of your databases.
apiVersion: v1
kind: Service
metadata:
  name: orders
  labels: { app: orders }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: orders }
  ports:
    - { name: grpc, port: 7601 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orders
  labels: { app: orders }
spec:
  serviceName: orders
  # A participant is one process. A second one with the same name is refused.
  replicas: 1
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app: orders }
  template:
    metadata:
      labels: { app: orders }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7701"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: triumvir
          image: registry.example.com/triumvir:0.1.0
          args: [participant, postgres, --name, orders, --advertise, "orders:7601"]
          env:
            - name: TRIUMVIR_URL
              valueFrom:
                secretKeyRef: { name: orders-database, key: url }
            - name: TRIUMVIR_REPLICAS
              value: triumvir-1.triumvir:7401,triumvir-2.triumvir:7401,triumvir-3.triumvir:7401
            - { name: TRIUMVIR_LISTEN, value: "0.0.0.0:7601" }
            # For Prometheus and the probe, which have no certificate.
            - { name: TRIUMVIR_HTTP_LISTEN, value: "0.0.0.0:7701" }
            - { name: TRIUMVIR_TLS, value: /certs }
            - { name: TRIUMVIR_LOG_FORMAT, value: json }
          ports:
            - { name: grpc, containerPort: 7601 }
            - { name: metrics, containerPort: 7701 }
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: certs, mountPath: /certs, readOnly: true }
      volumes:
        - name: certs
          secret: { secretName: triumvir-participant-orders, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
