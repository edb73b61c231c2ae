{{- $external := .Values.controller.external | default dict }}
{{- if $external.enabled }}
# For clients outside the cluster. It has no port for metrics, which have no access control.
apiVersion: v1
kind: Service
metadata:
  name: synod-controller-external
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
  {{- with $external.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $external.type | default "LoadBalancer" }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "synod.selector" . | nindent 4 }}
  ports:
  - name: controller
    port: 5679
    targetPort: controller
{{- end }}
