# A gateway for all programs of a namespace that use Atomix v4. Set ATOMIX_RUNTIME_HOST=atomix in their containers.
#
# The gateway uses the only group of its namespace. It needs permission to change the data: see access.yaml. If your programs
# use locks or elections, prefer atomix-sidecar.yaml: locks are lost when this pod is replaced.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: atomix
spec:
  # Use more replicas only if no program uses locks or elections: only the replica that has acquired a lock can release it.
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
      app.kubernetes.io/component: atomix
  template:
    metadata:
      labels:
        app.kubernetes.io/name: synod
        app.kubernetes.io/component: atomix
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      volumes:
      # With this token, the gateway authenticates to the operator.
      - name: synod-token
        projected:
          sources:
          - serviceAccountToken:
              audience: synod.dev
              path: token
      containers:
      - name: gateway
        image: ghcr.io/synod-dev/synod:0.2.0
        args: [atomix, "--listen=[::]:5678", "--health-listen=[::]:9090"]
        volumeMounts:
        - name: synod-token
          mountPath: /var/run/secrets/synod.dev
          readOnly: true
        ports:
        - name: atomix
          containerPort: 5678
        - name: health
          containerPort: 9090
        readinessProbe:
          httpGet:
            path: /readyz
            port: health
          periodSeconds: 2
        resources:
          requests:
            cpu: 50m
            memory: 64Mi
          limits:
            memory: 1Gi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
---
# Do not name this Service atomix-runtime: Kubernetes would then set ATOMIX_RUNTIME_PORT to a URL, which clients reject.
apiVersion: v1
kind: Service
metadata:
  name: atomix
spec:
  selector:
    app.kubernetes.io/name: synod
    app.kubernetes.io/component: atomix
  ports:
  - name: atomix
    port: 5678
    targetPort: atomix
---
# Clients of Atomix do not authenticate. This allows only the pods of the namespace to connect.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: atomix
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: synod
      app.kubernetes.io/component: atomix
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector: {}
    ports:
    - port: atomix
  - ports:
    - port: health
