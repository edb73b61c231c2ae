{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "synod.operator" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "synod.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - ports:
    - port: controller
  - ports:
    - port: health
    from:
    {{- with dig "metrics" "clients" (list) .Values.AsMap }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    - namespaceSelector:
        matchLabels:
          synod.dev/metrics: "true"
    {{- end }}
  {{- with and (dig "console" "enabled" true .Values.AsMap) (dig "console" "clients" (list) .Values.AsMap) }}
  - ports:
    - port: 5676
    from:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if (.Values.atomix2019 | default dict).enabled }}
  - ports:
    - port: atomix-2019
    from:
    {{- toYaml .Values.atomix2019.clients | nindent 4 }}
  {{- end }}
{{- end }}
