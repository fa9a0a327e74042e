# The nodes. docs/operations/kubernetes.md has the steps.
# deploy/helm/manifests.sh generates this file from the chart.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: orc
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: orc
      app.kubernetes.io/component: node
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orc
spec:
  replicas: 3
  serviceName: orc-nodes
  # A node is ready only when a majority runs, so the pods must not wait for each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: orc
      app.kubernetes.io/component: node
  template:
    metadata:
      labels: *labels
    spec:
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
      # The preStop hook may wait for all but 55 s of this.
      terminationGracePeriodSeconds: 1855
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: *labels }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: *labels }
      # After a restore, the nodes must not start the old cluster, nor found an empty one.
      initContainers:
        - name: restored
          image: orc
          command:
            - sh
            - -euc
            - |
              trap 'exit 1' TERM
              while name=$(cat /etc/orc-claims/name 2>/dev/null) && [ "$name" != data ]; do
                echo "The last restore was into the claims $name-orc-N, but this pod has data-orc-N." \
                  "Set restore.into to $name, and delete the StatefulSet orc before you apply that." \
                  "To use these claims on purpose, delete the ConfigMap orc-claims"
                sleep 2
              done
          workingDir: /var/lib/orc
          env:
            - { name: ORC_ADDR, value: "https://orc-0.orc-nodes:7420,https://orc-1.orc-nodes:7420,https://orc-2.orc-nodes:7420" }
          resources:
            requests: { cpu: 10m, memory: 64Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: "data", mountPath: /var/lib/orc }
            - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
            - { name: name-of-the-claims, mountPath: /etc/orc-claims, readOnly: true }
      containers:
        - name: node
          image: orc
          command: [orc, server]
          workingDir: /var/lib/orc
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: ORC_DATA_DIR, value: /var/lib/orc/data }
            - { name: ORC_LISTEN, value: "0.0.0.0:7420" }
            - { name: ORC_PEER_LISTEN, value: "0.0.0.0:7520" }
            - { name: ORC_ADVERTISE, value: "$(POD_NAME).orc-nodes.$(NAMESPACE).svc" }
            # The nodes found a cluster only if all of them are empty.
            - { name: ORC_BOOTSTRAP_EXPECT, value: "3" }
            - { name: ORC_JOIN, value: "orc-0.orc-nodes:7520,orc-1.orc-nodes:7520,orc-2.orc-nodes:7520" }
            - { name: ORC_TLS_NAMES, value: "orc,orc.$(NAMESPACE),orc.$(NAMESPACE).svc,orc.$(NAMESPACE).svc.cluster.local,$(POD_NAME).orc-nodes,$(POD_NAME).orc-nodes.$(NAMESPACE),$(POD_NAME).orc-nodes.$(NAMESPACE).svc,$(POD_NAME).orc-nodes.$(NAMESPACE).svc.cluster.local" }
            - { name: ORC_ACCESS, value: "on" }
            - { name: ORC_PRESET, value: production }
            - { name: ORC_CLUSTER_KEY, value: /run/secrets/orc/cluster.pem }
            - { name: ORC_LOG_FORMAT, value: json }
          ports:
            - { name: http, containerPort: 7420 }
            - { name: peer, containerPort: 7520 }
          # A restart does not help a node that waits for a leader, so only the readiness probe needs one.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 150
            terminationGracePeriodSeconds: 55
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 55
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    # A rolling update ignores the disruption budget, so this node stays while the majority depends on it. One or two
                    # voters always depend on it. Without an address for orc-ready, all nodes are stopping.
                    is_needed() {
                      curl -sf -m 2 -o /dev/null http://127.0.0.1:7420/readyz && getent hosts orc-ready >/dev/null &&
                        timeout 8 orc --local /var/lib/orc/data cluster status | tr '\n' ' ' |
                        grep -Ev ' (1/1|2/2) voters up, . needed[^a-z]*leader' | grep -q 'Cannot lose another node'
                    }
                    end=$(($(date +%s) + $1))
                    while [ "$(date +%s)" -lt $end ] && is_needed; do sleep 2; done
                    # A leader hands over first. During the pause, the other nodes and the Service stop sending calls here, and
                    # clients return to the node that restarted before this one.
                    set -- $(curl -s -m 2 -o /dev/null -w '%header{orc-node} %header{orc-leader}' http://127.0.0.1:7420/healthz)
                    [ $# = 2 ] && [ "$1" = "$2" ] && timeout 8 orc --local /var/lib/orc/data cluster transfer-leader
                    sleep 5
                  - stop
                  - "1800"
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
            - { name: "data", mountPath: /var/lib/orc }
            - { name: cluster-key, mountPath: /run/secrets/orc, readOnly: true }
      volumes:
        - name: cluster-key
          secret: { secretName: "orc-cluster-key", defaultMode: 0440 }
        - name: name-of-the-claims
          configMap: { name: orc-claims, optional: true }
  volumeClaimTemplates:
    - metadata:
        name: "data"
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 50Gi }
