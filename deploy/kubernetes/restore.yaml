# The volume of the first node, and a pod in which you restore a backup into it. docs/operations/kubernetes.md has the steps.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-orc-0
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 50Gi }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: orc-restore
spec:
  template:
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: restore
          # Name the image of your nodes.
          image: registry.example.com/orc:0.3.0
          command: [sleep, 1d]
          workingDir: /var/lib/orc
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/orc }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-orc-0 }
