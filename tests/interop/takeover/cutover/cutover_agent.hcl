# The Vault Agent of the cutover tests. VAULT_ADDR names HAProxy.
vault {
  ca_cert = "ca.pem"
}

auto_auth {
  method "approle" {
    config = { role_id_file_path = "role-id", secret_id_file_path = "secret-id" }
  }

  sink "file" {
    config = { path = "token" }
  }
}

template_config {
  static_secret_render_interval = "1s"
}

# One lease for the whole test.
template {
  destination = "login"
  contents    = <<-EOT
    {{ with secret "database/creds/agent" }}{{ .LeaseID }} {{ .Data.username }} {{ .Data.password }}{{ end }}
  EOT
}

# New credentials whenever the secret changes.
template {
  destination = "stage"
  contents    = <<-EOT
    {{- with secret "kv/shop" }}{{ $stage := .Data.data.stage }}
    {{- with secret (printf "database/creds/%s" $stage) }}{{ $stage }} {{ .Data.username }} {{ .Data.password }}{{ end }}
    {{- end }}
  EOT
}
