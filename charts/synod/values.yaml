# Image of the operator. Also the default image of replicas.
image:
  repository: ghcr.io/synod-dev/synod
  # Defaults to the appVersion of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets for pulling the operator's image.
  pullSecrets: []

# Number of operator pods, 1 to 5. One of them is active and manages the groups. All of them serve clients.
replicas: 2

# Run the operator pods on different Kubernetes nodes, if the cluster has several. A pod waits while the other nodes are
# cordoned or tainted. Disable this if only one of several nodes accepts pods, for example next to a control plane.
separateNodes: true

# Manage only the groups in this namespace. Defaults to all namespaces. Several installations can share a cluster if each
# manages another namespace. Then set crds.install and userRoles.install to false for all of them but one.
watchedNamespace: ""

# Access control for clients. If enabled, a client sees only the groups that the RBAC permissions of its
# ServiceAccount allow. To allow access, bind the ServiceAccount to the ClusterRole synod-client in the namespace of
# the group, for example with config/samples/access.yaml. If disabled, every client sees all groups, but can use only
# those without TLS or with spec.security.access: Open.
access:
  enabled: true

# TLS for connections between clients and the operator. Clients in pods need no configuration: they read the CA
# certificate from a ConfigMap. If disabled, clients send their tokens in plain text, and need
# SYNOD_CONTROLLER=http://…
controller:
  tls:
    enabled: true

# Controller service for Atomix clients of 2019, in the Service atomix-controller. These clients use neither encryption nor
# authentication: every pod that can connect can create and delete groups that serve Atomix clients.
atomix2019:
  enabled: false
  # Peers that the NetworkPolicy allows to connect.
  clients:
  - namespaceSelector:
      matchLabels:
        synod.dev/atomix-2019: "true"

# Log level: error, warn, info, debug or trace. Can differ by module, for example "info,synod_operator=debug".
log: info

resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# NetworkPolicy that allows only connections to the operator's controller port and to its port for health checks and
# metrics.
networkPolicy:
  enabled: true

# PodMonitor for the metrics of all replicas. Needs the Prometheus operator.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}

# ServiceMonitor for the metrics of the Synod operator. Needs the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# ConfigMap with a Grafana dashboard for replicas and operator. Grafana's sidecar finds it by the label.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"

# `helm test` lists the groups in `namespace`. If `group` is set, it also writes an entry to the map "helm-test" in
# that group and reads it. `namespace` defaults to watchedNamespace, or to the namespace of the release.
test:
  namespace: ""
  group: ""

userRoles:
  # Install the ClusterRoles synod-client, synod-viewer, synod-editor, synod-admin and synod-login.
  install: true

crds:
  # Install and upgrade the custom resource definitions. They are kept when the chart is uninstalled.
  install: true
