{{- /* With --reuse-values, the values that a release did not have are missing. So each new value needs a default here. */}}

{{- define "synod.name" -}}
{{ .Values.nameOverride | default "synod" }}
{{- end }}

{{- define "synod.operator" -}}
{{ .Values.fullnameOverride | default (printf "%s-operator" (include "synod.name" .)) }}
{{- end }}

{{- define "synod.labelValue" -}}
{{ . | replace "+" "_" | trunc 63 | trimAll "-_." | quote }}
{{- end }}

{{- define "synod.labels" -}}
{{- with .Values.commonLabels }}
{{- range $key, $_ := . }}
{{- if or (hasPrefix "app.kubernetes.io/" $key) (eq $key "helm.sh/chart") }}
{{- fail (printf "commonLabels.%s: the chart sets the labels app.kubernetes.io/* and helm.sh/chart: use another key" $key) }}
{{- end }}
{{- end }}
{{- toYaml . }}
{{ end -}}
app.kubernetes.io/name: synod
app.kubernetes.io/part-of: synod
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/version: {{ include "synod.labelValue" .Chart.AppVersion }}
helm.sh/chart: {{ include "synod.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- end }}

{{- define "synod.selector" -}}
app.kubernetes.io/name: synod
app.kubernetes.io/component: operator
{{- end }}

{{- define "synod.image" -}}
{{- $tag := .Values.image.tag }}
{{- /* Helm reads the numbers of a file as floats, and prints large ones with an exponent. */}}
{{- if or (kindIs "float64" $tag) (kindIs "int64" $tag) }}
{{- $tag = int64 $tag | toString }}
{{- end }}
{{- if not .Values.image.digest }}
{{- $tag = $tag | default .Chart.AppVersion }}
{{- end }}
{{- .Values.image.repository }}{{ with $tag }}:{{ replace "+" "_" . }}{{ end }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{- /* The managed namespaces, separated by commas. Empty for all. */}}
{{- define "synod.watched" -}}
{{ append (.Values.watchedNamespaces | default list) .Values.watchedNamespace | compact | uniq | sortAlpha | join "," }}
{{- end }}

{{- /* A security context without its null fields, and without IDs on OpenShift. Takes the root, the value and the default. */}}
{{- define "synod.securityContext" -}}
{{- $ids := ternary (list "runAsUser" "runAsGroup" "fsGroup") list (eq (toString (first .).Values.openshift) "true") }}
{{- $context := dict }}
{{- range $key, $value := index . 1 | default (last .) }}
{{- if not (or (kindIs "invalid" $value) (has $key $ids)) }}
{{- $_ := set $context $key $value }}
{{- end }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{- define "synod.podSecurityContext" -}}
{{- $default := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- include "synod.securityContext" (list . .Values.podSecurityContext $default) }}
{{- end }}

{{- define "synod.containerSecurityContext" -}}
{{- $default := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- include "synod.securityContext" (list . .Values.containerSecurityContext $default) }}
{{- end }}

{{- define "synod.controller" -}}
{{ ternary "https" "http" .Values.controller.tls.enabled }}://synod-controller.{{ .Release.Namespace }}:5679
{{- end }}

{{- define "synod.testContainer" -}}
{{- $ := first . -}}
image: {{ include "synod.image" $ }}
imagePullPolicy: {{ $.Values.image.pullPolicy }}
env:
- name: SYNOD_CONTROLLER
  value: {{ include "synod.controller" $ }}
- name: SYNOD_NAMESPACE
  value: {{ last . | quote }}
{{- with $.Values.test.group }}
- name: SYNOD_GROUP
  value: {{ . | quote }}
{{- end }}
volumeMounts:
- name: token
  mountPath: /var/run/secrets/synod.dev
  readOnly: true
securityContext:
  {{- include "synod.containerSecurityContext" $ | nindent 2 }}
{{- end }}
