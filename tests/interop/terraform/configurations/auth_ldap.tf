variable "ldap" {}
variable "pem" {}

resource "vault_ldap_auth_backend" "minimal" {
  path   = "ldap-minimal"
  url    = var.ldap.url
  userdn = var.ldap.userdn
}

resource "vault_ldap_auth_backend" "full" {
  path                        = "ldap-full"
  description                 = "Staff"
  url                         = var.ldap.url
  starttls                    = true
  certificate                 = var.ldap.ca
  client_tls_cert             = var.pem.client
  client_tls_key              = var.pem.client_key
  tls_min_version             = "tls12"
  tls_max_version             = "tls13"
  binddn                      = var.ldap.binddn
  bindpass                    = var.ldap.bindpass
  userdn                      = var.ldap.userdn
  userattr                    = var.changed ? "uid" : "cn"
  userfilter                  = "({{.UserAttr}}={{.Username}})"
  groupdn                     = var.ldap.groupdn
  groupattr                   = "cn"
  groupfilter                 = "(member={{.UserDN}})"
  upndomain                   = "example.org"
  discoverdn                  = true
  deny_null_bind              = true
  case_sensitive_names        = true
  username_as_alias           = true
  use_token_groups            = var.changed
  anonymous_group_search      = true
  enable_samaccountname_login = true
  dereference_aliases         = "always"
  max_page_size               = 100
  connection_timeout          = 10
  request_timeout             = 20
  token_ttl                   = var.changed ? 1200 : 600
  token_max_ttl               = 3600
  token_explicit_max_ttl      = 7200
  token_policies              = ["shop"]
  token_bound_cidrs           = ["127.0.0.0/8"]
  token_type                  = "service"
  alias_metadata              = { team = var.changed ? "ops" : "shop" }
}

resource "vault_ldap_auth_backend_group" "ops" {
  backend   = vault_ldap_auth_backend.full.path
  groupname = "ops"
  policies  = var.changed ? ["ops", "shop"] : ["ops"]
}

resource "vault_ldap_auth_backend_user" "ann" {
  backend  = vault_ldap_auth_backend.full.path
  username = "ann"
  policies = ["shop"]
  groups   = var.changed ? ["dev", "ops"] : ["ops"]
}
