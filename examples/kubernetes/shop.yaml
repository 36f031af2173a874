# Three voters of the program shop.rs, each with a volume for its tables. For a database instead, see postgres.yaml.
# Put the shell, `starlings`, into the image too. For the first start, create the secrets, the pods, and then the tables:
#   kubectl create secret generic shop --from-literal=cookie="$(openssl rand -hex 32)" \
#       --from-literal=token="$(openssl rand -hex 16)"
#   kubectl apply -f shop.yaml
#   kubectl exec shop-0 -- starlings attach localhost:4040 init
# Make a backup as follows; restore.yaml restores it.
#   kubectl exec shop-0 -- starlings attach localhost:4040 backup /backups/shop.backup
#   kubectl cp shop-0:/backups/shop.backup "shop-$(date +%F-%H%M).backup"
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
  # A voter is ready only with a quorum, so the pods must start together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: shop}}
  template:
    metadata:
      labels: {app: shop}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9911"}
    spec:
      # The runner must be given the same time below.
      terminationGracePeriodSeconds: 30
      # Lets a program that does not run as root write to its volume.
      securityContext: {fsGroup: 1000}
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: shop}}}
      containers:
        - name: shop
          image: shop:1
          # With a wrong folder or a missing mount, the pod then fails, instead of keeping its tables in the container.
          securityContext: {readOnlyRootFilesystem: true}
          ports:
            - {name: starlings, containerPort: 4040}
            - {name: observer, containerPort: 9911}
            - {name: http, containerPort: 8080}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: STARLINGS_NODE, value: "shop@$(POD).shop"}
            - {name: STARLINGS_ADVERTISE, value: "$(POD).shop:4040"}
            - {name: STARLINGS_DISCOVER, value: "dns:shop:4040"}
            # Further pods hold replicas, but do not vote.
            - {name: STARLINGS_VOTERS, value: "shop@shop-0.shop shop@shop-1.shop shop@shop-2.shop"}
            - {name: STARLINGS_STORE, value: /var/lib/shop}
            - {name: STARLINGS_LISTEN, value: "0.0.0.0:4040"}
            - {name: STARLINGS_RECOVERY, value: detour}
            - {name: STARLINGS_COOKIE_FILE, value: /run/secrets/shop/cookie}
            - {name: STARLINGS_OBSERVER, value: "0.0.0.0:9911"}
            - {name: STARLINGS_OBSERVER_TOKEN, valueFrom: {secretKeyRef: {name: shop, key: token, optional: true}}}
            - {name: STARLINGS_GRACE_PERIOD, value: "30"}
          startupProbe: {httpGet: {path: /health/startup, port: observer}, periodSeconds: 1, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /health/live, port: observer}, periodSeconds: 5, failureThreshold: 3}
          readinessProbe: {httpGet: {path: /health/ready, port: observer}, periodSeconds: 1, failureThreshold: 2}
          volumeMounts: [{name: cookie, mountPath: /run/secrets/shop}, {name: data, mountPath: /var/lib/shop}, {name: backups, mountPath: /backups}]
      volumes: [{name: cookie, secret: {secretName: shop}}, {name: backups, emptyDir: {}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
# A quorum needs two of the three voters.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shop}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: shop}}
