# The program shop.rs on Postgres. Use it instead of shop.yaml.
# Put the shell, `starlings`, into the image too. For the first start, create the secrets, the pods, and then the store:
#   kubectl create secret generic shop --from-literal=cookie="$(openssl rand -hex 32)" \
#       --from-literal=store='postgres://shop:PASSWORD@db/shop?sslmode=verify-full' \
#       --from-literal=token="$(openssl rand -hex 16)"
#   kubectl apply -f postgres.yaml
#   kubectl exec deployment/shop -- starlings attach localhost:4040 init
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  # The pods could meet through the database, but one with an unused copy of it would then find no peer, and become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports: [{name: starlings, port: 4040}]
---
apiVersion: v1
kind: Service
metadata: {name: shop-http}
spec:
  selector: {app: shop}
  ports: [{name: http, port: 80, targetPort: http}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  replicas: 3
  # An old pod stops only once a new one is ready, so a pod that cannot join them replaces none.
  strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  selector: {matchLabels: {app: shop}}
  template:
    metadata:
      labels: {app: shop}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9911"}
    spec:
      # The runner must be given the same time below.
      terminationGracePeriodSeconds: 30
      containers:
        - name: shop
          image: shop:1
          ports:
            - {name: starlings, containerPort: 4040}
            - {name: observer, containerPort: 9911}
            - {name: http, containerPort: 8080}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: STARLINGS_ADVERTISE, value: "$(POD_IP):4040"}
            - {name: STARLINGS_DISCOVER, value: "dns:shop:4040"}
            - {name: STARLINGS_STORE, valueFrom: {secretKeyRef: {name: shop, key: store}}}
            - {name: STARLINGS_LISTEN, value: "0.0.0.0:4040"}
            - {name: STARLINGS_RECOVERY, value: detour}
            - {name: STARLINGS_COOKIE_FILE, value: /run/secrets/shop/cookie}
            - {name: STARLINGS_OBSERVER, value: "0.0.0.0:9911"}
            - {name: STARLINGS_OBSERVER_TOKEN, valueFrom: {secretKeyRef: {name: shop, key: token, optional: true}}}
            - {name: STARLINGS_GRACE_PERIOD, value: "30"}
          startupProbe: {httpGet: {path: /health/startup, port: observer}, periodSeconds: 1, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /health/live, port: observer}, periodSeconds: 5, failureThreshold: 3}
          readinessProbe: {httpGet: {path: /health/ready, port: observer}, periodSeconds: 1, failureThreshold: 2}
          volumeMounts: [{name: cookie, mountPath: /run/secrets/shop}]
      volumes: [{name: cookie, secret: {secretName: shop}}]
---
# The other pods take over the actors of an evicted one.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shop}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: shop}}
