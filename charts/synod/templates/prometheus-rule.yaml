{{- $values := .Values.prometheusRule | default dict }}
{{- if $values.enabled }}
{{- $overrides := $values.overrides | default dict }}
{{- $groups := list }}
{{- $names := list }}
{{- range $group := (.Files.Get "files/alerts.yaml" | fromYaml).groups }}
{{- $rules := list }}
{{- range $rule := $group.rules }}
{{- $override := get $overrides ($rule.alert | default "") | default dict }}
{{- if $rule.alert }}
{{- $names = append $names $rule.alert }}
{{- with $values.runbookUrl }}
{{- $_ := set $rule.annotations "runbook_url" (printf "%s#%s" . (lower $rule.alert)) }}
{{- end }}
{{- $rule = mergeOverwrite $rule (dict "labels" (deepCopy ($values.alertLabels | default dict))) (omit $override "enabled") }}
{{- end }}
{{- if dig "enabled" true $override }}
{{- $rules = append $rules $rule }}
{{- end }}
{{- end }}
{{- if $rules }}
{{- $groups = append $groups (set $group "rules" $rules) }}
{{- end }}
{{- end }}
{{- range keys $overrides }}
{{- if not (has . $names) }}
{{- fail (printf "prometheusRule.overrides.%s: no such alert: use one of %s" . (join ", " $names)) }}
{{- end }}
{{- end }}
# Alerts for all groups. Needs the Prometheus operator.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "synod.name" . }}-alerts
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- merge (deepCopy ($values.labels | default dict)) (include "synod.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  groups:
  {{- toYaml $groups | nindent 2 }}
{{- end }}
