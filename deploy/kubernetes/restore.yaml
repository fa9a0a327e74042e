# The first node's claim, and a pod in which you restore a backup. Name the image of your nodes. docs/operations/kubernetes.md has the steps.
# deploy/helm/manifests.sh generates this file from the chart.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-orc-0
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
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
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      # The Service `orc` would otherwise set ORC_PORT and similar variables.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # By default, each start would open private files to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      terminationGracePeriodSeconds: 1
      containers:
        - name: restore
          image: registry.example.com/orc:0.3.0
          command: [sleep, 1d]
          workingDir: /var/lib/orc
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/orc }
            - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-orc-0 }
        - name: cluster-key
          secret: { secretName: "orc-cluster-key", defaultMode: 0440 }
