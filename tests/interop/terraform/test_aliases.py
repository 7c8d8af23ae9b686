"""Terraform changes and replaces identity aliases, but cannot give a group a second one."""

import hvac
import pytest
from support.servers.server import create_offline_environment, running_dev
from support.servers.terraform import Terraform

pytestmark = pytest.mark.interop

CONFIGURATION = """
terraform {
  required_providers {
    vault = { source = "hashicorp/vault" }
  }
}
variable "owner" { default = "a" }
variable "name" { default = "first" }
variable "second" { default = 0 }

resource "vault_auth_backend" "this" {
  type = "userpass"
}
resource "vault_identity_group" "this" {
  for_each = toset(["a", "b"])
  name     = each.key
  type     = "external"
  policies = ["admin"]
}
resource "vault_identity_entity" "this" {
  for_each = toset(["a", "b"])
  name     = each.key
  policies = ["admin"]
}
resource "vault_identity_group_alias" "this" {
  name           = var.name
  mount_accessor = vault_auth_backend.this.accessor
  canonical_id   = vault_identity_group.this[var.owner].id
}
resource "vault_identity_entity_alias" "this" {
  name           = var.name
  mount_accessor = vault_auth_backend.this.accessor
  canonical_id   = vault_identity_entity.this[var.owner].id
}
resource "vault_identity_group_alias" "second" {
  count          = var.second
  name           = "second"
  mount_accessor = vault_auth_backend.this.accessor
  canonical_id   = vault_identity_group_alias.this.canonical_id
}
"""
APPLY = ("apply", "-auto-approve")
REPLACE = ("-replace=vault_identity_group_alias.this", "-replace=vault_identity_entity_alias.this")


def test_aliases_are_moved_renamed_and_replaced_but_a_second_one_is_rejected(tmp_path):
    with create_offline_environment() as offline, running_dev(offline) as server:
        (tmp_path / "main.tf").write_text(CONFIGURATION)
        environment = offline | {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
        terraform = Terraform.initialize(tmp_path, environment)
        client = hvac.Client(server.address, server.token)
        for owner, name, flags in (("a", "first", ()), ("b", "renamed", ()), ("a", "first", REPLACE)):
            terraform.run(*APPLY, f"-var=owner={owner}", f"-var=name={name}", *flags)
            assert client.read(f"identity/group/name/{owner}")["data"]["alias"]["name"] == name
            assert client.read(f"identity/entity/name/{owner}")["data"]["aliases"][0]["name"] == name
        assert "already has the alias" in terraform.run_failing(*APPLY, "-var=second=1")
        assert client.read("identity/group/name/a")["data"]["alias"]["name"] == "first"
        client.adapter.close()
