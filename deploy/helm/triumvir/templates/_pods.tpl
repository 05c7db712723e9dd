{{/* (list $ LABELS ANNOTATIONS): the content of a pod's metadata. LABELS is YAML. */}}
{{- define "triumvir.podMetadata" -}}
{{- $ := first . -}}
labels:
  {{- merge (index . 1 | fromYaml) $.Values.podLabels | toYaml | nindent 2 }}
{{- with merge (last .) $.Values.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* What the specs of all pods have. */}}
{{- define "triumvir.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile: { type: RuntimeDefault }
  fsGroupChangePolicy: OnRootMismatch
  {{- range $key, $id := .Values.podSecurityContext }}
  {{- with $id }}
  {{ $key }}: {{ int . }}
  {{- end }}
  {{- end }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "triumvir.confined" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* What all containers with the program have. */}}
{{- define "triumvir.container" -}}
name: triumvir
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "triumvir.confined" . }}
{{- end }}

{{/* (list $ LABELS ZONE): keeps the pods with these labels apart. ZONE may be empty. */}}
{{- define "triumvir.spread" -}}
{{- $spread := (first .).Values.spread }}
{{- $selector := dict "matchLabels" (index . 1 | fromYaml) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector -}}
affinity:
  {{- if eq $spread.nodes "required" }}
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
  {{- else if eq $spread.nodes "preferred" }}
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ toJson $term }} }]
  {{- else }}
  podAntiAffinity: {}
  {{- end }}
  {{- with last . }}
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions: [{ key: topology.kubernetes.io/zone, operator: In, values: [{{ quote . }}] }]
  {{- end }}
{{- if and (ne $spread.zones "none") (not (last .)) }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ eq $spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
    labelSelector: {{ toJson $selector }}
{{- end }}
{{- end }}

{{/* STORAGE: the spec of a claim. */}}
{{- define "triumvir.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: { storage: {{ .size | default "10Gi" | quote }} }
{{- end }}

{{/* The annotations of a claim that neither Helm nor Argo CD may delete. */}}
{{- define "triumvir.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
{{- end }}

{{/*
The configuration file is an annotation of the pod, and not a ConfigMap. So a pod keeps its configuration until it is
replaced, and a wrong one cannot reach the replicas that an upgrade has not come to.
*/}}
{{- define "triumvir.configSource" -}}
- downwardAPI:
    items:
      - path: config.toml
        fieldRef: { fieldPath: "metadata.annotations['triumvir/config']" }
{{- end }}

{{/* (list $ ROLE OWNER): a source of a projected volume, for the directory tls/ROLE-OWNER. */}}
{{- define "triumvir.certificateSource" -}}
{{- $directory := rest . | join "-" -}}
- secret:
    name: {{ include "triumvir.nameOf" . }}
    items:
      {{- range list "ca.crt" "tls.crt" "tls.key" }}
      - { key: {{ . }}, path: tls/{{ $directory }}/{{ . }} }
      {{- end }}
{{- end }}

{{/* (list $ NAME VALUES): the sources for the certificates of a participant and its outbox. */}}
{{- define "triumvir.participantSources" -}}
{{ include "triumvir.certificateSource" (list (first .) "participant" (index . 1)) }}
{{- if (last .).outbox }}
{{ include "triumvir.certificateSource" (list (first .) "client" (printf "%s-outbox" (index . 1))) }}
{{- end }}
{{- end }}

{{/* (list SECRET PATH): a source for one key of a secret. */}}
{{- define "triumvir.keySource" -}}
- secret:
    name: {{ (first .).name | quote }}
    items: [{ key: {{ (first .).key | quote }}, path: {{ last . | quote }} }]
{{- end }}

{{/* SECRETS: the mounts of a replica or a participant, but for its data. */}}
{{- define "triumvir.mounts" -}}
- { name: files, mountPath: /etc/triumvir, readOnly: true }
{{- range $index, $name := . }}
- { name: secret-{{ $index }}, mountPath: /secrets/{{ $name }}, readOnly: true }
{{- end }}
{{- end }}

{{- define "triumvir.secretVolumes" -}}
{{- range $index, $name := . }}
- name: secret-{{ $index }}
  secret: { secretName: {{ quote $name }}, defaultMode: 288 }
{{- end }}
{{- end }}
