# Three nodes with names that stay: clients place keys by them, whichever machine a node runs on. No image is published, so build
# one in a clone, and push it to the registry that $REGISTRY names. For the namespace `cache`, which may demand the "restricted"
# standard of pods:
#
#   npm ci && npm pack --pack-destination examples/deploy
#   docker build --tag $REGISTRY/ghostdb:0.14.0 examples/deploy && docker push $REGISTRY/ghostdb:0.14.0
#   kubectl create namespace cache
#   kubectl --namespace cache create secret generic ghostdb --from-literal=token=$(openssl rand -hex 24)
#   sed "s|NAMESPACE|cache|; s|REGISTRY|$REGISTRY|" examples/deploy/kubernetes.yaml | kubectl apply --filename -
#
# To change the token, see "Changing the token" in examples/guide/running-nodes.md. Pods see a changed secret after about a minute; then, for each:
#
#   kubectl --namespace cache exec ghostdb-0 -- sh -c 'kill -HUP 1'
apiVersion: v1
kind: ConfigMap
metadata:
  name: ghostdb-nodes
  namespace: NAMESPACE
data:
  # Programs mount it, and name it in GhostDBLive. Those of other namespaces need a copy there, with the same names.
  # Its first line spreads the keys more evenly, and is unrelated to the number of pods. Changing it moves most keys.
  # The shares also depend on the names, so look at them with `ghostdb ring`.
  gdb.conf: |
    # ghostdb: replicas=500
    ghostdb-0.ghostdb.NAMESPACE
    ghostdb-1.ghostdb.NAMESPACE
    ghostdb-2.ghostdb.NAMESPACE
---
apiVersion: v1
kind: Service
metadata:
  name: ghostdb
  namespace: NAMESPACE
spec:
  # Without an address of its own: it gives each node its name.
  clusterIP: None
  # A node that starts keeps its name, so that its clients do not place its keys elsewhere.
  publishNotReadyAddresses: true
  selector:
    app: ghostdb
  ports:
    - name: http
      port: 7991
---
# Machines that are emptied for maintenance wait for each other's nodes.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ghostdb
  namespace: NAMESPACE
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: ghostdb
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ghostdb
  namespace: NAMESPACE
spec:
  serviceName: ghostdb
  replicas: 3
  # Clients look for a node that has restarted every second: the next one waits until they are back.
  minReadySeconds: 5
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: ghostdb
  template:
    metadata:
      labels:
        app: ghostdb
      annotations:
        # Prometheus sends the token by `authorization` in its scrape job.
        prometheus.io/scrape: "true"
        prometheus.io/port: "7991"
    spec:
      # The last snapshot takes up to 100 seconds.
      terminationGracePeriodSeconds: 120
      # Nodes do not speak to Kubernetes.
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A machine that fails takes one node with it, as long as there are enough machines.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: ghostdb
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ghostdb
          image: REGISTRY/ghostdb:0.14.0
          args: ["--memory", "1g", "--token", "@/etc/ghostdb/token"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          ports:
            - name: http
              containerPort: 7991
          # With --cert, both probes need scheme: HTTPS; with --ca, tcpSocket instead of httpGet.
          startupProbe:
            # Reading a large snapshot takes some seconds.
            httpGet:
              path: /health
              port: http
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /health
              port: http
            timeoutSeconds: 5
          resources:
            # 256 MiB and an eighth more than --memory.
            requests:
              cpu: "1"
              memory: 1408Mi
            limits:
              memory: 1408Mi
          volumeMounts:
            - name: data
              mountPath: /data
            - name: token
              mountPath: /etc/ghostdb
              readOnly: true
      volumes:
        - name: token
          secret:
            secretName: ghostdb
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 4Gi
