# Saves the state of the cluster every hour, for `triumvir backup restore`. Copy the file to another place as well.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: triumvir-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 1Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: triumvir-backup
spec:
  schedule: "7 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        spec:
          restartPolicy: Never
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
              image: triumvir
              args: [backup, save, /backup/cluster.backup, --keep=2]
              env:
                - name: TRIUMVIR_REPLICAS
                  value: triumvir-1.triumvir:7401,triumvir-2.triumvir:7401,triumvir-3.triumvir:7401
                - { name: TRIUMVIR_TLS, value: /certs }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backup, mountPath: /backup }
                - { name: certs, mountPath: /certs, readOnly: true }
          volumes:
            - name: backup
              persistentVolumeClaim: { claimName: triumvir-backup }
            - name: certs
              secret: { secretName: triumvir-operator-admin, defaultMode: 0440 }
