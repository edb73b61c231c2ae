apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "synod.operator" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
  {{- with (.Values.serviceAccount | default dict).annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- /* One Role for each managed namespace, or one ClusterRole. */}}
{{- range $watched := include "synod.watched" . | splitList "," }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "Role" "ClusterRole" (ne $watched "") }}
metadata:
  name: {{ include "synod.operator" $ }}-groups
  {{- with $watched }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "synod.labels" $ | nindent 4 }}
{{- /* The rules are shared with config/rbac. */}}
rules:
{{- ($.Files.Get "files/cluster-role.yaml" | fromYaml).rules | toYaml | nindent 0 }}
{{- if $.Values.openshift }}
# There, only a user who can delete an object can change its owner, as the operator does for a restored group.
- {apiGroups: [""], resources: [configmaps, secrets, serviceaccounts, services], verbs: [delete]}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [delete]}
{{- end }}
{{- if ($.Values.atomix2019 | default dict).enabled }}
- apiGroups: [synod.dev]
  resources: [partitiongroups]
  verbs: [create, delete]
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "RoleBinding" "ClusterRoleBinding" (ne $watched "") }}
metadata:
  name: {{ include "synod.operator" $ }}-groups
  {{- with $watched }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "synod.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ ternary "Role" "ClusterRole" (ne $watched "") }}
  name: {{ include "synod.operator" $ }}-groups
subjects:
- kind: ServiceAccount
  name: {{ include "synod.operator" $ }}
  namespace: {{ $.Release.Namespace | quote }}
{{- end }}
{{- $roles := list "installations" }}
{{- if .Values.access.enabled }}
{{- $roles = append $roles "access" }}
{{- end }}
{{- range $role := $roles }}
{{- $documents := splitList "\n---\n" ($.Files.Get (printf "files/%s-role.yaml" $role)) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "synod.operator" $ }}-{{ $role }}-{{ $.Release.Namespace }}
  labels:
    {{- include "synod.labels" $ | nindent 4 }}
rules:
{{- (first $documents | fromYaml).rules | toYaml | nindent 0 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "synod.operator" $ }}-{{ $role }}-{{ $.Release.Namespace }}
  labels:
    {{- include "synod.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "synod.operator" $ }}-{{ $role }}-{{ $.Release.Namespace }}
subjects:
- kind: ServiceAccount
  name: {{ include "synod.operator" $ }}
  namespace: {{ $.Release.Namespace | quote }}
{{- end }}
{{- if dig "userRoles" "install" true .Values.AsMap }}
{{- range splitList "\n---\n" (.Files.Get "files/user-roles.yaml") }}
{{- $role := fromYaml . }}
{{- $labels := merge (include "synod.labels" $ | fromYaml) $role.metadata.labels }}
{{- $_ := set $role.metadata "labels" $labels }}
---
{{ toYaml $role }}
{{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "synod.operator" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
rules:
{{- (.Files.Get "files/operator-role.yaml" | fromYaml).rules | toYaml | nindent 0 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "synod.operator" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "synod.operator" $ }}
subjects:
- kind: ServiceAccount
  name: {{ include "synod.operator" $ }}
  namespace: {{ .Release.Namespace | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synod-connect
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "synod.labels" . | nindent 4 }}
rules:
{{- (.Files.Get "files/connect-role.yaml" | fromYaml).rules | toYaml | nindent 0 }}
{{- if .Values.controller.tls.enabled }}
{{- range splitList "\n---\n" (.Files.Get "files/controller-ca-role.yaml") }}
{{- $object := fromYaml . }}
{{- $_ := set $object.metadata "namespace" $.Release.Namespace }}
{{- $_ := set $object.metadata "labels" (include "synod.labels" $ | fromYaml) }}
---
{{ toYaml $object }}
{{- end }}
{{- end }}
