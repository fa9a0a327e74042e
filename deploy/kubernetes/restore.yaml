# The first node's claim, and a pod in which you restore a backup. Name the image of your nodes. docs/operations/kubernetes.md has the steps.
# deploy/helm/manifests.sh generates this file from the chart.
# This outlasts the restore. Nodes start only on the claims that it names.
apiVersion: v1
kind: ConfigMap
metadata:
  name: orc-claims
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
data: { name: data }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-orc-0
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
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
  labels:
    app.kubernetes.io/name: orc
    app.kubernetes.io/component: restore
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: orc
        app.kubernetes.io/component: restore
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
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
      containers:
        - name: restore
          image: registry.example.com/orc:0.3.0
          command:
            - sh
            - -euc
            - |
              # The arguments go to `orc cluster restore`. Without any, a person runs that command in this pod.
              # The pod of an earlier Job may still be ending. Some volumes have no locks.
              exec 9<.
              flock 9 || true
              if [ -e data/identity.toml ]; then
                echo "error: nothing was restored, because the claim $CLAIM already has a cluster's data." \
                  "Set restore.into to a name that you have never used" >&2
                exit 1
              fi
              # A killed restore leaves this folder.
              [ ! -e data/restoring ] || rm -r data
              if [ $# = 0 ]; then
                until [ -e data/identity.toml ] && [ ! -e orc.backup ]; do sleep 1; done
                # The end of this script would cut off that person's command.
                sleep 5
              else
                orc cluster restore "$@" --data-dir data --cluster-key /run/secrets/orc/cluster.pem
              fi
              # The nodes read the key from its Secret.
              rm -f data/cluster.pem
              echo "The backup is restored into the claim $CLAIM"
            - restore
          workingDir: /var/lib/orc
          env: [{ name: CLAIM, value: data-orc-0 }]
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
