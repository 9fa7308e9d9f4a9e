# Servers that find each other, and replace lost members. See docs/guide/deploying.md.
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
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kontiki
spec:
  serviceName: kontiki
  # Any number from 3. Three pods vote, and the others are ready to replace them.
  replicas: 3
  # A server alone never becomes ready, so OrderedReady would never start the second pod.
  # Before an update, read "Rolling updates" in docs/guide/deploying.md: without the feature gate
  # MaxUnavailableStatefulSet, Kubernetes stops a pod even while another pod is down.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: kontiki }
  template:
    metadata:
      labels: { app.kubernetes.io/name: kontiki }
    spec:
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
      containers:
        - name: kontiki
          # Replace it by your build of the Dockerfile.
          image: registry.example.com/kontiki:1
          # Commands in `kubectl exec` use these variables as well.
          env:
            - name: KONTIKI_DISCOVER
              value: dns://kontiki:5001
            - name: KONTIKI_SECRET
              valueFrom: { secretKeyRef: { name: kontiki, key: secret } }
          ports:
            - { name: kontiki, containerPort: 5001 }
            - { name: metrics, containerPort: 2381 }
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
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kontiki }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
