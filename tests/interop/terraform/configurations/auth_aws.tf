variable "aws" {}
variable "pem" {}

resource "vault_auth_backend" "aws" {
  type = "aws"
  path = "aws"
}

resource "vault_aws_auth_backend_client" "this" {
  backend                    = vault_auth_backend.aws.path
  access_key                 = var.aws.access_key
  secret_key                 = var.aws.secret_key
  ec2_endpoint               = var.aws.endpoint
  iam_endpoint               = var.aws.endpoint
  sts_endpoint               = var.aws.endpoint
  sts_region                 = "us-east-1"
  iam_server_id_header_value = "vault.shop.test"
  allowed_sts_header_values  = ["X-Trace"]
  max_retries                = var.changed ? 2 : 1
}

locals {
  # Whatever calls AWS must wait until the endpoints are configured.
  backend = vault_aws_auth_backend_client.this.backend

  # The provider reads the certificate back as base64 without padding, so its length must need none.
  certificate = "${substr("\n\n", 0, (3 - length(var.pem.rsa_ca) % 3) % 3)}${var.pem.rsa_ca}"
}

resource "vault_aws_auth_backend_config_identity" "this" {
  backend      = local.backend
  iam_alias    = var.changed ? "full_arn" : "unique_id"
  iam_metadata = ["account_id", "canonical_arn"]
  ec2_alias    = "instance_id"
  ec2_metadata = ["ami_id"]
}

resource "vault_aws_auth_backend_cert" "this" {
  backend         = local.backend
  cert_name       = "region"
  aws_public_cert = base64encode(local.certificate)
  type            = var.changed ? "identity" : "pkcs7"
}

resource "vault_aws_auth_backend_sts_role" "other_account" {
  backend     = local.backend
  account_id  = "210987654321"
  sts_role    = "arn:aws:iam::210987654321:role/${var.changed ? "second" : "first"}"
  external_id = "shop"
}

resource "vault_aws_auth_backend_identity_whitelist" "this" {
  backend               = local.backend
  safety_buffer         = var.changed ? 7200 : 3600
  disable_periodic_tidy = true
}

resource "vault_aws_auth_backend_roletag_blacklist" "this" {
  backend               = local.backend
  safety_buffer         = var.changed ? 7200 : 3600
  disable_periodic_tidy = true
}

resource "vault_aws_auth_backend_role" "iam" {
  backend                  = local.backend
  role                     = var.changed ? "iam-second" : "iam-first"
  auth_type                = "iam"
  bound_iam_principal_arns = ["arn:aws:iam::${var.aws.account}:user/app"]
  token_ttl                = var.changed ? 1200 : 600
  token_max_ttl            = 3600
  token_explicit_max_ttl   = 7200
  token_policies           = ["shop"]
  token_bound_cidrs        = ["127.0.0.0/8"]
  token_type               = "service"
  alias_metadata           = { team = var.changed ? "ops" : "shop" }
}

resource "vault_aws_auth_backend_role" "ec2" {
  backend                         = local.backend
  role                            = "ec2"
  auth_type                       = "ec2"
  bound_account_ids               = [var.aws.account]
  bound_ami_ids                   = var.changed ? ["ami-1", "ami-2"] : ["ami-1"]
  bound_ec2_instance_ids          = ["i-1"]
  bound_regions                   = ["eu-west-1"]
  bound_subnet_ids                = ["subnet-1"]
  bound_vpc_ids                   = ["vpc-1"]
  bound_iam_role_arns             = ["arn:aws:iam::${var.aws.account}:role/web"]
  bound_iam_instance_profile_arns = ["arn:aws:iam::${var.aws.account}:instance-profile/web"]
  role_tag                        = "VaultRole"
  allow_instance_migration        = true
  token_policies                  = ["ops", "shop"]
}

resource "vault_aws_auth_backend_role_tag" "ec2" {
  backend     = local.backend
  role        = vault_aws_auth_backend_role.ec2.role
  policies    = ["shop"]
  max_ttl     = var.changed ? "2h" : "1h"
  instance_id = "i-1"

  lifecycle {
    postcondition {
      condition     = self.tag_key == "VaultRole" && startswith(self.tag_value, "v1:")
      error_message = "The role tag is malformed."
    }
  }
}

resource "vault_aws_auth_backend_login" "iam" {
  backend                 = vault_aws_auth_backend_config_identity.this.backend
  role                    = vault_aws_auth_backend_role.iam.role
  iam_http_request_method = var.aws.iam_http_request_method
  iam_request_url         = var.aws.iam_request_url
  iam_request_body        = var.aws.iam_request_body
  iam_request_headers     = var.aws.iam_request_headers

  lifecycle {
    postcondition {
      condition     = contains(self.policies, "shop") && self.metadata["account_id"] == var.aws.account
      error_message = "The token lacks the role's policy or the account."
    }
  }
}
