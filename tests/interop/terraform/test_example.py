"""The example in `deploy/terraform` works as its comments say."""

from pathlib import Path

import pytest
from support.servers.terraform import Terraform

pytestmark = pytest.mark.interop

EXAMPLE = Path(__file__).resolve().parents[3] / "deploy" / "terraform" / "main.tf"


def test_example_configuration_gives_an_application_read_access_to_its_teams_secrets(
    target, offline_environment, tmp_path
):
    (tmp_path / EXAMPLE.name).write_text(EXAMPLE.read_text())
    terraform = Terraform.initialize(tmp_path, {**offline_environment, **target.environment})
    terraform.variables["team"] = "example"
    objects_before = target.list_objects()
    terraform.apply()
    terraform.assert_plan_is_empty()

    cluster, node = target.cluster, target.node
    cluster.root(node, "POST", "example/data/db", {"data": {"password": "first"}})
    secret_id = cluster.root(node, "POST", "auth/approle-example/role/program/secret-id").data["secret_id"]
    credentials = {"role_id": terraform.run("output", "-raw", "role_id"), "secret_id": secret_id}
    token = node.request("POST", "auth/approle-example/login", credentials).body["auth"]["client_token"]
    assert node.request("GET", "example/data/db", token=token).data["data"] == {"password": "first"}
    assert node.request("POST", "example/data/db", {"data": {"password": "second"}}, token).status == 403

    terraform.destroy()
    assert target.list_objects() == objects_before


def test_all_terraform_files_are_formatted(initialized_terraform):
    directories = (EXAMPLE.parent, Path(__file__).parent)
    assert initialized_terraform.run("fmt", "-check", "-diff", "-recursive", *map(str, directories)) == ""
