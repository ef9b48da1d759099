{{- /* The mistakes that values.schema.json cannot see. This file renders nothing. */}}
{{- $name := include "cassiopeia.name" . }}
{{- $factor := int .Values.replicationFactor }}
{{- $backup := .Values.backup }}

{{- /* The longest name, that of the restore's Job, adds 17 characters and may have 63. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,44}[a-z0-9])?$" $name) }}
{{- fail (printf "%q cannot name a Service: set name to a letter and up to 45 more of a-z, 0-9 and hyphens" $name) }}
{{- end }}

{{- if lt (int .Values.replicas) $factor }}
{{- fail (printf "replicas is %d, but each key is stored on %d nodes: set replicas to %d or more, or install with a lower replicationFactor" (int .Values.replicas) $factor $factor) }}
{{- end }}

{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $founded := dig "metadata" "annotations" "cassiopeia/replication-factor" $factor $installed | int }}
{{- if ne $founded $factor }}
{{- fail (printf "the cluster was founded with replicationFactor %d, and its nodes would not start with %d: to change it, restore a backup into a new release" $founded $factor) }}
{{- end }}

{{- /* A new StatefulSet begins with one pod, and deletes those that --cascade=orphan has left. */}}
{{- if and .Release.IsUpgrade (not $installed) (lookup "v1" "Pod" .Release.Namespace (print $name "-1")) }}
{{- fail (printf "the StatefulSet is gone, and a new one would stop all pods but %s-0: create it with kubectl from `helm get manifest`, with your new storage, and the number of pods as spec.replicas. From then on Helm 4 needs --force-conflicts" $name) }}
{{- end }}

{{- /* After a change to fewer cores, the former lanes run until they have given their data away. */}}
{{- $cores := .Values.cores | default 1 | int }}
{{- $lanes := dig "metadata" "annotations" "cassiopeia/cores" 1 $installed | int | max $cores }}
{{- $least := mul $lanes 384 | add 64 }}
{{- if and (gt $lanes 1) (lt (include "cassiopeia.mebibytes" .Values.memory | int) $least) }}
{{- $advice := gt $lanes $cores | ternary "lower cores first, and memory once the data has moved" "raise memory, or lower cores" }}
{{- fail (printf "%d cores need %dMi of memory, not %s: %s" $lanes $least .Values.memory $advice) }}
{{- end }}

{{- range list "advertise" "members" "join" "rejoin" "found" "found-immediately" "data" "rf" "rack" "secret" "secret-file" "tls-names" "files" "cores" }}
{{- if or (hasKey $.Values.settings .) (hasKey $.Values.env (print "CASSIO_" (upper . | replace "-" "_"))) }}
{{- fail (printf "the chart sets the option %s itself: remove it from settings and env, and see values.yaml" .) }}
{{- end }}
{{- end }}

{{- $listen := get (.Values.env | default dict) "CASSIO_LISTEN" | default (get (.Values.settings | default dict) "listen") | toString }}
{{- if and $listen (not (has $listen (list "[::]:9000" "0.0.0.0:9000"))) }}
{{- fail "the probes and Services need the port 9000 on the pod's own address: set listen to [::]:9000, or to 0.0.0.0:9000 for IPv4 alone" }}
{{- end }}

{{- if and .Values.datacenter (or (hasKey .Values.settings "datacenter") (hasKey .Values.env "CASSIO_DATACENTER")) }}
{{- fail "the datacenter is given twice: remove it from settings and env" }}
{{- end }}

{{- if and .Values.join (not .Values.datacenter) }}
{{- fail "join needs datacenter, a name that no other release of the cluster has" }}
{{- end }}

{{- if and .Values.join (not .Values.existingSecret) (not (lookup "v1" "Secret" .Release.Namespace $name)) }}
{{- fail "join needs the secret of the cluster: copy it into a Secret of this namespace, and set existingSecret" }}
{{- end }}

{{- if and .Values.leave (not .Values.join) }}
{{- fail "leave needs join, the address of a datacenter that stays" }}
{{- end }}

{{- if and $backup.to (eq (empty $backup.keySecret) (not $backup.unencrypted)) }}
{{- fail "backup.to needs either backup.keySecret, a Secret whose key `key` has the output of `cassio secret`, or backup.unencrypted=true" }}
{{- end }}

{{- if and (or (hasPrefix "/" $backup.to) (hasPrefix "/" .Values.restore.from)) (not $backup.claim) }}
{{- fail "a directory for backups needs backup.claim, the PersistentVolumeClaim to mount at /backup" }}
{{- end }}

{{- if and .Values.restore.rf .Values.restore.renameDatacenters }}
{{- fail "restore.rf and restore.renameDatacenters exclude each other: remove one" }}
{{- end }}

{{- if and .Values.serviceMonitor.enabled (not .Values.serviceMonitor.secret) }}
{{- fail "serviceMonitor.enabled needs serviceMonitor.secret, a Secret with the keys `token` and `ca.crt`" }}
{{- end }}
