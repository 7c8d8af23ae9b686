resource "vault_auth_backend" "userpass" {
  type = "userpass"
  path = "identity-userpass"
}

resource "vault_identity_entity" "ann" {
  name     = "identity-ann"
  policies = var.changed ? ["ops", "shop"] : ["shop"]
  metadata = { team = "shop" }
  disabled = var.changed
}

resource "vault_identity_entity" "bob" {
  name              = "identity-bob"
  external_policies = true
}

resource "vault_identity_entity_policies" "bob" {
  entity_id = vault_identity_entity.bob.id
  policies  = var.changed ? ["ops", "shop"] : ["shop"]
  exclusive = false
}

resource "vault_identity_entity_alias" "ann" {
  name            = var.changed ? "anne" : "ann"
  canonical_id    = vault_identity_entity.ann.id
  mount_accessor  = vault_auth_backend.userpass.accessor
  custom_metadata = { desk = "4" }
}

resource "vault_identity_group" "internal" {
  name              = "identity-internal"
  policies          = ["shop"]
  metadata          = { floor = var.changed ? "2" : "1" }
  member_entity_ids = var.changed ? [vault_identity_entity.ann.id, vault_identity_entity.bob.id] : [vault_identity_entity.ann.id]
  member_group_ids  = [vault_identity_group.external.id]
}

resource "vault_identity_group" "external" {
  name     = "identity-external"
  type     = "external"
  policies = ["ops"]
}

resource "vault_identity_group_alias" "external" {
  name           = var.changed ? "operators" : "ops"
  canonical_id   = vault_identity_group.external.id
  mount_accessor = vault_auth_backend.userpass.accessor
}

resource "vault_identity_group" "shared" {
  name                       = "identity-shared"
  external_policies          = true
  external_member_entity_ids = true
  external_member_group_ids  = true
}

resource "vault_identity_group_policies" "shared" {
  group_id = vault_identity_group.shared.id
  policies = var.changed ? ["ops", "shop"] : ["shop"]
}

resource "vault_identity_group_member_entity_ids" "shared" {
  group_id          = vault_identity_group.shared.id
  member_entity_ids = [var.changed ? vault_identity_entity.bob.id : vault_identity_entity.ann.id]
  exclusive         = false
}

resource "vault_identity_group_member_group_ids" "shared" {
  group_id         = vault_identity_group.shared.id
  member_group_ids = [var.changed ? vault_identity_group.external.id : vault_identity_group.internal.id]
}

data "vault_identity_entity" "by_alias" {
  alias_name           = vault_identity_entity_alias.ann.name
  alias_mount_accessor = vault_auth_backend.userpass.accessor

  lifecycle {
    postcondition {
      condition     = self.entity_name == "identity-ann" && one(self.aliases).mount_type == "userpass"
      error_message = "The lookup returned another entity."
    }
  }
}

data "vault_identity_group" "by_name" {
  group_name = vault_identity_group.external.name

  lifecycle {
    postcondition {
      condition     = self.group_id == vault_identity_group.external.id && self.alias_name == vault_identity_group_alias.external.name
      error_message = "The lookup returned another group."
    }
  }
}
