variable "aws" {}

resource "vault_aws_secret_backend" "this" {
  path                      = "aws"
  description               = "Deployments"
  access_key                = var.aws.access_key
  secret_key                = var.aws.secret_key
  region                    = "eu-west-1"
  iam_endpoint              = var.aws.endpoint
  sts_endpoint              = var.aws.endpoint
  sts_region                = "eu-west-1"
  sts_fallback_endpoints    = [var.aws.endpoint]
  sts_fallback_regions      = ["eu-west-2"]
  username_template         = "vault-{{ random 20 }}"
  max_retries               = var.changed ? 2 : 1
  default_lease_ttl_seconds = var.changed ? 7200 : 3600
  max_lease_ttl_seconds     = 86400
}

resource "vault_aws_secret_backend_role" "user" {
  backend                  = vault_aws_secret_backend.this.path
  name                     = "user"
  credential_type          = "iam_user"
  user_path                = "/shop/"
  iam_groups               = ["ops"]
  iam_tags                 = { team = var.changed ? "ops" : "shop" }
  policy_arns              = ["arn:aws:iam::aws:policy/ReadOnlyAccess"]
  permissions_boundary_arn = "arn:aws:iam::${var.aws.account}:policy/boundary"
  policy_document = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "s3:GetObject", Resource = "*" }]
  })
}

resource "vault_aws_secret_backend_role" "assumed" {
  backend         = vault_aws_secret_backend.this.path
  name            = "assumed"
  credential_type = "assumed_role"
  role_arns       = ["arn:aws:iam::${var.aws.account}:role/deploy"]
  default_sts_ttl = 900
  max_sts_ttl     = var.changed ? 3600 : 1800
  external_id     = "shop"
  session_tags    = { team = "shop" }
}

resource "vault_aws_secret_backend_static_role" "this" {
  backend         = vault_aws_secret_backend.this.path
  name            = "static"
  username        = "static"
  rotation_period = var.changed ? 7200 : 3600
}

data "vault_aws_static_access_credentials" "this" {
  backend = vault_aws_secret_backend.this.path
  name    = vault_aws_secret_backend_static_role.this.name

  lifecycle {
    postcondition {
      condition     = startswith(self.access_key, "AKIA")
      error_message = "The static role has no access key."
    }
  }
}

ephemeral "vault_aws_static_access_credentials" "this" {
  mount_id = vault_aws_secret_backend_static_role.this.id
  mount    = vault_aws_secret_backend.this.path
  name     = vault_aws_secret_backend_static_role.this.name

  lifecycle {
    postcondition {
      condition     = startswith(self.access_key, "AKIA")
      error_message = "The static role has no access key."
    }
  }
}

ephemeral "vault_aws_access_credentials" "assumed" {
  mount_id = vault_aws_secret_backend_role.assumed.id
  mount    = vault_aws_secret_backend.this.path
  role     = vault_aws_secret_backend_role.assumed.name
  type     = "sts"

  lifecycle {
    postcondition {
      condition     = startswith(self.access_key, "ASIA") && self.security_token != ""
      error_message = "The credentials are not those of a session."
    }
  }
}
