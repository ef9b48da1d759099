# docs/operating/kubernetes.md explains these values.

# The number of nodes. Change it at any time: the scaler moves the data.
replicas: 3
# Replicas of each key. This many pods found the cluster. It cannot be changed later.
replicationFactor: 3

# The name of this release's datacenter. It is permanent once a second datacenter has joined.
datacenter: ""
# HOST:PORT of nodes in another datacenter. With it the pods never found a cluster: they join that
# one, and get `replicationFactor` replicas of each key. It needs `datacenter`.
join: []
# Drains this datacenter, and then stops its pods. It needs `join`.
leave: false

# The image that packaging/Dockerfile makes. Default: cassiopeia:APP_VERSION.
image: ""
imagePullPolicy: IfNotPresent
# Names of Secrets for the registry.
imagePullSecrets: []

# The name of the StatefulSet and of the Service for clients. Default: the name of the release.
name: ""
clusterDomain: cluster.local

# A Secret with the cluster's secret under the key `secret`. By default the chart makes one. Argo CD
# and `helm template` cannot see the one that it made before, so they need this value.
existingSecret: ""

# The cores that each node uses: 1, 2, 4, 8 or 16. Change it at any time: the pods restart, and the
# scaler moves the data. Above 1, each core needs a port from 9001 on, and 384Mi of `memory`.
cores: 1

# For each node. A node sizes all its budgets by `memory`. There is no limit for the processor,
# since a throttled node misses heartbeats.
memory: 2Gi
# Default: `cores`.
cpu: ""
storage: 100Gi
# Default: the default class of the Kubernetes cluster.
storageClass: ""

# Options of `cassio node` without their dashes, such as `tls: required`.
settings: {}
# Further environment variables of the nodes, such as AWS_REGION.
env: {}
# Further names for the nodes' certificates, such as that of a load balancer.
tlsNames: []
# A ConfigMap with the certificates of your own CAs. The pods of nodes, backups and restores have
# its keys as files in /ca, for variables such as AWS_CA_BUNDLE and settings such as tls-ca.
caConfigMap: ""

# The pod label whose value is a node's rack. Kubernetes 1.35 and later copy this one from the
# pod's machine. Pods without the label share one rack.
rackLabel: topology.kubernetes.io/zone
podAnnotations: {}
# Default: prefer a machine for each node.
affinity: {}
# These apply to all pods of the chart.
nodeSelector: {}
tolerations: []
priorityClassName: ""

files:
  # s3://BUCKET/PREFIX for the content of large files, or `local` to move it back.
  to: ""
  # A Secret whose keys become variables: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and others.
  awsSecret: ""
  # Instead of keys, for example eks.amazonaws.com/role-arn.
  serviceAccountAnnotations: {}

backup:
  # s3://BUCKET/PREFIX, or a directory under /backup if there is a `claim`.
  to: ""
  every: 5m
  # How far back a restore can go, or `forever`.
  keep: 14d
  # Begins with a full backup at each start of the pod, as after a change of the key.
  full: false
  # Further arguments of `cassio backup`, such as [--keyspace, shop].
  args: []
  # A Secret with the key of the backups under the key `key`. Keep a copy outside Kubernetes.
  keySecret: ""
  unencrypted: false
  # Leaves out the content of files that lies in the bucket of `files.to`.
  filesInPlace: false
  # A PersistentVolumeClaim, which is mounted at /backup.
  claim: ""
  # These three are like those of `files`, but the nodes do not get them.
  awsSecret: ""
  serviceAccountAnnotations: {}
  env: {}
  memory: 1Gi
  # The space for temporary files that the pod requests on its machine. It is no limit.
  scratch: 1Gi

# Restores a backup into a new cluster, with the key, credentials and claim of `backup`. It never
# writes into a cluster that has data.
restore:
  from: ""
  # A time. Default: the latest point.
  at: ""
  # The id of the cluster that was saved, if the address has backups of several.
  cluster: ""
  # The replicas of the keyspaces, such as 3 or east=3,west=3. Default: as they were saved.
  rf: ""
  # Instead of `rf`: this cluster's names for the saved datacenters, such as east=north,west=south.
  renameDatacenters: ""
  # Takes the plan's proposals for the cluster, the point and the replicas. Otherwise an open
  # question makes the Job fail without a write, and its log has the plan.
  accept: false
  # Further arguments of `cassio restore`, such as [--skip-users].
  args: []

traces:
  # An OpenTelemetry collector that accepts OTLP over HTTP, such as http://collector:4318.
  endpoint: ""

# For the Prometheus operator.
serviceMonitor:
  enabled: false
  # A Secret with the keys `token` and `ca.crt`.
  secret: ""
  interval: 30s
  labels: {}
