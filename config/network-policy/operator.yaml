# Allows all connections to the operator's controller port, and only monitoring on its port for metrics. Kubernetes always
# allows the probes of the kubelet.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synod-operator
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
      app.kubernetes.io/component: operator
  policyTypes: [Ingress]
  ingress:
  - ports:
    - port: controller
  - ports:
    - port: health
    from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    - namespaceSelector:
        matchLabels:
          synod.dev/metrics: "true"
