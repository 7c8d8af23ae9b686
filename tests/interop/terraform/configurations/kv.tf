locals {
  password = var.changed ? "second" : "first"
}

resource "vault_mount" "v1" {
  path    = "kv-v1"
  type    = "kv"
  options = { version = "1" }
}

resource "vault_mount" "v2" {
  path    = "kv-v2" # an import strips the letters of "/config" from the end of this path
  type    = "kv"
  options = { version = "2" }
}

resource "vault_kv_secret_backend_v2" "this" {
  mount                = vault_mount.v2.path
  max_versions         = var.changed ? 7 : 5
  delete_version_after = 864000
  cas_required         = false
}

resource "vault_kv_secret" "db" {
  path      = "${vault_mount.v1.path}/app/db"
  data_json = jsonencode({ password = local.password, port = 5432 })
}

resource "vault_kv_secret_v2" "db" {
  mount               = vault_kv_secret_backend_v2.this.mount
  name                = "app/db"
  delete_all_versions = true
  data_json           = jsonencode({ password = local.password, user = "app" })

  custom_metadata {
    max_versions         = 3
    delete_version_after = 86400
    data                 = { owner = var.changed ? "bob" : "ann" }
  }
}

resource "vault_generic_secret" "v1" {
  path      = "${vault_mount.v1.path}/generic"
  data_json = jsonencode({ password = local.password })
}

resource "vault_generic_secret" "v2" {
  path      = "${vault_kv_secret_backend_v2.this.mount}/generic"
  data_json = jsonencode({ password = local.password })
}

data "vault_kv_secret" "db" {
  path       = vault_kv_secret.db.path
  depends_on = [vault_kv_secret.db]

  lifecycle {
    postcondition {
      condition     = self.data["password"] == local.password
      error_message = "The secret differs."
    }
  }
}

data "vault_kv_secret_v2" "db" {
  mount      = vault_mount.v2.path
  name       = vault_kv_secret_v2.db.name
  depends_on = [vault_kv_secret_v2.db]

  lifecycle {
    postcondition {
      condition     = self.data["password"] == local.password && self.custom_metadata["owner"] == (var.changed ? "bob" : "ann")
      error_message = "The secret or its metadata differs."
    }
  }
}

data "vault_kv_secret_subkeys_v2" "db" {
  mount      = vault_mount.v2.path
  name       = vault_kv_secret_v2.db.name
  depends_on = [vault_kv_secret_v2.db]

  lifecycle {
    postcondition {
      condition     = self.data_json == jsonencode({ password = null, user = null })
      error_message = "The subkeys differ."
    }
  }
}

data "vault_kv_secrets_list" "app" {
  path       = "${vault_mount.v1.path}/app"
  depends_on = [vault_kv_secret.db]

  lifecycle {
    postcondition {
      condition     = self.names == tolist(["db"])
      error_message = "The list differs."
    }
  }
}

data "vault_kv_secrets_list_v2" "app" {
  mount      = vault_mount.v2.path
  name       = "app"
  depends_on = [vault_kv_secret_v2.db]

  lifecycle {
    postcondition {
      condition     = self.names == tolist(["db"])
      error_message = "The list differs."
    }
  }
}

data "vault_generic_secret" "first_version" {
  path    = vault_generic_secret.v2.id
  version = 1

  lifecycle {
    postcondition {
      condition     = self.data["password"] == "first"
      error_message = "The first version differs."
    }
  }
}

ephemeral "vault_kv_secret_v2" "db" {
  mount_id = vault_kv_secret_v2.db.id
  mount    = vault_mount.v2.path
  name     = vault_kv_secret_v2.db.name

  lifecycle {
    postcondition {
      condition     = contains(["first", "second"], self.data["password"])
      error_message = "The secret differs."
    }
  }
}

ephemeral "vault_generic_secret" "v1" {
  mount_id = vault_generic_secret.v1.id
  path     = vault_generic_secret.v1.path

  lifecycle {
    postcondition {
      condition     = contains(["first", "second"], self.data["password"])
      error_message = "The secret differs."
    }
  }
}
