"""The ldap secrets engine on three nodes whose active node is killed, with a real directory over TLS."""

import asyncio

import pytest
from support.harness.clusters.cluster import PATIENT, running_cluster
from support.servers.managed_directory import create_managed_tree
from support.servers.real_services import POLL_INTERVAL_SECONDS
from support.servers.server import START_SECONDS_MAX
from support.servers.terraform import Terraform

from strongroom_node.sdk.ldap.connection import DirectoryErrorResult

pytestmark = pytest.mark.interop

TERRAFORM = """
terraform {
  required_providers {
    vault = { source = "hashicorp/vault" }
  }
}

variable "port" {}
variable "password_version" {}

resource "vault_ldap_secret_backend" "this" {
  path                = "moving"
  url                 = "ldap://127.0.0.1:${var.port}"
  binddn              = "cn=vault"
  bindpass_wo         = "unchanged"
  bindpass_wo_version = var.password_version
}
"""


async def test_ldap_credentials_are_revoked_after_the_active_node_that_issued_them_is_killed(slapd, tmp_path):
    tree = await create_managed_tree(slapd)
    with running_cluster(tmp_path, environment=PATIENT) as nodes:
        leader, standby = nodes.leader(), nodes.standbys()[0]
        nodes.root(standby, "POST", "sys/mounts/ldap", {"type": "ldap"})
        nodes.root(standby, "POST", "ldap/config", tree.config)
        nodes.root(standby, "POST", "ldap/rotate-root")
        nodes.root(standby, "POST", "ldap/role/team", tree.role)
        nodes.root(standby, "POST", "ldap/library/desk", {"service_account_names": "desk1"})
        nodes.root(standby, "POST", "ldap/static-role/app", {"username": "app", "rotation_period": "1h"})
        dynamic = nodes.root(standby, "GET", "ldap/creds/team")
        loan = nodes.root(standby, "POST", "ldap/library/desk/check-out")
        static = nodes.root(standby, "GET", "ldap/static-cred/app")
        username = dynamic.data["username"]
        passwords = {username: dynamic.data["password"], "desk1": loan.data["password"], "app": static.data["password"]}
        assert all([await tree.accepts(*account) for account in passwords.items()])
        async with tree.connect(tree.dn(username), passwords[username]) as connection:
            with pytest.raises(DirectoryErrorResult, match="code 50"):
                await connection.delete(tree.dn("app"))

        for response in (dynamic, loan):
            nodes.root(standby, "POST", "sys/leases/renew", {"lease_id": response.body["lease_id"], "increment": 3})
        nodes.root(standby, "POST", "ldap/static-role/app", {"rotation_period": 5})
        nodes.kill(leader)
        async with asyncio.timeout(START_SECONDS_MAX):
            while any([await tree.accepts(*account) for account in passwords.items()]):
                await asyncio.sleep(POLL_INTERVAL_SECONDS)
        entries = await tree.read_entries()
        assert username not in entries
        assert tree.dn(username) not in entries["team"].texts("member")


def test_terraform_changes_the_url_only_together_with_the_bind_password(dev_server, tmp_path):
    (tmp_path / "main.tf").write_text(TERRAFORM)
    terraform = Terraform.initialize(tmp_path, {"VAULT_ADDR": dev_server.address, "VAULT_TOKEN": dev_server.token})
    terraform.variables = {"port": 1, "password_version": 1}
    terraform.apply()
    terraform.variables["port"] = 2
    with pytest.raises(AssertionError, match="provide bindpass again"):
        terraform.apply()
    terraform.variables["password_version"] = 2
    terraform.apply()
    terraform.assert_plan_is_empty()
