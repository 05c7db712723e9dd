# An example: two copies of the adapter of the PostgreSQL database `orders`, apart from the replicas. Take that database out
# of statefulset.yaml then. docs/run/containers.md creates both secrets.
# Not part of kustomization.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders
  labels: { app: orders }
spec:
  replicas: 2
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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: orders }
      containers:
        - name: triumvir
          image: registry.example.com/triumvir:0.1.0
          args: [participant, postgres, --name, orders, --journal, database]
          env:
            - name: POD_IP
              valueFrom:
                fieldRef: { fieldPath: status.podIP }
            - { name: TRIUMVIR_ADVERTISE, value: "$(POD_IP):7601" }
            - name: TRIUMVIR_URL
              valueFrom:
                secretKeyRef: { name: triumvir-databases, key: orders }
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
            - { name: certs, mountPath: /certs, readOnly: true }
      volumes:
        - name: certs
          secret: { secretName: triumvir-participant-orders, defaultMode: 0440 }
