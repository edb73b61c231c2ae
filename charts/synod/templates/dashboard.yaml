{{- if .Values.dashboard.enabled }}
# Dashboard for Grafana. Its sidecar finds this ConfigMap by the label.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "synod.name" . }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
    {{- toYaml .Values.dashboard.labels | nindent 4 }}
  {{- with .Values.dashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  synod.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
