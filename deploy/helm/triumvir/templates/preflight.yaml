{{- /* (list $ NAME ANNOTATIONS): a job that must succeed before an upgrade changes anything. It ends within the pod's spec. */}}
{{- define "triumvir.preflight" -}}
{{- $ := first . -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "triumvir.metadata" (list $ (include "triumvir.nameOf" (initial .))) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ add $.Values.rollout.timeoutSeconds 60 }}
  template:
    metadata:
      {{- include "triumvir.podMetadata" (list $ (include "triumvir.component" (list $ "preflight")) (last .)) | nindent 6 }}
    spec:
      {{- include "triumvir.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
{{- end }}

{{- with include "triumvir.reloadedSettings" . | fromJson }}
{{- $tables := include "triumvir.toml" . }}
---
# These tables reach all replicas at once, and with a misspelt key none of them could start again.
{{ include "triumvir.preflight" (list $ "check-settings" (dict "triumvir/config" $tables)) }}
      containers:
        - {{ include "triumvir.container" $ | indent 10 | trim }}
          args: [server, --config, /etc/triumvir/config.toml, --dump-config]
          resources: {{ toJson $.Values.rollout.resources }}
          volumeMounts:
            {{- include "triumvir.mounts" list | nindent 12 }}
      volumes:
        - name: files
          projected:
            sources:
              {{- include "triumvir.configSource" $ | nindent 14 }}
{{- end }}

{{- /* Argo CD renders every sync as an installation. Helm never runs this job, because it has checks.yaml. */}}
{{- if .Release.IsInstall }}
---
{{ include "triumvir.preflight" (list . "guard" dict) }}
      containers:
        - {{ include "triumvir.script" (list . "guard") | indent 10 | trim }}
          args:
            {{- range $place, $replica := include "triumvir.replicas" $ | fromJson }}
            - {{ $place }}={{ int $replica.id }}
            {{- end }}
          env:
            - { name: CLUSTER, value: {{ include "triumvir.cluster" . | quote }} }
            - { name: RESTORE, value: {{ .Values.restore.from | default "" | quote }} }
          volumeMounts:
            - { name: installed, mountPath: /installed, readOnly: true }
      volumes:
        - name: installed
          projected:
            sources:
              - configMap: { name: {{ include "triumvir.nameOf" (list . "identity") }}, optional: true }
              {{- range include "triumvir.ingressSecrets" . | fromJsonArray | uniq }}
              - secret:
                  name: {{ quote . }}
                  optional: true
                  items: [{ key: tls.key, path: ingress/{{ . }} }]
              {{- end }}
{{- end }}
