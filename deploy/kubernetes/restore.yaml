# Makes a new cluster from the file of backup.yaml, after a majority of the replicas is lost: see docs/run/disasters.md.
# It needs an id that was never used. If 4 was, write the next one here and below. Write your image below, too.
#
#   kubectl scale statefulset triumvir --replicas 0
#   kubectl delete pvc data-triumvir-1 data-triumvir-2 data-triumvir-3 --ignore-not-found
#   triumvir cert issue certs replica 4 --hosts triumvir-1.triumvir
#   kubectl create secret generic triumvir-replica-4 --from-file=certs/replica-4
#   kubectl apply -f deploy/kubernetes/restore.yaml
#   kubectl wait --for condition=complete job/triumvir-restore && kubectl delete job triumvir-restore
#   kubectl scale statefulset triumvir --replicas 1
#
# When `cluster status` shows the leader, make the secrets for the ids 5 and 6 with the hosts triumvir-2.triumvir and
# triumvir-3.triumvir. Run `triumvir cluster add` for both, scale to 3 again, and run `triumvir cluster promote` for both.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The first pod of the StatefulSet takes it by its name.
  name: data-triumvir-1
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 10Gi }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: triumvir-restore
spec:
  backoffLimit: 0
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
          image: registry.example.com/triumvir:0.1.0
          args: [backup, restore, /backup/cluster.backup, --data, /data, --replica, "4=triumvir-1.triumvir:7401", --yes]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: backup, mountPath: /backup, readOnly: true }
            - { name: data, mountPath: /data }
      volumes:
        - name: backup
          persistentVolumeClaim: { claimName: triumvir-backup }
        - name: data
          persistentVolumeClaim: { claimName: data-triumvir-1 }
