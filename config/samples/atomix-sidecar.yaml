# A program that uses Atomix v4, with a gateway in its pod. The program needs no settings: its client connects to this address
# by default.
#
# The gateway uses the only group of its namespace. The ServiceAccount of the pod needs permission to change the data: see
# access.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 2
  selector:
    matchLabels:
      app: shop
  template:
    metadata:
      labels:
        app: shop
    spec:
      volumes:
      # With this token, the gateway authenticates to the operator.
      - name: synod-token
        projected:
          sources:
          - serviceAccountToken:
              audience: synod.dev
              path: token
      initContainers:
      # With this restart policy, the gateway starts before the program, and stops after it. So the program keeps its locks
      # until it has ended.
      - name: atomix
        image: ghcr.io/synod-dev/synod:0.2.0
        restartPolicy: Always
        args: [atomix, "--health-listen=[::]:9091"]
        volumeMounts:
        - name: synod-token
          mountPath: /var/run/secrets/synod.dev
          readOnly: true
        # The program starts when the gateway has found the group.
        startupProbe:
          httpGet:
            path: /readyz
            port: 9091
          periodSeconds: 1
          failureThreshold: 600
        resources:
          requests:
            cpu: 20m
            memory: 32Mi
          limits:
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          runAsNonRoot: true
          runAsUser: 65532
          seccompProfile:
            type: RuntimeDefault
          capabilities:
            drop: [ALL]
      containers:
      - name: shop
        image: shop:1.0
