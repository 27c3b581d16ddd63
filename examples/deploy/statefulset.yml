# A cluster on Kubernetes. README.md says how this manifest is tested.
#
#   quorate certs --domain poll.example --out certs
#   kubectl create secret generic poll \
#     --from-file=certs/ca.pem --from-file=certs/node.pem --from-file=certs/node.key \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   kubectl apply -f statefulset.yml
#   quorate init
#
# Run `quorate` in a pod of its own, with admin.pem, admin.key and the addresses poll-N.poll:7200.
#
# To scale, edit `replicas` in the ConfigMap and in the StatefulSet. To shrink without a pause, edit
# the ConfigMap first, and the StatefulSet once `quorate status` no longer lists the surplus pods.

apiVersion: v1
kind: ConfigMap
metadata:
  name: poll
data:
  node.toml: |
    data = "/var/lib/poll/data"
    peers = "poll-{n}.poll:7100"
    replicas = 3

    # These addresses take both IPv4 and IPv6.
    listen = "[::]:7100"
    client_address = "[::]:7200"
    http_address = "[::]:7300"

    [tls]
    domain = "poll.example"
    authorities = "/etc/poll-tls/ca.pem"
    certificate = "/etc/poll-tls/node.pem"
    key = "/etc/poll-tls/node.key"

    [backup]
    to = "s3://poll/backups"
    every = "1h"
    keep = 48
---
apiVersion: v1
kind: Service
metadata:
  name: poll
spec:
  clusterIP: None
  # A node is ready only with a quorum, so the nodes must find each other before.
  publishNotReadyAddresses: true
  selector: {app: poll}
  ports:
    - {name: peers, port: 7100}
    - {name: clients, port: 7200}
    - {name: http, port: 7300}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: poll
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: poll}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: poll
spec:
  serviceName: poll
  replicas: 3
  # `quorate init` needs all first pods, and none is ready before it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: poll}
  template:
    metadata:
      labels: {app: poll}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: poll}
      containers:
        - name: poll
          # Your image with the program.
          image: poll:1.0
          command: [poll, node, /etc/poll/node.toml]
          env:
            - name: AWS_ACCESS_KEY_ID
              valueFrom: {secretKeyRef: {name: poll, key: AWS_ACCESS_KEY_ID}}
            - name: AWS_SECRET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: poll, key: AWS_SECRET_ACCESS_KEY}}
            - name: AWS_REGION
              valueFrom: {secretKeyRef: {name: poll, key: AWS_REGION, optional: true}}
            - name: AWS_ENDPOINT_URL
              valueFrom: {secretKeyRef: {name: poll, key: AWS_ENDPOINT_URL, optional: true}}
          ports:
            - {name: peers, containerPort: 7100}
            - {name: clients, containerPort: 7200}
            - {name: http, containerPort: 7300}
          # Kubernetes first evicts pods that exceed their request. Raise it with the state.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
          # The ports answer only after a restore has copied its backup, which may take long.
          startupProbe:
            httpGet: {path: /metrics, port: http}
            timeoutSeconds: 10
            periodSeconds: 2
            failureThreshold: 1800
          # A node also fails this probe when it needs a restart, as for a restore.
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 6
            periodSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            timeoutSeconds: 3
            periodSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/poll}
            # Without `subPath`, a new `replicas` and renewed certificates reach the running node.
            - {name: settings, mountPath: /etc/poll}
            - {name: tls, mountPath: /etc/poll-tls}
      volumes:
        - name: settings
          configMap: {name: poll}
        - name: tls
          secret: {secretName: poll, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
