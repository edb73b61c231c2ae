{{- $clients := dig "console" "clients" (list) .Values.AsMap }}
{{- if and $clients (dig "console" "enabled" true .Values.AsMap) }}
apiVersion: v1
kind: Service
metadata:
  name: synod-console
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  ipFamilyPolicy: PreferDualStack
  selector:
    {{- include "synod.selector" . | nindent 4 }}
  ports:
  - name: http
    port: 5676
    targetPort: 5676
{{- end }}
