{{/* Each of these takes a dictionary with `root` and `kind`. */}}

{{- define "breakwater.name" -}}
{{ .root.Release.Name }}-{{ .kind }}
{{- end }}

{{- define "breakwater.selector" -}}
app.kubernetes.io/name: breakwater
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .kind }}
{{- end }}

{{- define "breakwater.metadata" -}}
name: {{ include "breakwater.name" . }}
namespace: {{ .root.Release.Namespace | quote }}
labels:
  {{- include "breakwater.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .root.Release.Service }}
{{- end }}

{{/* The first of the kind's ten ports. */}}
{{- define "breakwater.firstPort" -}}
{{- $ports := dict "control" 7400 "kms" 7410 "dynamo" 7420 "blob" 7430 "sql" 7440 "cache" 7450 "dax" 7460 "compute" 7470 "edge" 7480 }}
{{- get $ports .kind | required (printf "hosts.%s: there is no such kind" .kind) }}
{{- end }}

{{- define "breakwater.image" -}}
image: {{ printf "%s:%v" .root.Values.image.repository (.root.Values.image.tag | default .root.Chart.AppVersion) | quote }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
{{- end }}

{{- define "breakwater.securityContext" -}}
{{- if eq .kind "compute" -}}
privileged: true
runAsUser: 0
runAsGroup: 0
{{- else if and (eq .kind "sql") .root.Values.encryptedDatabases -}}
privileged: true
{{- else -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
seccompProfile: {type: RuntimeDefault}
{{- if eq .kind "edge" }}
{{- /* Kubernetes gives added capabilities only to root. */}}
runAsUser: 0
capabilities: {drop: [ALL], add: [NET_BIND_SERVICE{{ if .root.Values.addRoute }}, NET_ADMIN{{ end }}]}
{{- else }}
runAsNonRoot: true
capabilities: {drop: [ALL]}
{{- end }}
{{- end }}
{{- end }}
