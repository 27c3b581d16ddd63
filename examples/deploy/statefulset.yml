# Three nodes on Kubernetes 1.31 or newer. It was not run on a real cluster.
#
#   quorate certs --domain poll.example --nodes 1,2,3 --out certs
#   kubectl create secret generic poll-tls --from-file=certs/ca.pem \
#     --from-file=certs/n1.pem --from-file=certs/n2.pem --from-file=certs/n3.pem \
#     --from-file=certs/n1.key --from-file=certs/n2.key --from-file=certs/n3.key
#   kubectl apply -f statefulset.yml
#   quorate init
#
# Each pod can read the keys of all three nodes, which trust each other anyway. Run `quorate` in a
# pod of its own, with admin.pem, admin.key and the addresses poll-N.poll:7200. For a restore, scale
# to 0, empty all volumes, run `quorate restore` with the volume, the user and the settings of each
# pod, and scale to 3.

apiVersion: v1
kind: ConfigMap
metadata:
  name: poll
data:
  node.toml: |
    data = "/var/lib/poll/data"
    listen = "0.0.0.0:7100"
    client_address = "0.0.0.0:7200"
    http_address = "0.0.0.0:7300"

    [peers]
    1 = "poll-1.poll:7100"
    2 = "poll-2.poll:7100"
    3 = "poll-3.poll:7100"

    [tls]
    domain = "poll.example"
    authorities = "/etc/poll-tls/ca.pem"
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
  ordinals: {start: 1}
  # `quorate init` needs all three pods.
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
            - name: QUORATE_NODE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: QUORATE_TLS_CERTIFICATE
              value: /etc/poll-tls/n$(QUORATE_NODE).pem
            - name: QUORATE_TLS_KEY
              value: /etc/poll-tls/n$(QUORATE_NODE).key
          ports:
            - {name: peers, containerPort: 7100}
            - {name: clients, containerPort: 7200}
            - {name: http, containerPort: 7300}
          # Kubernetes first evicts pods that exceed their request. Raise it with the state.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            timeoutSeconds: 3
            periodSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/poll}
            - {name: settings, mountPath: /etc/poll}
            # Without `subPath`, renewed certificates reach the running node.
            - {name: tls, mountPath: /etc/poll-tls}
      volumes:
        - name: settings
          configMap: {name: poll}
        - name: tls
          secret: {secretName: poll-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
