{{- define "vault.fullname" }}{{ .Release.Name }}{{ if not (contains "vault" .Release.Name) }}-vault{{ end }}{{ end }}
{{- $name := include "vault.fullname" . }}
{{- $server := .Values.server }}
{{- $scheme := ternary "http" "https" .Values.global.tlsDisable }}
{{- $raft := default dict $server.ha.raft }}
apiVersion: v1
kind: ConfigMap
metadata: {name: config}
data:
  extraconfig-from-values.hcl: {{ printf "%s\ndisable_mlock = true\n" (tpl (default $server.ha.config $raft.config) .) | toJson }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}}
spec:
  serviceName: {{ $name }}-internal
  updateStrategy: {type: OnDelete}
  template:
    spec:
      volumes:
        - {name: config, configMap: {name: config}}
        {{- range $server.volumes }}
        - {{ toJson . }}
        {{- end }}
        {{- range $server.extraVolumes }}
        - {name: {{ .name }}, {{ .type }}: { {{ eq .type "secret" | ternary "secretName" "name" }}: {{ .name }}}}
        {{- end }}
      containers:
        - command: [/bin/sh, -ec]
          args:
            - |
              sed "s/HOSTNAME/$HOSTNAME/g" /vault/config/extraconfig-from-values.hcl > /tmp/storageconfig.hcl
              /usr/local/bin/docker-entrypoint.sh vault server -config=/tmp/storageconfig.hcl {{ $server.extraArgs }}
          env:
            - {name: HOSTNAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: VAULT_K8S_POD_NAME, value: $(HOSTNAME)}
            - {name: VAULT_K8S_NAMESPACE, value: {{ .Release.Namespace }}}
            - {name: VAULT_ADDR, value: "{{ $scheme }}://127.0.0.1:8200"}
            - {name: VAULT_API_ADDR, value: {{ $server.ha.apiAddr }}}
            - {name: VAULT_CLUSTER_ADDR, value: "https://$(HOSTNAME).{{ $name }}-internal:8201"}
            {{- if $raft.setNodeId }}
            - {name: VAULT_RAFT_NODE_ID, value: $(HOSTNAME)}
            {{- end }}
            {{- range $variable, $value := $server.extraEnvironmentVars }}
            - {name: {{ $variable }}, value: {{ quote $value }}}
            {{- end }}
            {{- range $server.extraSecretEnvironmentVars }}
            - {name: {{ .envName }}, valueFrom: {secretKeyRef: {name: {{ .secretName }}, key: {{ .secretKey }}}}}
            {{- end }}
          volumeMounts:
            - {name: config, mountPath: /vault/config}
            {{- if $raft.enabled }}
            - {name: data, mountPath: /vault/data}
            {{- end }}
            {{- if ($server.auditStorage).enabled }}
            - {name: audit, mountPath: /vault/audit}
            {{- end }}
            {{- range $server.extraVolumes }}
            - {name: {{ .name }}, mountPath: /vault/userconfig/{{ .name }}}
            {{- end }}
            {{- range $server.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
          {{- range $kind, $probe := pick $server "readinessProbe" "livenessProbe" }}
          {{- if $probe.enabled }}
          {{ $kind }}: {httpGet: {path: {{ quote $probe.path }}}}
          {{- end }}
          {{- end }}
