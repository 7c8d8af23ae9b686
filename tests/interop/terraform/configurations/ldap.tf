variable "ldap_tree" {}

resource "vault_ldap_secret_backend" "this" {
  path                      = "directory"
  description               = "Service accounts"
  url                       = var.ldap_tree.url
  certificate               = var.ldap_tree.certificate
  binddn                    = var.ldap_tree.binddn
  bindpass                  = var.ldap_tree.bindpass
  userdn                    = var.ldap_tree.userdn
  userattr                  = "cn"
  schema                    = "openldap"
  request_timeout           = var.changed ? 9 : 10
  default_lease_ttl_seconds = var.changed ? 7200 : 3600
}

resource "vault_ldap_secret_backend_dynamic_role" "team" {
  mount             = vault_ldap_secret_backend.this.path
  role_name         = "team"
  creation_ldif     = var.ldap_tree.creation_ldif
  deletion_ldif     = var.ldap_tree.deletion_ldif
  rollback_ldif     = var.ldap_tree.deletion_ldif
  username_template = "v_{{ random 18 }}"
  default_ttl       = var.changed ? 1200 : 600
  max_ttl           = 3600
}

resource "vault_ldap_secret_backend_static_role" "app" {
  mount           = vault_ldap_secret_backend.this.path
  role_name       = "shop/app"
  username        = "app"
  dn              = "cn=app,${var.ldap_tree.userdn}"
  rotation_period = var.changed ? 7200 : 3600
}

resource "vault_ldap_secret_backend_library_set" "desk" {
  mount                        = vault_ldap_secret_backend.this.path
  name                         = "desk"
  service_account_names        = var.changed ? ["desk1", "desk2"] : ["desk1"]
  ttl                          = 600
  max_ttl                      = 3600
  disable_check_in_enforcement = var.changed
}

data "vault_ldap_static_credentials" "app" {
  mount     = vault_ldap_secret_backend.this.path
  role_name = vault_ldap_secret_backend_static_role.app.role_name

  lifecycle {
    postcondition {
      condition     = self.username == "app" && length(self.password) == 64
      error_message = "The static role has no password."
    }
  }
}

data "vault_ldap_dynamic_credentials" "team" {
  mount     = vault_ldap_secret_backend.this.path
  role_name = vault_ldap_secret_backend_dynamic_role.team.role_name

  lifecycle {
    postcondition {
      condition     = startswith(self.username, "v_") && length(self.distinguished_names) == 2 && self.lease_renewable
      error_message = "The dynamic role created no account."
    }
  }
}
