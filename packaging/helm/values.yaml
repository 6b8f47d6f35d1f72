image:
  # Build it from scripts/docker/Dockerfile, and push it to a registry of yours.
  repository: localhost/breakwater
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# An existing Secret with one join token for each kind, as `breakwater region create` writes them.
tokenSecret: breakwater-tokens
# The nodes' label whose values are the region's three zones.
zoneLabel: topology.kubernetes.io/zone
# The pause between a host's settling and the next host's update.
minReadySeconds: 5

# Each kind under `hosts` can override these.
defaults:
  # Hosts replicate their data themselves, so local volumes suit best. Empty means the cluster's default class.
  storageClass: ""
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}
  # Settings of the nodes, such as `log: debug`.
  settings: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

# There are always three control and three kms hosts. Before you lower a number, run `breakwater node remove POD`.
hosts:
  control: {replicas: 3, storage: 20Gi, resources: {requests: {cpu: 500m, memory: 1Gi}}}
  kms: {replicas: 3, storage: 1Gi, resources: {requests: {cpu: 50m, memory: 64Mi}}}
  dynamo: {replicas: 3, storage: 50Gi, resources: {requests: {cpu: 500m, memory: 1Gi}}}
  blob: {replicas: 3, storage: 100Gi, resources: {requests: {cpu: 100m, memory: 256Mi}}}
  sql: {replicas: 3, storage: 50Gi, resources: {requests: {cpu: 250m, memory: 1Gi}}}
  cache: {replicas: 3, storage: 10Gi, resources: {requests: {cpu: 100m, memory: 512Mi}}}
  dax: {replicas: 3, storage: 1Gi, resources: {requests: {cpu: 50m, memory: 256Mi}}}
  # Instances, functions and load balancers need these. They are privileged, so give them nodes of their own.
  compute: {replicas: 0, storage: 100Gi, resources: {requests: {cpu: 1, memory: 4Gi}}}
  edge: {replicas: 3, storage: 1Gi, resources: {requests: {cpu: 100m, memory: 128Mi}}}

# Edges add the endpoint range's local route to their nodes, which takes NET_ADMIN. Switch it off if you add it yourself.
addRoute: true
# Databases with StorageEncrypted need /dev/fuse, for which sql hosts become privileged.
encryptedDatabases: false

# The Service through which the `breakwater` command reaches the control hosts.
operatorService:
  type: ClusterIP
  annotations: {}

# They need the Prometheus Operator.
serviceMonitors:
  enabled: false
  interval: 30s
  labels: {}
