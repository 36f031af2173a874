# Pods that mount the volumes of shop.yaml without running the service, so that you can restore a backup:
#   kubectl delete statefulset shop --cascade=foreground
#   kubectl apply -f restore.yaml && kubectl rollout status statefulset shop
#   for pod in $(kubectl get pods -l app=shop-restore -o name); do
#       kubectl exec "$pod" -- mv starlings.tables "before-$(date +%F-%H%M)"
#   done
#   kubectl cp shop.backup shop-0:/tmp/shop.backup
#   kubectl exec shop-0 -- starlings restore /tmp/shop.backup --name shop@shop-0.shop \
#       --tables shop@shop-0.shop,shop@shop-1.shop,shop@shop-2.shop --tables-file starlings.tables
#   kubectl delete statefulset shop --cascade=foreground
#   kubectl apply -f shop.yaml
# Deleting a StatefulSet keeps its volumes. The image must contain `starlings`, `sleep`, `mv` and `tar`.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop}
spec:
  serviceName: shop
  # One pod for each volume, including those of pods that do not vote.
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: shop-restore}}
  template:
    metadata:
      labels: {app: shop-restore}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {fsGroup: 1000}
      containers:
        - name: shop
          image: shop:1
          command: [sleep, infinity]
          workingDir: /var/lib/shop
          volumeMounts: [{name: data, mountPath: /var/lib/shop}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
