# A program with openStore, such as examples/service. See docs/guide/deploying.md.
apiVersion: v1
kind: Service
metadata:
  name: app-members
spec:
  clusterIP: None
  # The instances must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: { app: app }
  ports: [{ port: 7101 }]
---
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  selector: { app: app }
  ports: [{ port: 80, targetPort: http }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: app
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: app }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  serviceName: app-members
  replicas: 3
  # An instance alone never becomes ready, so OrderedReady would never start the second pod.
  # Before an update, read "Rolling updates" in docs/guide/deploying.md: without the feature gate
  # MaxUnavailableStatefulSet, Kubernetes stops a pod even while another pod is down.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: app }
  template:
    metadata:
      labels: { app: app }
    spec:
      # The program finishes its requests, and then store.close() can take 20 seconds.
      terminationGracePeriodSeconds: 60
      securityContext: { runAsNonRoot: true, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: app }
      containers:
        - name: app
          image: registry.example.com/app:1
          env: [{ name: DISCOVER, value: "dns://app-members:7101" }]
          # KONTIKI_SECRET, and the program's own variables.
          envFrom: [{ secretRef: { name: app } }]
          ports: [{ name: http, containerPort: 3000 }]
          # The program listens after store.ready(), so a failing migration stops the deploy here.
          startupProbe:
            httpGet: { path: /live, port: http }
            periodSeconds: 2
            failureThreshold: 900
          # Not store.health(): a restart does not help an instance without a majority.
          livenessProbe:
            httpGet: { path: /live, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          # The answer of store.health(). A change of the leader can fail one probe.
          readinessProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
            failureThreshold: 2
          volumeMounts: [{ name: data, mountPath: /app/data }]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
