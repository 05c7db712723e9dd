{{- with .Values.restore.from }}
{{- $id := int $.Values.replicas.a.id }}
{{- $claim := printf "data-%s-0" (include "triumvir.nameOf" (list $ "replica" $id)) }}
# The replica's StatefulSet will take this claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "triumvir.metadata" (list $ $claim) | nindent 2 }}
  annotations:
    {{- include "triumvir.keep" $ | nindent 4 }}
spec:
  {{- include "triumvir.claim" $.Values.storage | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "triumvir.metadata" (list $ (include "triumvir.nameOf" (list $ "restore" $id))) | nindent 2 }}
spec:
  # A replica whose volume is the source may still be stopping.
  backoffLimit: 4
  template:
    metadata:
      {{- include "triumvir.podMetadata" (list $ (include "triumvir.component" (list $ "restore")) dict) | nindent 6 }}
    spec:
      {{- include "triumvir.pod" $ | nindent 6 }}
      {{- include "triumvir.spread" (list $ (include "triumvir.component" (list $ "replica")) $.Values.replicas.a.zone) | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - {{ include "triumvir.container" $ | indent 10 | trim }}
          args:
            - backup
            - restore
            {{- if eq . "nothing" }}
            - --nothing
            - --cluster={{ include "triumvir.cluster" $ }}
            {{- else }}
            - /source/{{ eq . "backup" | ternary "cluster.backup" "replica" }}
            {{- end }}
            - --data=/data/replica
            - --replica={{ $id }}={{ include "triumvir.host" (list $ "a") }}:7401
            - --yes
          resources: {{ toJson $.Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            {{- if ne . "nothing" }}
            - { name: source, mountPath: /source }
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: {{ $claim }} }
        - { name: tmp, emptyDir: {} }
        {{- if ne . "nothing" }}
        - name: source
          persistentVolumeClaim: { claimName: {{ eq . "backup" | ternary (include "triumvir.backupClaim" $) . | quote }} }
        {{- end }}
{{- end }}
