{{- /* (list $ ARGS): the spec of a job that has the volume of the backups. */}}
{{- define "triumvir.backupJob" -}}
{{- $ := first . -}}
backoffLimit: 3
template:
  metadata:
    {{- include "triumvir.podMetadata" (list $ (include "triumvir.component" (list $ "backup")) dict) | nindent 4 }}
  spec:
    {{- include "triumvir.pod" $ | nindent 4 }}
    automountServiceAccountToken: false
    restartPolicy: Never
    containers:
      - {{ include "triumvir.container" $ | indent 8 | trim }}
        args: {{ last . | toJson }}
        env:
          - { name: TRIUMVIR_TLS, value: /etc/triumvir/tls/operator-backup }
          - { name: TRIUMVIR_REPLICAS, value: {{ include "triumvir.addresses" $ | quote }} }
        resources: {{ toJson $.Values.backup.resources }}
        volumeMounts:
          - { name: backup, mountPath: /backup }
          {{- include "triumvir.mounts" list | nindent 10 }}
    volumes:
      - name: backup
        persistentVolumeClaim: { claimName: {{ include "triumvir.backupClaim" $ | quote }} }
      - name: files
        projected:
          defaultMode: 288
          sources:
            {{- include "triumvir.certificateSource" (list $ "operator" "backup") | nindent 12 }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $name := printf "%s-backup" (include "triumvir.name" .) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "triumvir.metadata" (list . $name) | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  suspend: {{ not (empty .Values.restore.from) }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would keep all later ones from starting.
      activeDeadlineSeconds: 1800
      {{- include "triumvir.backupJob" (list . (list "backup" "save" "/backup/cluster.backup" "--keep=2")) | nindent 6 }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "triumvir.metadata" (list . $name) | nindent 2 }}
  annotations:
    {{- include "triumvir.keep" . | nindent 4 }}
spec:
  {{- include "triumvir.claim" .Values.backup.storage | nindent 2 }}
---
# Most claims are bound only when a pod uses them. Without this job, `--wait` and Argo CD would wait for the first backup.
{{- $job := include "triumvir.backupJob" (list . (list "--version")) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "triumvir.metadata" (list . (printf "%s-bind-%s" $name (sha256sum $job | trunc 8))) | nindent 2 }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
{{- end }}
