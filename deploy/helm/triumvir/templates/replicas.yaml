{{- /*
Each replica has a StatefulSet of its own, because the pods of one would all mount the same keys. These StatefulSets
restart nothing by themselves: the job in rollout.yaml does that.
*/}}
{{- $component := include "triumvir.component" (list . "replica") }}
{{- range $place, $replica := .Values.replicas }}
{{- $id := int $replica.id }}
{{- $labels := printf "%s\ntriumvir/replica: \"%d\"" $component $id }}
{{- $service := printf "%s-%s" (include "triumvir.name" $) $place }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "triumvir.metadata" (list $ $service) | nindent 2 }}
    app.kubernetes.io/component: replica
spec:
  clusterIP: None
  # No replica is ready before they have found each other.
  publishNotReadyAddresses: true
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: grpc, port: 7401 }
    - { name: https, port: 7501, appProtocol: https }
    - { name: metrics, port: 7701 }
{{- if not $.Values.restore.from }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "triumvir.metadata" (list $ (include "triumvir.nameOf" (list $ "replica" $id))) | nindent 2 }}
spec:
  serviceName: {{ $service }}
  replicas: 1
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      {{- $config := include "triumvir.replicaConfig" (list $ $place) }}
      {{- include "triumvir.podMetadata" (list $ $labels (dict "triumvir/config" $config)) | nindent 6 }}
    spec:
      {{- include "triumvir.pod" $ | nindent 6 }}
      {{- include "triumvir.spread" (list $ $component $replica.zone) | nindent 6 }}
      serviceAccountName: {{ include "triumvir.name" $ }}
      automountServiceAccountToken: false
      # A replica hands its databases and its leadership over, and finishes its transactions.
      terminationGracePeriodSeconds: 60
      containers:
        - {{ include "triumvir.container" $ | indent 10 | trim }}
          args: [server, --config, /etc/triumvir/config.toml, --data, /data/replica]
          env:
            # Both also serve `kubectl exec POD -- /triumvir cluster status`.
            - { name: TRIUMVIR_TLS, value: /etc/triumvir/tls/replica-{{ $id }} }
            - { name: TRIUMVIR_REPLICAS, value: {{ include "triumvir.addresses" $ | quote }} }
            {{- range $.Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: grpc, containerPort: 7401 }
            - { name: https, containerPort: 7501 }
            - { name: metrics, containerPort: 7701 }
            {{- range $.Values.databases }}
            - { name: database-{{ int .port }}, containerPort: {{ int .port }} }
            {{- end }}
          {{- /* /livez does not depend on other replicas, so a partition restarts nothing. */}}
          {{- range $probe, $path := dict "startup" "/livez" "liveness" "/livez" "readiness" "/readyz" }}
          {{ $probe }}Probe: {{ merge (dict "httpGet" (dict "path" $path "port" "metrics")) (get $.Values.probes $probe) | toJson }}
          {{- end }}
          resources: {{ toJson $.Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            {{- include "triumvir.mounts" $.Values.secrets | nindent 12 }}
      volumes:
        - name: files
          projected:
            defaultMode: 288
            sources:
              {{- include "triumvir.certificateSource" (list $ "replica" $id) | nindent 14 }}
              {{- include "triumvir.replicaSources" $ | nindent 14 }}
        {{- include "triumvir.secretVolumes" $.Values.secrets | indent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        {{- include "triumvir.claim" $.Values.storage | nindent 8 }}
{{- end }}
{{- end }}
---
# One address for the HTTPS ports of the replicas that are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "triumvir.metadata" (list . (include "triumvir.name" .)) | nindent 2 }}
spec:
  selector:
    {{- $component | nindent 4 }}
  ports:
    - { name: https, port: 7501, appProtocol: https }
---
# It has no rights of its own. Every service account may read the keys that sign the accounts' tokens.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "triumvir.metadata" (list . (include "triumvir.name" .)) | nindent 2 }}
automountServiceAccountToken: false
{{- if .Values.disruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "triumvir.metadata" (list . (include "triumvir.name" .)) | nindent 2 }}
spec:
  # Not maxUnavailable, which does not count a StatefulSet whose only pod is missing.
  minAvailable: {{ sub (len .Values.replicas) 1 }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $component | nindent 6 }}
{{- end }}
