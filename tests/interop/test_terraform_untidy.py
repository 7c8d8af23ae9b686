"""Terraform's plan is empty after a configuration with removed, omitted and untidy values."""

import hvac
import pytest
from support.servers.server import create_offline_environment, running_dev
from support.servers.terraform import Terraform
from support.suites.differential.values import SSH_PRIVATE_KEY, SSH_PUBLIC_KEY

pytestmark = pytest.mark.interop

CONFIGURATION = r"""
terraform {
  required_providers {
    vault = { source = "hashicorp/vault" }
  }
}
variable "changed" { type = bool }
variable "ssh" { type = map(string) }

resource "vault_auth_backend" "this" {
  type = "aws"
}
resource "vault_mount" "this" {
  for_each = toset(["aws", "pki", "ssh"])
  type     = each.key
  path     = each.key
}
resource "vault_aws_secret_backend_role" "this" {
  backend         = vault_mount.this["aws"].path
  name            = "web"
  credential_type = "iam_user"
  policy_arns     = var.changed ? null : ["arn:aws:iam::aws:policy/AdministratorAccess"]
  policy_document = var.changed ? jsonencode({ Statement = [] }) : null
}
resource "vault_aws_auth_backend_config_identity" "this" {
  backend      = vault_auth_backend.this.path
  iam_metadata = ["canonical_arn"]
}
resource "vault_gcp_auth_backend" "this" {
  description = var.changed ? "new" : "old"
}
resource "vault_password_policy" "this" {
  name           = "a"
  policy         = "length = 20\nrule \"charset\" {\n  charset = \"abc\"\n}\n"
  entropy_source = "seal"
}
resource "vault_ssh_secret_backend_ca" "this" {
  backend     = vault_mount.this["ssh"].path
  private_key = var.ssh.private
  public_key  = var.ssh.public
}
resource "vault_pki_secret_backend_role" "this" {
  backend = vault_mount.this["pki"].path
  name    = "web"
  country = ["United States"]
}
resource "vault_pki_secret_backend_acme_eab" "this" {
  backend = vault_mount.this["pki"].path
}
resource "vault_identity_group" "this" {
  name     = "ops"
  policies = ["Admin"]
}
"""


def test_plan_is_empty_after_applying_removed_omitted_and_unnormalized_values(tmp_path):
    (tmp_path / "main.tf").write_text(CONFIGURATION)
    with create_offline_environment() as offline, running_dev(offline) as server:
        terraform = Terraform.initialize(
            tmp_path, offline | {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
        )
        terraform.variables = {"changed": False, "ssh": {"private": SSH_PRIVATE_KEY, "public": SSH_PUBLIC_KEY}}
        terraform.apply()
        terraform.variables["changed"] = True
        assert terraform.apply() == {"vault_aws_secret_backend_role", "vault_gcp_auth_backend"}
        terraform.assert_plan_is_empty()
        client = hvac.Client(server.address, server.token)
        assert client.read("sys/auth/gcp")["data"]["description"] == "new"
        assert not client.read("aws/roles/web")["data"]["policy_arns"]
        client.adapter.close()
