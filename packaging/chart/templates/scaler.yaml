{{- $name := include "cassiopeia.name" . }}
{{- $metadata := include "cassiopeia.metadata" (list . "scaler" "-scaler") }}
{{- $labels := include "cassiopeia.labels" (list . "scaler") -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ quote $name }}]
    verbs: [get, patch]
  # It reports its steps, and what blocks it, as events of the StatefulSet.
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: "{{ $name }}-scaler" }
subjects:
  - { kind: ServiceAccount, name: "{{ $name }}-scaler", namespace: {{ quote .Release.Namespace }} }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
spec:
  replicas: 1
  # Two scalers with different numbers would undo each other's steps.
  strategy: { type: Recreate }
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
    spec:
      {{- include "cassiopeia.pod" . | nindent 6 }}
      serviceAccountName: "{{ $name }}-scaler"
      containers:
        - name: scaler
          {{- include "cassiopeia.container" . | nindent 10 }}
          args:
            - scaler
            - --replicas
            - {{ int .Values.replicas | quote }}
            - --statefulset
            - {{ quote $name }}
            {{- with .Values.datacenter }}
            - --place={{ . }}
            {{- end }}
            {{- if .Values.join }}
            - --rf={{ int .Values.replicationFactor }}
            {{- end }}
            {{- if .Values.leave }}
            - --leave
            {{- end }}
          env:
            # The Service would not do: the scaler is needed most when no node is ready.
            - { name: CASSIO_CONTACT, value: {{ prepend .Values.join (include "cassiopeia.founders" .) | join "," | quote }} }
            # The scaler of an earlier image ignores a variable, but would refuse a flag.
            - { name: CASSIO_SCALER_DOMAIN, value: {{ include "cassiopeia.nodesHost" . | quote }} }
            - { name: CASSIO_SCALER_CORES, value: {{ .Values.cores | default 1 | int | quote }} }
            {{- include "cassiopeia.secretVariable" . | nindent 12 }}
          resources:
            requests: { cpu: 10m, memory: 128Mi }
            limits: { memory: 256Mi }
          volumeMounts:
            {{- include "cassiopeia.secretMount" . | nindent 12 }}
      volumes:
        {{- include "cassiopeia.secretVolume" . | nindent 8 }}
