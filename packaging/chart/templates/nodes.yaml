{{- $name := include "cassiopeia.name" . }}
{{- $labels := include "cassiopeia.labels" (list . "node") }}
{{- $service := include "cassiopeia.serviceHost" . }}
{{- $tlsNames := list $name (print $name "." .Release.Namespace) $service (print $service "." .Values.clusterDomain) }}
{{- /* All addresses of both families. The kubelet probes the pod's first one, which may be IPv6. */}}
{{- $variables := dict "CASSIO_LISTEN" "[::]:9000" }}
{{- if not (hasKey .Values.settings "tls-cert") }}
{{- $_ := set $variables "CASSIO_TLS_NAMES" (concat $tlsNames .Values.tlsNames | join ",") }}
{{- end }}
{{- range $option, $value := .Values.settings }}
{{- $_ := set $variables (print "CASSIO_" (upper $option | replace "-" "_")) $value }}
{{- end }}
{{- with .Values.datacenter }}
{{- $_ := set $variables "CASSIO_DATACENTER" . }}
{{- end }}
{{- /* An upgrade with --reuse-values from an earlier chart has no such value. */}}
{{- $cores := .Values.cores | default 1 | int }}
{{- if gt $cores 1 }}
{{- $_ := set $variables "CASSIO_CORES" $cores }}
{{- end }}
{{- with .Values.files.to }}
{{- $_ := set $variables "CASSIO_FILES" . }}
{{- end }}
{{- with .Values.traces.endpoint }}
{{- $_ := set $variables "OTEL_EXPORTER_OTLP_ENDPOINT" . }}
{{- end }}
{{- /* Below 1 GiB there is no space for the freed buffers that glibc would keep. */}}
{{- if lt (include "cassiopeia.mebibytes" .Values.memory | int) 1024 }}
{{- $tunables := get (.Values.env | default dict) "GLIBC_TUNABLES" | toString }}
{{- if not (contains "glibc.malloc.mmap_threshold=" $tunables) }}
{{- $_ := set $variables "MALLOC_MMAP_THRESHOLD_" "131072" }}
{{- end }}
{{- if not (contains "glibc.malloc.arena_max=" $tunables) }}
{{- $_ := set $variables "MALLOC_ARENA_MAX" "1" }}
{{- end }}
{{- end }}
{{- /* Otherwise the volume for /tmp would keep the cluster autoscaler from moving the pod. */}}
{{- $annotations := dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "scratch" }}
{{- range $annotation, $value := .Values.podAnnotations }}
{{- $_ := set $annotations $annotation $value }}
{{- end }}
{{- range $variable, $value := .Values.env }}
{{- $_ := set $variables $variable $value }}
{{- end -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "cassiopeia.metadata" (list . "node" "-nodes") | nindent 2 }}
  annotations: {{ include "cassiopeia.texts" .Values.files.serviceAccountAnnotations }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "cassiopeia.metadata" (list . "node" "") | nindent 2 }}
  annotations:
    cassiopeia/replication-factor: {{ int .Values.replicationFactor | quote }}
    cassiopeia/cores: {{ quote $cores }}
spec:
  # There is no `replicas`. The scaler sets it, after it has drained the pods that are to stop.
  serviceName: "{{ $name }}-nodes"
  # The first pod is not ready before all founders run.
  podManagementPolicy: Parallel
  # Clients connect to a restarted node before an upgrade stops the next one.
  minReadySeconds: 5
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
      annotations: {{ include "cassiopeia.texts" $annotations }}
    spec:
      {{- include "cassiopeia.pod" . | nindent 6 }}
      serviceAccountName: "{{ $name }}-nodes"
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- $labels | nindent 20 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- $labels | nindent 14 }}
      containers:
        - name: cassio
          {{- include "cassiopeia.container" . | nindent 10 }}
          args: [node]
          ports:
            - { name: cassio, containerPort: 9000 }
            {{- if gt $cores 1 }}
            {{- range until $cores }}
            - { name: lane-{{ . }}, containerPort: {{ add 9001 . }} }
            {{- end }}
            {{- end }}
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: CASSIO_DATA, value: /data }
            - { name: CASSIO_ADVERTISE, value: "$(POD).{{ include "cassiopeia.nodesHost" . }}:9000" }
            {{- if not .Values.join }}
            # A pod with an empty volume joins the cluster if there is one. The founders found one
            # only if they have found none for 10 s.
            - { name: CASSIO_MEMBERS, value: {{ include "cassiopeia.founders" . | quote }} }
            {{- end }}
            - { name: CASSIO_JOIN, value: {{ prepend .Values.join (print (include "cassiopeia.nodesHost" .) ":9000") | join "," | quote }} }
            # The volume of a drained pod is kept, and may be used again.
            - { name: CASSIO_REJOIN, value: "true" }
            - { name: CASSIO_RF, value: {{ int .Values.replicationFactor | quote }} }
            {{- with .Values.rackLabel }}
            - name: CASSIO_RACK
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['{{ . }}']" } }
            {{- end }}
            {{- include "cassiopeia.secretVariable" . | nindent 12 }}
            {{- include "cassiopeia.variables" $variables | trim | nindent 12 }}
          {{- with .Values.files.awsSecret }}
          envFrom: [{ secretRef: { name: {{ quote . }} } }]
          {{- end }}
          resources:
            requests:
              cpu: {{ include "cassiopeia.text" (eq (toString .Values.cpu) "" | ternary $cores .Values.cpu) }}
              memory: {{ quote .Values.memory }}
            limits: { memory: {{ quote .Values.memory }} }
          # The port opens once the commit log has been replayed, which may take ten minutes.
          startupProbe:
            httpGet: { path: /live, port: cassio }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /live, port: cassio }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /ready, port: cassio }
            periodSeconds: 2
            timeoutSeconds: 5
          # The pod leaves the Service before its port closes.
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          volumeMounts:
            - { name: data, mountPath: /data }
            # For commands that run in the pod, such as a restore or an export.
            - { name: scratch, mountPath: /tmp }
            {{- include "cassiopeia.secretMount" . | nindent 12 }}
            {{- if .Values.caConfigMap }}
            - { name: ca, mountPath: /ca, readOnly: true }
            {{- end }}
      volumes:
        {{- include "cassiopeia.secretVolume" . | nindent 8 }}
        - { name: scratch, emptyDir: {} }
        {{- with .Values.caConfigMap }}
        - { name: ca, configMap: { name: {{ quote . }} } }
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ quote .Values.storage }} } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "cassiopeia.metadata" (list . "node" "") | nindent 2 }}
spec:
  # Any two nodes may be most replicas of some keys.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
