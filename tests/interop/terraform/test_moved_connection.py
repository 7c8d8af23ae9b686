"""Terraform sends a database password only if it has changed, so moving a connection needs `sudo`."""

import pytest

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(900)]

CONFIGURATION = """
variable "postgresql" {}
variable "host" {}

resource "vault_database_secret_backend_connection" "this" {
  backend       = "moved"
  name          = "shop"
  allowed_roles = var.changed ? ["a", "b"] : ["a"]

  postgresql {
    connection_url = "postgresql://{{username}}:{{password}}@${var.host}/${var.postgresql.database}"
    username       = var.postgresql.username
    password       = var.postgresql.password
  }
}
"""
POLICY = """
path "auth/token/create" { capabilities = ["update"] }
path "moved/config/*" { capabilities = ["create", "read", "update", "delete"] }
"""


def test_connection_changes_without_sudo_and_moves_only_with_it(
    strongroom_target, initialized_terraform, postgresql_variable, tmp_path
):
    def post(path, **body):
        return strongroom_target.cluster.root(strongroom_target.node, "POST", path, body)

    post("sys/mounts/moved", type="database")
    post("sys/policies/acl/moved", policy=POLICY)
    token = post("auth/token/create", policies=["moved"]).body["auth"]["client_token"]
    (tmp_path / "main.tf").write_text(CONFIGURATION)
    environment = strongroom_target.environment | {"VAULT_TOKEN": token}
    terraform = initialized_terraform.copy(tmp_path / "work", [tmp_path / "main.tf"], environment)
    address = postgresql_variable["address"]
    terraform.variables = {"postgresql": postgresql_variable, "host": address, "changed": False}
    terraform.apply()
    terraform.variables["changed"] = True
    assert terraform.apply()

    terraform.variables["host"] = address.replace("127.0.0.1", "localhost")
    assert "or use a token with sudo on moved/config/shop" in terraform.run_failing("apply", "-auto-approve")
    post("sys/policies/acl/moved", policy=POLICY.replace('"delete"', '"delete", "sudo"'))
    for host in (address, terraform.variables["host"]):  # the provider has recorded the rejected URL as applied
        terraform.variables["host"] = host
        assert terraform.apply()
    terraform.assert_plan_is_empty()
    details = strongroom_target.cluster.root(strongroom_target.node, "GET", "moved/config/shop").data
    assert "@localhost:" in details["connection_details"]["connection_url"]
