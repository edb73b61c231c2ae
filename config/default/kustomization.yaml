# Installs the custom resource definitions and the operator: kubectl apply --server-side -k config/default
# First set `image` and `SYNOD_IMAGE` in ../manager/deployment.yaml to your image.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: synod-system
labels:
- pairs:
    app.kubernetes.io/name: synod
    app.kubernetes.io/part-of: synod
resources:
- namespace.yaml
- ../../crds
- ../rbac
- ../manager
- ../network-policy
