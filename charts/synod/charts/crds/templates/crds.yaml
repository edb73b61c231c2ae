{{- /* Keep the definitions on uninstall: deleting them would delete all groups. The policy must last as long as they do. */}}
{{- range $path, $_ := .Files.Glob "files/*.yaml" }}
{{- range splitList "\n---\n" ($.Files.Get $path) }}
{{- $object := fromYaml . }}
---
{{- $annotations := merge (dict "helm.sh/resource-policy" "keep") (default (dict) $object.metadata.annotations) }}
{{- $_ := set $object.metadata "annotations" $annotations }}
{{ toYaml $object }}
{{- end }}
{{- end }}
