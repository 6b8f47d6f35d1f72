{{- if gt (len .Release.Name) 44 }}{{ fail "the release's name must have at most 44 characters" }}{{ end }}
{{- range $kind, $own := .Values.hosts }}
{{- $context := dict "root" $ "kind" $kind }}
{{- $host := mergeOverwrite (deepCopy $.Values.defaults) $own }}
{{- $port := include "breakwater.firstPort" $context | int }}
{{- $replicas := int $host.replicas }}
{{- if and (has $kind (list "control" "kms")) (ne $replicas 3) }}
{{- fail (printf "hosts.%s.replicas must be 3" $kind) }}
{{- else if and (lt $replicas 3) (or $replicas (has $kind (list "dynamo" "blob" "edge"))) }}
{{- fail (printf "hosts.%s.replicas must be at least 3, one for each zone" $kind) }}
{{- end }}
{{- if $replicas }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "breakwater.metadata" $context | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "breakwater.selector" $context | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "breakwater.metadata" $context | nindent 2 }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ include "breakwater.name" $context }}
  # No host becomes ready without a quorum, so they must start together.
  podManagementPolicy: Parallel
  minReadySeconds: {{ $.Values.minReadySeconds }}
  {{- if eq $kind "compute" }}
  # Instances reboot with their pod, so the operator chooses the moment.
  updateStrategy: {type: OnDelete}
  {{- end }}
  selector:
    matchLabels:
      {{- include "breakwater.selector" $context | nindent 6 }}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $host.storage | quote }}}}
        {{- with $host.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
  template:
    metadata:
      labels:
        {{- include "breakwater.selector" $context | nindent 8 }}
      annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "host") $host.podAnnotations | toJson }}
    spec:
      serviceAccountName: {{ $.Release.Name }}-zone
      automountServiceAccountToken: false
      # A release called breakwater would otherwise get variables that look like settings.
      enableServiceLinks: false
      # The pod's first process then reaps the servers of a node that was killed.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: 45
      {{- if eq $kind "edge" }}
      # Edges listen at an address for each database, cache and load balancer, which no Service can express.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
      nodeSelector: {{ toJson $host.nodeSelector }}
      tolerations: {{ toJson $host.tolerations }}
      priorityClassName: {{ quote $host.priorityClassName }}
      topologySpreadConstraints:
        - topologyKey: {{ quote $.Values.zoneLabel }}
          maxSkew: 1
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              {{- include "breakwater.selector" $context | nindent 14 }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "breakwater.selector" $context | nindent 14 }}
      securityContext:
        runAsUser: 65534
        runAsGroup: 65534
        {{- if ne $kind "compute" }}
        fsGroup: 65534
        # The default policy adds group permissions at every mount, and PostgreSQL refuses such files.
        fsGroupChangePolicy: OnRootMismatch
        {{- end }}
      initContainers:
        - name: zone
          {{- include "breakwater.image" $context | nindent 10 }}
          command: [/usr/local/bin/host-agent, node-label, $(NODE), {{ quote $.Values.zoneLabel }}, /tmp/zone.toml]
          env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          resources: {{ toJson $host.resources }}
          securityContext:
            {{- include "breakwater.securityContext" (dict "root" $ "kind" "zone") | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      containers:
        - name: host
          {{- include "breakwater.image" $context | nindent 10 }}
          command: [/usr/local/bin/host-agent, join, --kind, {{ $kind }}, --config, /tmp/zone.toml]
          env:
            - {name: BREAKWATER_DIR, value: /var/lib/breakwater/host}
            - {name: BREAKWATER_TOKEN_FILE, value: /etc/breakwater/token}
            - {name: BREAKWATER_CONTROL_HOSTS, value: {{ $.Release.Name }}-control}
            - {name: BREAKWATER_SLOT, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: BREAKWATER_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: HOME, value: /var/lib/breakwater}
            {{- range $key, $value := $host.settings }}
            - name: {{ printf "BREAKWATER_%s" (upper $key) | quote }}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
            {{- end }}
            {{- range $host.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: {{ add $port 3 }}}
            - {name: agent-metrics, containerPort: {{ add $port 4 }}}
            - {name: agent, containerPort: {{ add $port 5 }}}
          # There is no liveness probe: the agent restarts its node, and restarts don't bring back a quorum.
          readinessProbe:
            httpGet: {path: /settled, port: agent-metrics}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{ toJson $host.resources }}
          securityContext:
            {{- include "breakwater.securityContext" $context | nindent 12 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/breakwater}
            - {name: token, mountPath: /etc/breakwater, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if eq $kind "sql" }}
            - {name: shared-memory, mountPath: /dev/shm}
            {{- end }}
            {{- range $host.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if eq $kind "sql" }}
        - {name: shared-memory, emptyDir: {medium: Memory}}
        {{- end }}
        # A host that has joined starts without it.
        - name: token
          secret: {secretName: {{ quote $.Values.tokenSecret }}, optional: true, items: [{key: {{ $kind }}, path: token}]}
        - name: api-access
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- range $host.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
{{- end }}
