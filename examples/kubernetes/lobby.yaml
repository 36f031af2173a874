# The example `lobby`, which has no store, and so needs no volumes and no `init`. Create its secrets, and then its pods:
#   kubectl create secret generic lobby --from-literal=cookie="$(openssl rand -hex 32)" \
#       --from-literal=token="$(openssl rand -hex 16)"
#   kubectl apply -f lobby.yaml
apiVersion: v1
kind: Service
metadata: {name: lobby}
spec:
  # The pods find each other through this Service, and must do so before they are ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: lobby}
  ports: [{name: starlings, port: 4040}]
---
apiVersion: v1
kind: Service
metadata: {name: lobby-http}
spec:
  selector: {app: lobby}
  ports: [{name: http, port: 80, targetPort: http}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: lobby}
spec:
  # The sessions and matches are only in memory, and an evicted pod stops before its replacement starts, so a single pod would
  # lose them all. With three, two pods still have them while one is evicted, so a crash at that time does not lose them either.
  replicas: 3
  # The sessions and matches are only in memory, so an old pod stops only once a new one has them.
  strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  selector: {matchLabels: {app: lobby}}
  template:
    metadata:
      labels: {app: lobby}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9911"}
    spec:
      # The runner must be given the same time below.
      terminationGracePeriodSeconds: 30
      containers:
        - name: lobby
          # Build it from `examples/lobby/Dockerfile`.
          image: lobby:1
          args: [node]
          # A pod that uses more memory than it requests is among the first to be evicted under memory pressure, without its grace
          # period or the disruption budget. Raise the requests to what you measure under load.
          resources: {requests: {cpu: 250m, memory: 256Mi}}
          securityContext: {readOnlyRootFilesystem: true}
          ports:
            - {name: starlings, containerPort: 4040}
            - {name: observer, containerPort: 9911}
            - {name: http, containerPort: 8080}
          env:
            - {name: HTTP, value: "0.0.0.0:8080"}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: STARLINGS_ADVERTISE, value: "$(POD_IP):4040"}
            - {name: STARLINGS_DISCOVER, value: "dns:lobby:4040"}
            - {name: STARLINGS_LISTEN, value: "0.0.0.0:4040"}
            - {name: STARLINGS_RECOVERY, value: detour}
            - {name: STARLINGS_COOKIE, valueFrom: {secretKeyRef: {name: lobby, key: cookie}}}
            - {name: STARLINGS_OBSERVER, value: "0.0.0.0:9911"}
            - {name: STARLINGS_OBSERVER_TOKEN, valueFrom: {secretKeyRef: {name: lobby, key: token, optional: true}}}
            - {name: STARLINGS_GRACE_PERIOD, value: "30"}
          startupProbe: {httpGet: {path: /health/startup, port: observer}, periodSeconds: 1, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /health/live, port: observer}, periodSeconds: 5, failureThreshold: 3}
          readinessProbe: {httpGet: {path: /health/ready, port: observer}, periodSeconds: 1, failureThreshold: 2}
---
# The other pods take over the matches of an evicted one.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: lobby}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: lobby}}
