"""The module in `deploy/terraform` can replace the example that 0.7.0 had there."""

import shutil
from pathlib import Path

import pytest
from support.harness.manual import PROJECT
from support.servers.terraform import Terraform

pytestmark = pytest.mark.interop

MODULE = PROJECT / "deploy/terraform"
FORMER_EXAMPLE = PROJECT / "tests/vectors/terraform_example_0.7.0.tf"


@pytest.mark.slow
def test_former_example_keeps_its_secrets_and_logins_after_the_module_is_applied(target, offline_environment, tmp_path):
    shutil.copy(FORMER_EXAMPLE, tmp_path / "main.tf")
    terraform = Terraform.initialize(tmp_path, {**offline_environment, **target.environment})
    terraform.variables["team"] = "example"
    objects_before = target.list_objects()
    terraform.apply()

    cluster, node = target.cluster, target.node
    cluster.root(node, "POST", "example/data/db", {"data": {"password": "first"}})
    secret_id = cluster.root(node, "POST", "auth/approle-example/role/program/secret-id").data["secret_id"]
    credentials = {"role_id": terraform.run("output", "-raw", "role_id"), "secret_id": secret_id}

    shutil.copytree(MODULE, tmp_path, dirs_exist_ok=True)
    terraform.run("init")
    (tmp_path / "teams.yaml").write_text("environments: [prod]\nteams: {example: {}}")
    terraform.variables.clear()
    terraform.apply()
    terraform.destroy()

    token = node.request("POST", "auth/approle-example/login", credentials).body["auth"]["client_token"]
    assert node.request("GET", "example/data/db", token=token).data["data"] == {"password": "first"}
    assert node.request("POST", "example/data/db", {"data": {"password": "second"}}, token).status == 403

    for path in ("sys/mounts/example", "sys/auth/approle-example", "sys/policies/acl/example-reader"):
        cluster.root(node, "DELETE", path)
    assert target.list_objects() == objects_before


def test_all_terraform_files_are_formatted(initialized_terraform):
    directories = (MODULE, Path(__file__).parent)
    assert initialized_terraform.run("fmt", "-check", "-diff", "-recursive", *map(str, directories)) == ""
