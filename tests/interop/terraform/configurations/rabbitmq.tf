variable "rabbitmq" {}

resource "vault_rabbitmq_secret_backend" "this" {
  path                      = "rabbitmq"
  description               = "Queues"
  connection_uri            = var.rabbitmq.connection_uri
  username                  = var.rabbitmq.username
  password                  = var.rabbitmq.password
  username_template         = "v-{{ random 20 }}"
  default_lease_ttl_seconds = var.changed ? 7200 : 3600
  max_lease_ttl_seconds     = 86400
}

resource "vault_rabbitmq_secret_backend_role" "tags_only" {
  backend = vault_rabbitmq_secret_backend.this.path
  name    = "monitor"
  tags    = "monitoring"
}

resource "vault_rabbitmq_secret_backend_role" "full" {
  backend = vault_rabbitmq_secret_backend.this.path
  name    = "full"
  tags    = var.changed ? "management,policymaker" : "management"

  vhost {
    host      = "/"
    configure = ""
    read      = ".*"
    write     = var.changed ? "orders.*" : ""
  }

  vhost_topic {
    host = "/"

    vhost {
      topic = "amq.topic"
      read  = ".*"
      write = ""
    }
  }
}
