# A cluster of three nodes, each with its own disk:
#
#   kubectl create secret generic cassiopeia --from-literal=secret="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply -f packaging/kubernetes.yaml
#   kubectl exec cassiopeia-0 -- cassio set ryan jiang
#
# The first three found the cluster when they first start. More join it, and get their share of the data by:
#
#   kubectl scale statefulset cassiopeia --replicas 4
#   kubectl exec cassiopeia-3 -- cassio members --add cassiopeia-3.cassiopeia:9000 --yes
#
# A pod that has lost its disk joins again. `cassio members` then shows the command that refills it.
apiVersion: v1
kind: Service
metadata:
  name: cassiopeia
spec:
  clusterIP: None
  # The founders have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: cassiopeia }
  ports: [{ name: cassio, port: 9000 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cassiopeia
spec:
  # Two of three replicas are a quorum.
  maxUnavailable: 1
  selector: { matchLabels: { app: cassiopeia } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cassiopeia
spec:
  serviceName: cassiopeia
  replicas: 3
  # One after the other would never begin: the first is ready when all have come.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: cassiopeia } }
  template:
    metadata:
      labels: { app: cassiopeia }
      annotations: { cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: scratch }
    spec:
      # Otherwise Kubernetes sets variables named after the service, such as CASSIOPEIA_PORT.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: cassiopeia } }
      containers:
        - name: cassio
          image: cassiopeia:latest
          imagePullPolicy: IfNotPresent
          command: [cassio, node]
          ports: [{ name: cassio, containerPort: 9000 }]
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: CASSIO_LISTEN
              value: "[::]:9000"
            - name: CASSIO_ADVERTISE
              value: $(POD).cassiopeia:9000
            - name: CASSIO_MEMBERS
              value: cassiopeia-0.cassiopeia:9000,cassiopeia-1.cassiopeia:9000,cassiopeia-2.cassiopeia:9000
            # A pod with an empty disk joins the cluster if there is one. The members found one
            # only if they have found none for 10 s.
            - name: CASSIO_JOIN
              value: cassiopeia:9000
            # A pod that was drained or removed empties its disk and joins again, instead of exiting.
            - name: CASSIO_REJOIN
              value: "true"
            # Users who log in check the name that they have dialled against the certificate.
            - name: CASSIO_TLS_NAMES
              value: cassiopeia,cassiopeia.$(NAMESPACE),cassiopeia.$(NAMESPACE).svc,cassiopeia.$(NAMESPACE).svc.cluster.local
            - name: CASSIO_SECRET
              valueFrom: { secretKeyRef: { name: cassiopeia, key: secret } }
          # The node sizes all its budgets by the limit for memory.
          resources:
            requests: { cpu: "1", memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            readOnlyRootFilesystem: true
          # The port opens once the commit log has been replayed.
          startupProbe:
            httpGet: { path: /live, port: cassio }
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /live, port: cassio }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /ready, port: cassio }
            timeoutSeconds: 5
          # Clients hear of the end before the port closes. Kubernetes 1.30 or later.
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          volumeMounts:
            - { name: data, mountPath: /data }
            # For commands that run in the pod, such as a restore or an export.
            - { name: scratch, mountPath: /tmp }
      volumes: [{ name: scratch, emptyDir: {} }]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
