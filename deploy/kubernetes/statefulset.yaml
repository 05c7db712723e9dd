apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: triumvir
  labels: { app: triumvir }
spec:
  serviceName: triumvir
  # kustomization.yaml sets their number.
  replicas: 3
  # The first pod is triumvir-1, which is replica 1.
  ordinals: { start: 1 }
  # The replicas wait for each other at the first start, so they must start together.
  podManagementPolicy: Parallel
  # Volumes are never deleted together with pods.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app: triumvir }
  template:
    metadata:
      labels: { app: triumvir }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7701"
    spec:
      # A replica that is stopped hands its participants and its leadership over. There is no hook that
      # removes it from the cluster: it comes back.
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: triumvir }
      containers:
        - name: triumvir
          image: triumvir
          # `auto`: the id follows from the address, also after the volume was lost and an operator has added a new
          # id for this address.
          args: [server, --replica, auto, --config, /config/server.toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - { name: TRIUMVIR_ADVERTISE, value: "$(POD_NAME).triumvir:7401" }
            # The three founders. Do not change this when you add replicas.
            - name: TRIUMVIR_INITIAL_CLUSTER
              value: 1=triumvir-1.triumvir:7401,2=triumvir-2.triumvir:7401,3=triumvir-3.triumvir:7401
            # For commands in the pod: kubectl exec triumvir-1 -- /triumvir cluster status
            - name: TRIUMVIR_REPLICAS
              value: triumvir-1.triumvir:7401,triumvir-2.triumvir:7401,triumvir-3.triumvir:7401
            - { name: TRIUMVIR_HTTP_LISTEN, value: "0.0.0.0:7501" }
            # For Prometheus and the probes, which have no certificate.
            - { name: TRIUMVIR_METRICS_LISTEN, value: "0.0.0.0:7701" }
            - { name: TRIUMVIR_TLS, value: /certs }
            - { name: TRIUMVIR_LOG_FORMAT, value: json }
          ports:
            - { name: grpc, containerPort: 7401 }
            - { name: https, containerPort: 7501 }
            - { name: metrics, containerPort: 7701 }
          # Does not depend on other replicas, so that a partition restarts nothing.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            initialDelaySeconds: 30
          # A rolling update waits until the new replica is ready before it stops the next one.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
          resources:
            # With eleven million outcomes and under full load, a replica peaks at 330 MB.
            requests: { cpu: 500m, memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: certs, mountPath: /certs, readOnly: true }
            - { name: config, mountPath: /config, readOnly: true }
            - { name: urls, mountPath: /urls, readOnly: true }
      volumes:
        - name: config
          configMap: { name: triumvir }
        - name: urls
          secret: { secretName: triumvir-databases, defaultMode: 0440 }
        # A directory for each secret, which docs/run/containers.md creates. A pod takes the certificate of its own id, and
        # commands take that of the operator. Replicas that are added later have the ids from 4 on.
        - name: certs
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: triumvir-replica-1
                  items:
                    - { key: ca.crt, path: replica-1/ca.crt }
                    - { key: tls.crt, path: replica-1/tls.crt }
                    - { key: tls.key, path: replica-1/tls.key }
              - secret:
                  name: triumvir-replica-2
                  items:
                    - { key: ca.crt, path: replica-2/ca.crt }
                    - { key: tls.crt, path: replica-2/tls.crt }
                    - { key: tls.key, path: replica-2/tls.key }
              - secret:
                  name: triumvir-replica-3
                  items:
                    - { key: ca.crt, path: replica-3/ca.crt }
                    - { key: tls.crt, path: replica-3/tls.crt }
                    - { key: tls.key, path: replica-3/tls.key }
              - secret:
                  name: triumvir-operator-admin
                  items:
                    - { key: ca.crt, path: operator-admin/ca.crt }
                    - { key: tls.crt, path: operator-admin/tls.crt }
                    - { key: tls.key, path: operator-admin/tls.key }
              - secret:
                  name: triumvir-replica-4
                  optional: true
                  items:
                    - { key: ca.crt, path: replica-4/ca.crt }
                    - { key: tls.crt, path: replica-4/tls.crt }
                    - { key: tls.key, path: replica-4/tls.key }
              - secret:
                  name: triumvir-replica-5
                  optional: true
                  items:
                    - { key: ca.crt, path: replica-5/ca.crt }
                    - { key: tls.crt, path: replica-5/tls.crt }
                    - { key: tls.key, path: replica-5/tls.key }
              - secret:
                  name: triumvir-replica-6
                  optional: true
                  items:
                    - { key: ca.crt, path: replica-6/ca.crt }
                    - { key: tls.crt, path: replica-6/tls.crt }
                    - { key: tls.key, path: replica-6/tls.key }
              - secret:
                  name: triumvir-replica-7
                  optional: true
                  items:
                    - { key: ca.crt, path: replica-7/ca.crt }
                    - { key: tls.crt, path: replica-7/tls.crt }
                    - { key: tls.key, path: replica-7/tls.key }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
