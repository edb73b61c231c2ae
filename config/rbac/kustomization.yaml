apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- service-account.yaml
- cluster-role.yaml
- operator-role.yaml
- controller-ca-role.yaml
- connect-role.yaml
- access-role.yaml
- installations-role.yaml
- user-roles.yaml
