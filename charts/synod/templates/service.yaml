apiVersion: v1
kind: Service
metadata:
  name: synod-controller
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
spec:
  ipFamilyPolicy: PreferDualStack
  selector:
    {{- include "synod.selector" . | nindent 4 }}
  ports:
  - name: controller
    port: 5679
    targetPort: controller
  - name: metrics
    port: 9090
    targetPort: health
{{- if (.Values.atomix2019 | default dict).enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: atomix-controller
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
spec:
  ipFamilyPolicy: PreferDualStack
  selector:
    {{- include "synod.selector" . | nindent 4 }}
  ports:
  - name: atomix-2019
    port: 5679
    targetPort: atomix-2019
{{- end }}
