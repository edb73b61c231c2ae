# The application of docs/tutorial.md. Replace SYNOD_IMAGE by the image of Synod.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shipping
---
# Allows the pods to find the groups of their namespace, and to read and change their data.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shipping
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: synod-client}
subjects:
- {kind: ServiceAccount, name: shipping}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shipping
spec:
  replicas: 3
  selector:
    matchLabels: {app: shipping}
  template:
    metadata:
      labels: {app: shipping}
    spec:
      serviceAccountName: shipping
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
      # While this pod leads, it moves each order to the queue `jobs`. The value `-` reads the message from standard input.
      - name: dispatcher
        image: SYNOD_IMAGE
        args: [election, run, dispatcher, "--candidate=$(POD)", "--",
          /synod, queue, run, orders, "--",
          /synod, queue, push, jobs, "-"]
        env:
        - name: POD
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: synod-token, mountPath: /var/run/secrets/synod.dev}]
      # Every pod takes jobs, and adds each one to the set `shipped`.
      - name: worker
        image: SYNOD_IMAGE
        args: [queue, run, jobs, "--", /synod, set, add, shipped, "-"]
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: synod-token, mountPath: /var/run/secrets/synod.dev}]
      volumes:
      # With this token, the client authenticates to the operator.
      - name: synod-token
        projected:
          sources:
          - serviceAccountToken: {audience: synod.dev, path: token}
