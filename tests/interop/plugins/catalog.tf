variable "sha256" {
  type = string
}

resource "vault_plugin" "managed" {
  for_each = toset(["v1.0.0", "v2.0.0"])
  type     = "database"
  name     = "managed"
  version  = each.key
  command  = "file"
  sha256   = var.sha256
  args     = var.changed ? ["single"] : null
  env      = ["MODE=test"]
}

resource "vault_plugin_pinned_version" "managed" {
  type    = "database"
  name    = "managed"
  version = vault_plugin.managed[var.changed ? "v2.0.0" : "v1.0.0"].version
}
