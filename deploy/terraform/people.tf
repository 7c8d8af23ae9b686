# Each level that a team uses in an environment has one policy and one internal group. Users and the provider's groups
# are its members, so that a person in two teams is not an object that both teams change.

locals {
  # These equal the levels of the web UI's policy form, KV_LEVELS in ui/pages/policies/rules.js. An empty list
  # overrides a member's wider rules, such as secret/*.
  read_sections  = { data = ["read"], metadata = ["read", "list"], delete = [], undelete = [], destroy = [] }
  write_sections = merge(local.read_sections, { data = ["create", "read", "update", "patch"] })
  delete_sections = merge(local.write_sections, {
    data     = concat(local.write_sections.data, ["delete"])
    delete   = ["update"]
    undelete = ["update"]
  })
  levels = {
    read   = { sections = local.read_sections, tools = [] }
    write  = { sections = local.write_sections, tools = [] }
    delete = { sections = local.delete_sections, tools = ["sys/move", "sys/undo"] } # they authorize each secret
  }

  sso_groups = toset(flatten(values(local.grants)[*].groups))
  users      = toset(flatten(values(local.grants)[*].users))
}

resource "vault_policy" "grant" {
  for_each = local.grants
  name     = "team.${each.key}"
  policy = join("\n", [
    for path, capabilities in merge(
      {
        for section, capabilities in local.levels[each.value.level].sections :
        "${local.mounts.kv}/${section}/${each.value.team}/${each.value.environment}/*" => capabilities
      },
      { for tool in local.levels[each.value.level].tools : tool => ["update"] },
      # The UI lists the team's folder to compare its environments.
      { "${local.mounts.kv}/metadata/${each.value.team}/" = ["list"] },
      {
        for mount in data.vault_auth_backend.userpass :
        "auth/${local.mounts.userpass}/users/{{identity.entity.aliases.${mount.accessor}.name}}/password" => ["update"]
        if length(each.value.users) > 0
      },
    ) : format(local.rule_format, path, jsonencode(capabilities))
  ])
}

resource "vault_identity_group" "grant" {
  for_each          = local.grants
  name              = "team.${each.key}"
  policies          = [vault_policy.grant[each.key].name]
  member_group_ids  = [for name in each.value.groups : vault_identity_group.sso[name].id]
  member_entity_ids = [for name in each.value.users : data.vault_identity_entity.user[name].entity_id]
}

data "vault_auth_backend" "sso" {
  count = length(local.sso_groups) > 0 ? 1 : 0
  path  = local.mounts.sso
}

# An external group keeps its members when its alias moves to another mount, and no login can remove them after that.
# So a change of this resource replaces the groups. Its creation, in a state that lacks it, replaces nothing.
resource "terraform_data" "sso_mount" {
  count = length(data.vault_auth_backend.sso)
  input = data.vault_auth_backend.sso[0].accessor
}

resource "vault_identity_group" "sso" {
  for_each          = local.sso_groups
  name              = "sso.${each.key}"
  type              = "external"
  external_policies = true # a provider's group can have only one group here, so operators may add policies to it

  lifecycle {
    replace_triggered_by = [terraform_data.sso_mount]
  }
}

resource "vault_identity_group_alias" "sso" {
  for_each       = local.sso_groups
  name           = each.key
  mount_accessor = data.vault_auth_backend.sso[0].accessor
  canonical_id   = vault_identity_group.sso[each.key].id

  lifecycle {
    replace_triggered_by = [vault_identity_group.sso[each.key].id] # the server deletes the alias with its group
  }
}

data "vault_auth_backend" "userpass" {
  count = length(local.users) > 0 ? 1 : 0
  path  = local.mounts.userpass
}

# Entities are only read. If the module managed them, an apply would enable an offboarded person again.
# No condition can test for a missing entity. But Terraform prints the next line with the provider's error.
data "vault_identity_entity" "user" { # No entity? Use "Add a person" in the web UI, or have the user log in once.
  for_each             = local.users
  alias_name           = each.key
  alias_mount_accessor = data.vault_auth_backend.userpass[0].accessor
}
