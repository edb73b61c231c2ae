apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "synod.operator" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "synod.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- with omit (merge (dict) (.Values.podLabels | default dict) (.Values.commonLabels | default dict)) "app.kubernetes.io/name" "app.kubernetes.io/component" }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- include "synod.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "synod.operator" $ }}
      terminationGracePeriodSeconds: 15
      securityContext:
        {{- include "synod.podSecurityContext" . | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        {{- /* With --reuse-values, the value can be missing. */}}
        whenUnsatisfiable: {{ eq (toString .Values.separateNodes) "false" | ternary "ScheduleAnyway" "DoNotSchedule" }}
        matchLabelKeys: [pod-template-hash]
        labelSelector:
          matchLabels:
            {{- include "synod.selector" . | nindent 12 }}
      {{- range .Values.topologySpreadConstraints }}
      {{- $selector := dict "labelSelector" (dict "matchLabels" (include "synod.selector" $ | fromYaml)) }}
      - {{ hasKey . "labelSelector" | ternary . (merge $selector .) | toJson }}
      {{- end }}
      containers:
      - name: operator
        image: {{ include "synod.image" . }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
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
        - name: SYNOD_IMAGE
          value: {{ include "synod.image" . }}
        - name: SYNOD_IMAGE_PULL_POLICY
          value: {{ .Values.image.pullPolicy | default "IfNotPresent" }}
        {{- with .Values.image.pullSecrets }}
        - name: SYNOD_IMAGE_PULL_SECRETS
          value: {{ join "," . | quote }}
        {{- end }}
        {{- if .Values.openshift }}
        - name: SYNOD_OPENSHIFT
          value: "true"
        {{- end }}
        {{- if ne (.Values.clusterDomain | default "cluster.local") "cluster.local" }}
        - name: SYNOD_CLUSTER_DOMAIN
          value: {{ .Values.clusterDomain | quote }}
        {{- end }}
        {{- with (.Values.controller.external | default dict).dnsNames }}
        - name: SYNOD_CONTROLLER_DNS_NAMES
          value: {{ join "," . | quote }}
        {{- end }}
        {{- with include "synod.watched" . }}
        - name: SYNOD_WATCHED_NAMESPACE
          value: {{ . | quote }}
        {{- end }}
        {{- if not .Values.controller.tls.enabled }}
        - name: SYNOD_CONTROLLER_TLS
          value: none
        {{- end }}
        {{- if not .Values.access.enabled }}
        - name: SYNOD_ACCESS
          value: none
        {{- end }}
        {{- with dig "metrics" "clients" (list) .Values.AsMap }}
        - name: SYNOD_METRICS_CLIENTS
          value: {{ toJson . | quote }}
        {{- end }}
        {{- if (.Values.atomix2019 | default dict).enabled }}
        - name: SYNOD_ATOMIX_2019_CONTROLLER_LISTEN
          value: "[::]:5677"
        {{- end }}
        {{- if dig "console" "enabled" true .Values.AsMap }}
        - name: SYNOD_CONSOLE_LISTEN
          value: {{ empty (dig "console" "clients" (list) .Values.AsMap) | ternary "127.0.0.1:5676" "[::]:5676" | quote }}
        {{- end }}
        - name: SYNOD_LOG
          value: {{ .Values.log | quote }}
        # Only for a rollback: without it, version 0.1.3 lets the verb `get` administer groups.
        - name: SYNOD_ADMIN_REQUIRES_UPDATE
          value: "true"
        - name: SYNOD_LOG_FORMAT
          value: json
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - name: controller
          containerPort: 5679
        {{- if (.Values.atomix2019 | default dict).enabled }}
        - name: atomix-2019
          containerPort: 5677
        {{- end }}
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
          {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          {{- include "synod.containerSecurityContext" . | nindent 10 }}
