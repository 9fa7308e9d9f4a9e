# Servers that find each other, and replace lost members. See docs/operations/kubernetes.md.
# etcd's API listens only on each pod's loopback address. For etcd clients, use kubernetes.yaml.
apiVersion: v1
kind: Service
metadata:
  name: kontiki
  labels: { app.kubernetes.io/name: kontiki }
spec:
  clusterIP: None
  # The servers must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: kontiki }
  ports:
    - { name: kontiki, port: 5001 }
    - { name: metrics, port: 2381 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kontiki
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: kontiki }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: kontiki-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # Room for the latest seven backups, the next one, and older ones that the job keeps.
    requests: { storage: 32Gi }
---
# The nightly backup. See docs/operations/kubernetes.md.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kontiki-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would prevent all later backups.
      activeDeadlineSeconds: 7200
      # This pod must not have the labels of the StatefulSet, because it is not a member.
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            fsGroup: 1000
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              # The same image as in the StatefulSet.
              image: registry.example.com/kontiki:1
              # Old backups are deleted only after a trial restore of the new one.
              command:
                - sh
                - -ec
                - |
                  rm -f /backups/*.part
                  new=/backups/$(date -u +%Y-%m-%dT%H%M%SZ)
                  kontiki backup "$new.part"
                  TMPDIR=/tmp kontiki restore "$new.part" --data-dir /tmp/check >/dev/null
                  mv "$new.part" "$new.backup"
                  sync /backups
                  cluster() { head -n 1 "$1" | grep -o '"clusterId":"[^"]*"'; }
                  set -- /backups/*Z.backup
                  while [ $# -gt 7 ]; do
                    if [ "$(cluster "$1")" = "$(cluster "$2")" ] &&
                      [ $(wc -c <"$1") -le $((2 * $(wc -c <"$2"))) ]
                    then rm "$1"
                    else echo "keeping $1: the next backup is much smaller, or of another cluster"
                    fi
                    shift
                  done
              env:
                - name: KONTIKI_DISCOVER
                  value: dns://kontiki:5001
                - name: KONTIKI_SECRET
                  valueFrom: { secretKeyRef: { name: kontiki, key: secret } }
              resources:
                requests: { cpu: 100m, memory: 256Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: tmp, mountPath: /tmp }
          volumes:
            - { name: backups, persistentVolumeClaim: { claimName: kontiki-backups } }
            - { name: tmp, emptyDir: {} }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kontiki
spec:
  serviceName: kontiki
  # Three pods vote. The fourth keeps the majority if an update stops a pod while another is down.
  # Each pod needs its own node. With only three nodes, the fourth pod blocks all updates.
  # To run three pods, or to survive the loss of any zone, see "How many pods" in the guide.
  replicas: 4
  # A server alone never becomes ready, so OrderedReady would never start the second pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: kontiki }
  template:
    metadata:
      labels: { app.kubernetes.io/name: kontiki }
    spec:
      # For preStop, the running requests, and the 20 seconds in which a voter hands over its vote.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # The variables for services would also begin with KONTIKI_.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: kontiki }
      # A preference, so that the pods also start in a cluster without zones.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: kontiki }
      containers:
        - name: kontiki
          # Replace it by your build of the Dockerfile.
          image: registry.example.com/kontiki:1
          envFrom:
            # For a SQLite database. See docs/guide/libsql.md.
            - secretRef: { name: kontiki-sql, optional: true }
          # Commands in `kubectl exec` use these variables as well.
          env:
            - name: KONTIKI_DISCOVER
              value: dns://kontiki:5001
            - name: KONTIKI_SECRET
              valueFrom: { secretKeyRef: { name: kontiki, key: secret } }
            # After this time, a restarted majority becomes ready without the voter that is down.
            - name: KONTIKI_MISSING_VOTER
              value: 60s
            # The limit of memory covers a full store and seven runaway queries. Change them together.
            - name: KONTIKI_QUOTA_BYTES
              value: 512MiB
            - name: KONTIKI_SQL_QUERY_MEMORY
              value: 256MiB
          ports:
            - { name: kontiki, containerPort: 5001 }
            - { name: metrics, containerPort: 2381 }
          # The pod keeps serving until the nodes have stopped sending new connections to it.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          # The server has five minutes to read its data.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          # /readyz first succeeds when it is safe to stop the next pod. Afterwards it fails only
          # while this pod cannot serve, and not because another pod has stopped.
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 4Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kontiki }
            - { name: sql-tls, mountPath: /etc/kontiki/sql, readOnly: true }
      volumes:
        # The certificate for a SQLite database. See docs/guide/libsql.md.
        - { name: sql-tls, secret: { secretName: kontiki-sql-tls, optional: true } }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
