"""Terraform configures Vault with every configuration, and finds nothing to change after a takeover or a handback."""

import json
import re
import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest
from support.handback.servers import Origin
from support.servers.terraform import NEED_VAULT_ENTERPRISE, Terraform
from support.takeover.servers import Source

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(900)]

AFFECT_OTHERS = {"identity_mfa", "system"}
"""One enforces MFA for the others' logins. The other enables auditing, which makes Vault fail to read a RabbitMQ role."""
CONFIGURATIONS = {path.stem: path for path in Path(__file__).with_name("configurations").glob("*.tf")}


def write_modules(directory, stems, request):
    """Write a root module that calls each configuration, so that one run of Terraform covers them all."""
    modules = {}
    for path in map(CONFIGURATIONS.get, sorted(stems)):
        (directory / path.stem).mkdir()
        for file in (path, Path(__file__).with_name("common.tf")):
            shutil.copy(file, directory / path.stem)
        modules[path.stem] = {"source": f"./{path.stem}", "changed": "${var.changed}"}
        for name in re.findall(r'^variable "(\w+)"', path.read_text(), re.MULTILINE):
            modules[path.stem][name] = f"${{var.inputs.{name}}}"
    root = {"variable": {"inputs": {}, "changed": {}}, "module": modules}
    (directory / "main.tf.json").write_text(json.dumps(root))
    names = sorted({name for module in modules.values() for name in module} - {"source", "changed"})
    return {"inputs": {name: request.getfixturevalue(f"{name}_variable") for name in names}}


@pytest.fixture
def output_directory(tmp_path):
    """The servers' own directory, in which the successor may write audit logs."""
    (directory := tmp_path / "servers").mkdir()
    return directory


@pytest.mark.parametrize(
    "stems", [CONFIGURATIONS.keys() - NEED_VAULT_ENTERPRISE - AFFECT_OTHERS, AFFECT_OTHERS], ids=["most", "global"]
)
def test_plan_is_empty_after_a_takeover(stems, offline_environment, output_directory, tmp_path, request):
    variables = write_modules(tmp_path, stems, request)
    with ExitStack() as stack:
        source = Source("vault_raft", output_directory, stack)
        provider = {"VAULT_ADDR": source.address, "VAULT_TOKEN": source.token, "VAULT_MAX_RETRIES": "0"}
        if stems == AFFECT_OTHERS:  # while Vault replaces a rate limit, other requests get 500 "store is stopped"
            provider["TF_CLI_ARGS_apply"] = "-parallelism=1"
        terraform = Terraform.initialize(tmp_path, offline_environment | provider)
        for changed in (False, True):
            terraform.variables = variables | {"changed": changed}
            terraform.apply()
        terraform.assert_plan_is_empty()

        server = source.take_over()

        assert server.list_omitted("") == {}
        terraform.assert_plan_is_empty()
        terraform.destroy()


RETURNING = {
    *("auth_approle", "auth_cert", "auth_jwt", "auth_kubernetes", "auth_ldap", "database", "identity", "identity_oidc"),
    *("kv", "mounts", "pki_certificates", "pki_config", "pki_issuers", "ssh", "tokens", "transit"),
}


def test_plan_has_only_the_reported_omissions_and_tokens_after_a_handback(
    offline_environment, output_directory, tmp_path, request
):
    variables = write_modules(tmp_path, RETURNING, request)
    with ExitStack() as stack:
        source = Origin("vault_raft", output_directory, stack)
        provider = {"VAULT_ADDR": source.address, "VAULT_MAX_RETRIES": "0"}
        terraform = Terraform.initialize(tmp_path, offline_environment | provider | {"VAULT_TOKEN": source.token})
        terraform.variables = variables | {"changed": False}
        terraform.apply()
        source.move_to_strongroom()
        terraform.variables = variables | {"changed": True}
        terraform.apply()

        server = source.hand_back("vault", to_raft=True)

        assert server.list_omitted("").keys() == {
            *("auth/cert/certs/full", "auth/mounts-after/", "identity/oidc/config"),
            "sys/policies/acl/tokens-reader/parameters",
            *("pki-settings/config/acme/validation_cidrs", "ssh/roles/hosts/wildcards"),
            *(f"{role}/templates" for role in ("ssh/roles/hosts", "ssh/roles/users", "pki-certificates/roles/full")),
        }
        terraform.environment["VAULT_TOKEN"] = server.token
        events = terraform.record_events("plan")
        assert [event["diagnostic"] for event in events if event["@level"] == "error"] == []
        changes = {event["change"]["resource"]["addr"] for event in events if event["type"] == "planned_change"}
        assert changes == {
            "module.auth_approle.vault_approle_auth_backend_login.full",  # a token
            "module.auth_cert.vault_cert_auth_backend_role.full",  # it has ocsp_ca_certificates
            "module.identity_oidc.vault_identity_oidc.this",
            "module.mounts.vault_auth_backend.plain",  # its type is radius
            "module.tokens.vault_token.child",
            "module.tokens.vault_token.of_role",
        }
