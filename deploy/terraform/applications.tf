# Each application has one role and one policy for each of its environments.

locals {
  # Updating a role leaves its tokens valid. So a policy's name has a hash of who may log in, and a change of that deletes
  # the policy of the existing tokens. An AppRole has no such settings.
  login_suffixes = {
    for name, role in local.roles : name => ".${substr(sha256(jsonencode(
      role.app.login == "kubernetes"
      ? [role.app.service_account, role.app.namespaces[role.environment]]
      : [role.app.repository, tostring(role.app.repository_id), role.app.branches[role.environment]]
    )), 0, 16)}" if role.app.login != "approle"
  }
}

resource "vault_policy" "application" {
  for_each = local.roles
  name     = "app.${each.key}${lookup(local.login_suffixes, each.key, "")}"
  policy = join("\n", [
    for path, capabilities in merge(
      {
        "${local.mounts.kv}/data/${each.value.path}"       = ["read"]
        "${local.mounts.kv}/data/${each.value.path}/*"     = ["read"]
        "${local.mounts.kv}/metadata/${each.value.path}/*" = ["list"]
      },
      contains(each.value.engines, "database") ? { "${local.mounts.database}/creds/${each.key}" = ["read"] } : {},
      contains(each.value.engines, "pki") ? { "${local.mounts.pki}/issue/${each.key}" = ["update"] } : {},
    ) : format(local.rule_format, path, jsonencode(capabilities))
  ])
}

resource "vault_auth_backend" "applications" {
  type        = "approle"
  path        = local.mounts.approle
  description = "The teams' applications"
}

resource "vault_approle_auth_backend_role" "application" {
  for_each       = { for name, role in local.roles : name => role if role.app.login == "approle" }
  backend        = vault_auth_backend.applications.path
  role_name      = each.key
  token_policies = [vault_policy.application[each.key].name]
  token_period   = 3600 # `strongroom run` renews a token, but cannot log in again after a maximum TTL
}

resource "vault_kubernetes_auth_backend_role" "application" {
  for_each                         = { for name, role in local.roles : name => role if role.app.login == "kubernetes" }
  backend                          = local.mounts.kubernetes
  role_name                        = each.key
  bound_service_account_names      = [each.value.app.service_account]
  bound_service_account_namespaces = [each.value.app.namespaces[each.value.environment]]
  audience                         = "vault"
  token_policies                   = [vault_policy.application[each.key].name]
  token_ttl                        = 3600
  token_max_ttl                    = 86400
}

resource "vault_jwt_auth_backend_role" "application" {
  for_each        = { for name, role in local.roles : name => role if role.app.login == "github" }
  backend         = local.mounts.github
  role_name       = each.key
  role_type       = "jwt"
  user_claim      = "repository"
  bound_audiences = ["strongroom"]
  bound_claims = {
    repository    = each.value.app.repository
    repository_id = each.value.app.repository_id # GitHub reassigns names
    ref           = "refs/heads/${each.value.app.branches[each.value.environment]}"
    event_name    = "push,workflow_dispatch,schedule" # a fork's pull_request_target has the same ref
  }
  token_policies = [vault_policy.application[each.key].name]
  token_ttl      = 600
  token_max_ttl  = 3600
}
