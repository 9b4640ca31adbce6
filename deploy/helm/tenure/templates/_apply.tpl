{{/* The configuration files, which self-initialization and the Job apply. */}}

{{/* The name of the Job and its service account, and of its auth mount, role and policy in Tenure. */}}
{{- define "tenure.apply.name" -}}
{{ include "tenure.fullname" . }}-apply
{{- end }}

{{- define "tenure.apply.job" -}}
{{- $server := .Values.server }}{{ $own := toString $server.apply.job.enabled -}}
{{- if or (eq $own "true") (and (eq $own "-") (or $server.selfInit.enabled $server.apply.files)) }}{{ include "tenure.server.enabled" . }}{{ end -}}
{{- end }}

{{/*
The file that lets the Job log in. It has an auth mount of its own, so that no change to the user's
files can lock the Job out.
*/}}
{{- define "tenure.apply.access" -}}
{{- $name := include "tenure.apply.name" . -}}
auth "{{ $name }}" {
  type        = "kubernetes"
  description = "Login for the Job that applies the Helm chart's configuration"
}

resource "auth/{{ $name }}/config" {
  kubernetes_host = "https://kubernetes.default.svc"
}

resource "auth/{{ $name }}/role/{{ $name }}" {
  bound_service_account_names      = ["{{ $name }}"]
  bound_service_account_namespaces = ["{{ .Release.Namespace }}"]
  audience                         = "{{ $name }}"
  token_policies                   = ["{{ $name }}"]
  # The default policy's rules are more specific, so they would restrict the rule below.
  token_no_default_policy          = true
  token_ttl                        = "1h"
  token_max_ttl                    = "1h"
}

# A narrower policy would add no protection, because the Job writes policies and roles.
policy "{{ $name }}" {
  policy = <<-EOT
    path "*" {
      capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"]
    }
  EOT
}
{{- end }}

{{- define "tenure.apply.volumeMounts" -}}
- name: apply
  mountPath: /etc/tenure/apply
  readOnly: true
{{- range $index, $secret := .Values.server.apply.secrets }}
- name: apply-secret-{{ $index }}
  mountPath: /etc/tenure/secrets/{{ $secret }}
  readOnly: true
{{- end }}
{{- end }}

{{- define "tenure.apply.volumes" -}}
- name: apply
  configMap:
    name: {{ include "tenure.apply.name" . }}
{{- range $index, $secret := .Values.server.apply.secrets }}
- name: apply-secret-{{ $index }}
  secret:
    secretName: {{ quote $secret }}
    # A missing Secret must not keep a pod from starting. Applying reports the file that it needs.
    optional: true
    defaultMode: 288
{{- end }}
{{- end }}
