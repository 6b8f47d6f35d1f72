apiVersion: v1
kind: Service
metadata:
  {{- include "breakwater.metadata" (dict "root" $ "kind" "operator") | nindent 2 }}
  annotations: {{ toJson .Values.operatorService.annotations }}
spec:
  type: {{ .Values.operatorService.type }}
  # Operators call hosts that wait for `region init`, or for a quorum.
  publishNotReadyAddresses: true
  selector:
    {{- include "breakwater.selector" (dict "root" $ "kind" "control") | nindent 4 }}
  ports: [{name: agent, port: 7405}]
{{- range $kind, $host := .Values.hosts }}
{{- if int $host.replicas }}
{{- $context := dict "root" $ "kind" $kind }}
{{- $port := include "breakwater.firstPort" $context | int }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "breakwater.metadata" $context | nindent 2 }}
spec:
  clusterIP: None
  # Hosts need each other to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "breakwater.selector" $context | nindent 4 }}
  ports:
    - {name: metrics, port: {{ add $port 3 }}}
    - {name: agent-metrics, port: {{ add $port 4 }}}
{{- if $.Values.serviceMonitors.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "breakwater.metadata" $context | nindent 2 }}
    {{- with $.Values.serviceMonitors.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "breakwater.selector" $context | nindent 6 }}
  endpoints:
    {{- range $name, $job := dict "metrics" "nodes" "agent-metrics" "agents" }}
    - port: {{ $name }}
      interval: {{ $.Values.serviceMonitors.interval }}
      # The dashboards select by these labels.
      relabelings:
        - {targetLabel: job, replacement: {{ $job }}}
        - {targetLabel: host, sourceLabels: [__meta_kubernetes_pod_name], regex: '.*-([0-9]+)', replacement: '{{ $kind }}-node-$1'}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
