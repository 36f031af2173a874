# Three nodes that find each other by the name of their service: `dns:shop:4040`.
# The cookie: kubectl create secret generic shop --from-literal=cookie="$(openssl rand -hex 32)"
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  clusterIP: None
  # Nodes find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports: [{name: starlings, port: 4040}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop}
spec:
  serviceName: shop
  replicas: 3
  # A node listens before its actors run: the next one is restarted only after this.
  minReadySeconds: 10
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      # Longer than what the program gives `shutdown_within`.
      terminationGracePeriodSeconds: 30
      containers:
        - name: shop
          image: shop:1
          ports: [{name: starlings, containerPort: 4040}]
          # For `drain_within`: a node finishes its calls before it stops its actors.
          env: [{name: DRAIN_SECONDS, value: "15"}]
          # With `QuicPipe` no TCP port answers: probe a port of the program then.
          readinessProbe: {tcpSocket: {port: starlings}}
          livenessProbe: {tcpSocket: {port: starlings}}
          volumeMounts: [{name: cookie, mountPath: /run/secrets/shop}]
      volumes: [{name: cookie, secret: {secretName: shop}}]
