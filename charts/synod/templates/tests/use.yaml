{{- /* `helm test` lists the groups. If test.group is set, it also writes an entry to a map in that group and reads it. */}}
{{- $namespace := .Values.test.namespace | default (include "synod.watched" . | splitList "," | first) | default .Release.Namespace }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: synod-test
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: synod-test
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: synod-client
subjects:
- kind: ServiceAccount
  name: synod-test
  namespace: {{ $namespace | quote }}
---
apiVersion: v1
kind: Pod
metadata:
  name: synod-test
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  serviceAccountName: synod-test
  securityContext:
    {{- include "synod.podSecurityContext" . | nindent 4 }}
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ . | quote }}
    {{- end }}
  {{- end }}
  volumes:
  - name: token
    projected:
      sources:
      - serviceAccountToken:
          audience: synod.dev
          path: token
  {{- if .Values.test.group }}
  initContainers:
  - name: write
    args: [map, put, helm-test, answer, {{ .Release.Revision | quote }}]
    {{- include "synod.testContainer" (list . $namespace) | nindent 4 }}
  {{- end }}
  containers:
  - name: read
    {{- if .Values.test.group }}
    args: [map, get, helm-test, answer]
    {{- else }}
    args: [group, list]
    {{- end }}
    {{- include "synod.testContainer" (list . $namespace) | nindent 4 }}
