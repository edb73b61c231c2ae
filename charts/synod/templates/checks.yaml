{{- /* Rejects what values.schema.json cannot. Creates no object. */}}
{{- $deployment := include (print .Template.BasePath "/deployment.yaml") . | fromYaml }}
{{- $seen := list }}
{{- range (first $deployment.spec.template.spec.containers).env }}
{{- if has .name $seen }}
{{- fail (printf "extraEnv: the variable %s is set twice: remove it, or use the value of the chart that sets it" .name) }}
{{- end }}
{{- $seen = append $seen .name }}
{{- end }}
{{- with .Values.controller.external }}
{{- if and .sourceRanges (eq (toString .type) "NodePort") }}
{{- fail "controller.external.sourceRanges has no effect with the type NodePort: remove it, or use LoadBalancer" }}
{{- end }}
{{- end }}
{{- if and (.Values.controller.external | default dict).enabled (not (and .Values.controller.tls.enabled .Values.access.enabled)) }}
{{- fail "controller.external.enabled requires controller.tls.enabled and access.enabled: set both to true" }}
{{- end }}
{{- if and (dig "console" "enabled" true .Values.AsMap) (dig "console" "clients" (list) .Values.AsMap) (not .Values.access.enabled) }}
{{- fail "console.clients requires access.enabled, because the console would show all open groups without a token: set it to true, or remove the clients" }}
{{- end }}
