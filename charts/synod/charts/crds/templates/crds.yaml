{{- /* Keep the definitions on uninstall: deleting them would delete all groups. The policies must last as long as they do. */}}
{{- range $path, $_ := .Files.Glob "files/*.yaml" }}
{{- range splitList "\n---\n" ($.Files.Get $path) }}
{{- $object := fromYaml . }}
{{- /* `kubectl apply -k crds` before an upgrade creates the objects that the previous release lacks, and Helm would refuse to adopt them. */}}
{{- $existing := and (or (contains "groupclients" $path) (hasSuffix "-policy.yaml" $path)) (lookup $object.apiVersion $object.kind "" $object.metadata.name) }}
{{- if or (not $existing) (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing) }}
---
{{- $annotations := merge (dict "helm.sh/resource-policy" "keep") (default (dict) $object.metadata.annotations) }}
{{- $_ := set $object.metadata "annotations" $annotations }}
{{ toYaml $object }}
{{- end }}
{{- end }}
{{- end }}
