# Two operator pods: one is active and manages the groups, both serve clients.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: synod-operator
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: synod
      app.kubernetes.io/component: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: synod
        app.kubernetes.io/component: operator
    spec:
      serviceAccountName: synod-operator
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        # With one worker and a tainted control plane, use ScheduleAnyway.
        whenUnsatisfiable: DoNotSchedule
        matchLabelKeys: [pod-template-hash]
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: synod
            app.kubernetes.io/component: operator
      containers:
      - name: operator
        image: ghcr.io/synod-dev/synod:0.2.0
        imagePullPolicy: IfNotPresent
        args: [operator]
        env:
        - name: SYNOD_OPERATOR_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: SYNOD_OPERATOR_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        # Default image of the replicas.
        - name: SYNOD_IMAGE
          value: ghcr.io/synod-dev/synod:0.2.0
        # `synod operator --help` lists the variables for pull secrets, namespaces and DNS names.
        - name: SYNOD_IMAGE_PULL_POLICY
          value: IfNotPresent
        - name: SYNOD_CONSOLE_LISTEN
          value: 127.0.0.1:5676
        # Only for a rollback: without it, version 0.1.3 lets the verb `get` administer groups.
        - name: SYNOD_ADMIN_REQUIRES_UPDATE
          value: "true"
        - name: SYNOD_LOG_FORMAT
          value: json
        ports:
        - name: controller
          containerPort: 5679
        - name: health
          containerPort: 9090
        readinessProbe:
          httpGet:
            path: /readyz
            port: health
          periodSeconds: 2
        livenessProbe:
          httpGet:
            path: /livez
            port: health
        resources:
          requests:
            cpu: 50m
            memory: 64Mi
          limits:
            memory: 256Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
