# Image of the operator. Also the default image of replicas.
image:
  repository: ghcr.io/synod-dev/synod
  # Defaults to the appVersion of the chart, unless digest is set. In a file, quote a tag such as 1.0, 0123 or 1234e56.
  tag: ""
  # For example sha256:4f53…, with 64 digits.
  digest: ""
  # Also applies to the replicas that have this image.
  pullPolicy: IfNotPresent
  # Names of Secrets for pulling the image. Replicas use the same names, in the namespace of their group.
  pullSecrets: []

# Replaces "synod" in the names of the Deployment, its ServiceAccount and roles, the monitors, the alerts and the dashboard.
# Clients and users refer to the Services and the other roles, so these keep their names.
nameOverride: ""
# Replaces "synod-operator" in the names of the Deployment, its ServiceAccount and roles.
fullnameOverride: ""

# Additional labels of all objects of the chart, except the custom resource definitions.
commonLabels: {}

# Set no user and group IDs in the pods of operator and replicas, as the policy restricted-v2 of OpenShift requires.
openshift: false

# DNS domain of the cluster, for the names in certificates.
clusterDomain: cluster.local

# Number of operator pods, 1 to 5. One of them is active and manages the groups. All of them serve clients.
replicas: 2

# Run the operator pods on different Kubernetes nodes, if the cluster has several. A pod waits while the other nodes are
# cordoned or tainted. Disable this if only one of several nodes accepts pods, for example next to a control plane.
separateNodes: true

# Manage only the groups in this namespace. Defaults to all namespaces. Several installations can share a cluster if each
# manages another namespace. Then set crds.install and userRoles.install to false for all of them but one.
watchedNamespace: ""
# The same for several namespaces, in addition to watchedNamespace. All of them must exist.
watchedNamespaces: []

# Access control for clients. If enabled, a client sees only the groups that the RBAC permissions of its
# ServiceAccount allow. To allow access, bind the ServiceAccount to the ClusterRole synod-client in the namespace of
# the group, for example with config/samples/access.yaml. If disabled, every client sees all groups, but can use only
# those without TLS or with spec.security.access: Open.
access:
  enabled: true
  # Has no effect: administration always requires the verb update for partitiongroups/admin.
  adminRequiresUpdate: true

# TLS for connections between clients and the operator. Clients in pods need no configuration: they read the CA
# certificate from a ConfigMap. If disabled, clients send their tokens in plain text, and need
# SYNOD_CONTROLLER=http://…
controller:
  tls:
    enabled: true
  # The Service synod-controller-external, for clients outside the cluster.
  external:
    enabled: false
    # LoadBalancer or NodePort.
    type: LoadBalancer
    annotations: {}
    # IP ranges that the load balancer accepts. Defaults to all.
    sourceRanges: []
    # Additional DNS names in the certificate of the operator.
    dnsNames: []

# The read-only web console, on port 5676 of each operator. Reach it with kubectl port-forward.
console:
  enabled: true
  # Peers that the NetworkPolicy allows to connect to the Service synod-console. The console has no TLS, so name only a proxy that
  # adds it. Without peers, there is no Service, and the console listens only on the loopback address of its pod.
  # Requires access.enabled.
  clients: []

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
# In addition to the constraint of separateNodes. A constraint without labelSelector selects the operator pods.
topologySpreadConstraints: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# Security contexts of the operator and of `helm test`. Set a field to null to remove it.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  seccompProfile:
    type: RuntimeDefault
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Additional environment variables of the operator, as in a pod. `synod operator --help` lists its own.
extraEnv: []

serviceAccount:
  annotations: {}

# NetworkPolicy of the operator. It allows all connections to the controller port, and only the named clients on other ports.
networkPolicy:
  enabled: true

metrics:
  # Peers that the NetworkPolicies allow to read the metrics of the operator and of all replicas, such as your Prometheus.
  # Defaults to the namespace `monitoring`, and all namespaces with the label synod.dev/metrics=true.
  clients: []

# PodMonitor for the metrics of all replicas. Needs the Prometheus operator.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}
  relabelings: []
  metricRelabelings: []

# ServiceMonitor for the metrics of the Synod operator. Needs the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
  relabelings: []
  metricRelabelings: []

# PrometheusRule with the alerts of files/alerts.yaml. Needs the Prometheus operator, and both monitors.
prometheusRule:
  enabled: false
  labels: {}
  # Additional labels of each alert, for example to route it.
  alertLabels: {}
  # Address of your copy of docs/runbooks.md.
  runbookUrl: ""
  # By the name of an alert: enabled, for, expr, labels and annotations. For example: {SynodSlowDisk: {for: 30m}}.
  overrides: {}

# ConfigMap with a Grafana dashboard for replicas and operator. Grafana's sidecar finds it by the label.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"
  annotations: {}

# `helm test` lists the groups in `namespace`. If `group` is set, it also writes an entry to the map "helm-test" in
# that group and reads it. `namespace` defaults to the first watched namespace, or to the namespace of the release.
test:
  namespace: ""
  group: ""

userRoles:
  # Install the ClusterRoles synod-client, synod-data-reader, synod-viewer, synod-editor, synod-admin and synod-login.
  install: true

crds:
  # Install and upgrade the custom resource definitions, and the admission policies of GroupClients and Primitives.
  # They are kept when the chart is uninstalled.
  install: true
