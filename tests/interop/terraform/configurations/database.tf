variable "postgresql" {}
variable "mysql" {}
variable "pem" {}

locals {
  postgresql_url = "postgresql://{{username}}:{{password}}@${var.postgresql.address}/${var.postgresql.database}"
  mysql_url      = "{{username}}:{{password}}@tcp(${var.mysql.address})/${var.mysql.database}"
}

resource "vault_mount" "database" {
  path = "database"
  type = "database"
}

resource "vault_database_secret_backend_connection" "postgresql" {
  backend                  = vault_mount.database.path
  name                     = "postgresql"
  allowed_roles            = var.changed ? ["*"] : ["static"]
  root_rotation_statements = ["ALTER ROLE \"{{username}}\" PASSWORD '{{password}}'"]

  postgresql {
    connection_url          = "${local.postgresql_url}?sslmode=disable"
    username                = var.postgresql.username
    password                = var.postgresql.password
    password_authentication = "scram-sha-256"
    username_template       = "v-{{ random 20 }}"
    max_open_connections    = var.changed ? 8 : 4
    max_idle_connections    = 2
    max_connection_lifetime = 300
    disable_escaping        = true
  }
}

resource "vault_database_secret_backend_connection" "tls" {
  backend           = vault_mount.database.path
  name              = "tls"
  verify_connection = false

  postgresql {
    connection_url      = "${local.postgresql_url}?sslmode=verify-full"
    username            = var.postgresql.username
    password_wo         = var.postgresql.password
    password_wo_version = 1
    tls_ca              = var.pem.ca
    tls_certificate     = var.pem.client
    private_key         = var.pem.client_key
  }
}

resource "vault_database_secret_backend_connection" "mysql" {
  backend       = vault_mount.database.path
  name          = "mysql"
  allowed_roles = ["mysql"]

  mysql {
    connection_url       = local.mysql_url
    username             = var.mysql.username
    password             = var.mysql.password
    max_open_connections = var.changed ? 8 : 4
  }
}

resource "vault_database_secret_backend_connection" "mysql_variants" {
  for_each = toset(["aurora", "legacy", "rds"])
  backend  = vault_mount.database.path
  name     = each.key

  dynamic "mysql_aurora" {
    for_each = each.key == "aurora" ? [var.mysql] : []
    content {
      connection_url = local.mysql_url
      username       = var.mysql.username
      password       = var.mysql.password
    }
  }

  dynamic "mysql_legacy" {
    for_each = each.key == "legacy" ? [var.mysql] : []
    content {
      connection_url = local.mysql_url
      username       = var.mysql.username
      password       = var.mysql.password
    }
  }

  dynamic "mysql_rds" {
    for_each = each.key == "rds" ? [var.mysql] : []
    content {
      connection_url = local.mysql_url
      username       = var.mysql.username
      password       = var.mysql.password
    }
  }
}

# This role is on the combined mount, which revokes its leases before it deletes its connection.
resource "vault_database_secret_backend_role" "dynamic" {
  backend               = vault_database_secrets_mount.combined.path
  name                  = "dynamic"
  db_name               = vault_database_secrets_mount.combined.postgresql[0].name
  creation_statements   = ["CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"]
  renew_statements      = ["ALTER ROLE \"{{name}}\" VALID UNTIL '{{expiration}}'"]
  revocation_statements = ["DROP ROLE IF EXISTS \"{{name}}\""]
  rollback_statements   = ["DROP ROLE IF EXISTS \"{{name}}\""]
  default_ttl           = var.changed ? 1200 : 600
  max_ttl               = 3600
}

resource "vault_database_secret_backend_role" "mysql" {
  backend             = vault_mount.database.path
  name                = "mysql"
  db_name             = vault_database_secret_backend_connection.mysql.name
  creation_statements = ["CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'"]
}

resource "vault_database_secret_backend_static_role" "period" {
  backend             = vault_mount.database.path
  name                = "static"
  db_name             = vault_database_secret_backend_connection.postgresql.name
  username            = "app"
  rotation_period     = var.changed ? 7200 : 3600
  rotation_statements = ["ALTER ROLE \"{{name}}\" PASSWORD '{{password}}'"]
}

resource "vault_database_secrets_mount" "combined" {
  path        = "database-combined"
  description = var.changed ? "second" : "first"

  postgresql {
    name              = "postgresql"
    username_template = "shop-{{ random 20 }}"
    allowed_roles     = var.changed ? ["*"] : ["dynamic", "scheduled"]
    connection_url    = "${local.postgresql_url}?sslmode=disable"
    username          = var.postgresql.username
    password          = var.postgresql.password
  }
}

resource "vault_database_secret_backend_static_role" "schedule" {
  backend           = vault_database_secrets_mount.combined.path
  name              = "scheduled"
  db_name           = vault_database_secrets_mount.combined.postgresql[0].name
  username          = "report"
  rotation_schedule = var.changed ? "0 4 * * SUN" : "0 3 * * SAT"
  rotation_window   = 7200
}

ephemeral "vault_database_secret" "dynamic" {
  mount_id = vault_database_secret_backend_role.dynamic.id
  mount    = vault_database_secrets_mount.combined.path
  name     = vault_database_secret_backend_role.dynamic.name

  lifecycle {
    postcondition {
      condition     = startswith(self.username, "shop-") && self.password != ""
      error_message = "The credentials do not follow the template."
    }
  }
}

resource "vault_database_secret_backend_connection" "redis" {
  backend           = vault_mount.database.path
  name              = "redis"
  verify_connection = false

  redis {
    host         = "127.0.0.1"
    port         = var.changed ? 2 : 1
    username     = "strongroom"
    password     = "initial"
    tls          = true
    insecure_tls = var.changed
    ca_cert      = var.pem.ca
  }
}

resource "vault_database_secret_backend_connection" "mongodb" {
  backend           = vault_mount.database.path
  name              = "mongodb"
  verify_connection = false

  mongodb {
    connection_url    = "mongodb://{{username}}:{{password}}@127.0.0.1:1/admin?tls=true"
    username          = "strongroom"
    password          = "initial"
    username_template = "v-{{random 20}}"
    tls_ca            = var.pem.ca
    write_concern     = jsonencode({ wmode = "majority", wtimeout = var.changed ? 5000 : 1000 })
  }
}
