{{- /*
Each replica has a StatefulSet of its own, because the pods of one would all mount the same keys. These StatefulSets
restart nothing by themselves: the job in rollout.yaml does that.
*/}}
{{- $component := include "triumvir.component" (list . "replica") }}
{{- range $place, $replica := include "triumvir.replicas" $ | fromJson }}
{{- $id := int $replica.id }}
{{- $labels := printf "%s\ntriumvir/replica: \"%d\"" $component $id }}
{{- $service := printf "%s-%s" (include "triumvir.name" $) $place }}
{{- $address := printf "%s:7401" (include "triumvir.host" (list $ $place)) }}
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
    # By its name alone, a service mesh would take this for gRPC without TLS.
    - { name: grpc, port: 7401, appProtocol: tls }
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
      {{- include "triumvir.podMetadata" (list $ $labels dict) | nindent 6 }}
    spec:
      {{- include "triumvir.pod" $ | nindent 6 }}
      {{- include "triumvir.spread" (list $ $component $replica.zone) | nindent 6 }}
      serviceAccountName: {{ include "triumvir.serviceAccount" $ | quote }}
      automountServiceAccountToken: false
      # A replica hands its participants and its leadership over, and finishes its transactions.
      terminationGracePeriodSeconds: 60
      {{- with $.Values.sidecars }}
      # These start before the replica, and stop after it.
      initContainers:
        {{- range . }}
        - {{ mergeOverwrite (include "triumvir.confined" $ | fromYaml) (dict "restartPolicy" "Always") . | toJson }}
        {{- end }}
      {{- end }}
      containers:
        - {{ include "triumvir.container" $ | indent 10 | trim }}
          args: [server, --config, /config/server.toml, --data, /data/replica, --advertise, {{ quote $address }}]
          env:
            # Both also serve `kubectl exec POD -- /triumvir cluster status`.
            - { name: TRIUMVIR_TLS, value: /etc/triumvir/tls/replica-{{ $id }} }
            - { name: TRIUMVIR_REPLICAS, value: {{ quote $address }} }
            {{- range $.Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: grpc, containerPort: 7401 }
            - { name: https, containerPort: 7501 }
            - { name: metrics, containerPort: 7701 }
          {{- /* /livez does not depend on other replicas, so a partition restarts nothing. */}}
          {{- range $probe, $path := dict "startup" "/livez" "liveness" "/livez" "readiness" "/readyz" }}
          {{ $probe }}Probe: {{ merge (dict "httpGet" (dict "path" $path "port" "metrics")) (get $.Values.probes $probe) | toJson }}
          {{- end }}
          resources: {{ toJson $.Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            {{- include "triumvir.mounts" $.Values.secrets | nindent 12 }}
            - { name: config, mountPath: /config, readOnly: true }
            {{- range $.Values.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ include "triumvir.configName" $ }} }
        {{- range $.Values.volumes }}
        - {{ toJson . }}
        {{- end }}
        - name: files
          projected:
            defaultMode: 288
            sources:
              {{- include "triumvir.certificateSource" (list $ "replica" $id) | nindent 14 }}
              {{- include "triumvir.replicaSources" $ | indent 14 }}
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
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- range $key, $value := omit (.Values.service | default dict) "annotations" }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  selector:
    {{- $component | nindent 4 }}
  ports:
    - { name: https, port: 7501, appProtocol: https }
{{- if dig "create" true (.Values.serviceAccount | default dict) }}
---
# It has no rights of its own. Every service account may read the keys that sign the accounts' tokens.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "triumvir.metadata" (list . (include "triumvir.serviceAccount" .)) | nindent 2 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if .Values.disruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "triumvir.metadata" (list . (include "triumvir.name" .)) | nindent 2 }}
spec:
  # Not maxUnavailable, which does not count a StatefulSet whose only pod is missing.
  minAvailable: {{ sub (len (include "triumvir.replicas" $ | fromJson)) 1 }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $component | nindent 6 }}
{{- end }}
