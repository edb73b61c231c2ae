apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "synod.operator" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "synod.selector" . | nindent 6 }}
