# Three pods of the program shop.rs, which find each other by the name of their service: `dns:shop:4040`.
# Create the cookie: kubectl create secret generic shop --from-literal=cookie="$(openssl rand -hex 32)"
# To see the observer page, run `kubectl port-forward shop-0 9911` and open http://localhost:9911/#token=TOKEN, where
# TOKEN is the key `token` of that secret.
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports: [{name: starlings, port: 4040}]
---
# The Service for customers, which includes only pods that are ready.
apiVersion: v1
kind: Service
metadata: {name: shop-http}
spec:
  selector: {app: shop}
  ports: [{name: http, port: 80, targetPort: http}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop}
spec:
  serviceName: shop
  replicas: 3
  selector: {matchLabels: {app: shop}}
  template:
    metadata:
      labels: {app: shop}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9911"}
    spec:
      # Must exceed the withdraw and drain times below, plus the 7 s that the program adds.
      terminationGracePeriodSeconds: 30
      containers:
        - name: shop
          image: shop:1
          ports:
            - {name: starlings, containerPort: 4040}
            - {name: observer, containerPort: 9911}
            - {name: http, containerPort: 8080}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NODE, value: "shop@$(POD).shop"}
            - {name: LISTEN, value: "0.0.0.0:4040"}
            - {name: ADVERTISE, value: "$(POD).shop:4040"}
            - {name: STARLINGS_DISCOVER, value: "dns:shop:4040"}
            - {name: COOKIE_FILE, value: /run/secrets/shop/cookie}
            - {name: OBSERVER, value: "0.0.0.0:9911"}
            - {name: STARLINGS_OBSERVER_TOKEN, valueFrom: {secretKeyRef: {name: shop, key: token, optional: true}}}
            - {name: HTTP, value: "0.0.0.0:8080"}
            # For `withdraw`: the pod keeps accepting requests until all senders have learned that it is stopping.
            - {name: WITHDRAW_SECONDS, value: "5"}
            # For `drain_within`: a node finishes its calls before it stops its actors.
            - {name: DRAIN_SECONDS, value: "15"}
          startupProbe: {httpGet: {path: /health/startup, port: observer}, periodSeconds: 1, failureThreshold: 120}
          livenessProbe: {httpGet: {path: /health/live, port: observer}, periodSeconds: 5, failureThreshold: 3}
          readinessProbe: {httpGet: {path: /health/ready, port: observer}, periodSeconds: 1, failureThreshold: 2}
          volumeMounts: [{name: cookie, mountPath: /run/secrets/shop}]
      volumes: [{name: cookie, secret: {secretName: shop}}]
