"""Each configuration is applied, planned again, changed, imported and destroyed, against Strongroom and Vault."""

import re
from pathlib import Path

import pytest
from support.servers.terraform import NEED_VAULT_ENTERPRISE

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]

CONFIGURATIONS = sorted(Path(__file__).with_name("configurations").glob("*.tf"))


CHANGED_ONLY_IN = {
    "vault_auth_backend": "mounts",
    "vault_mount": "mounts",
    "vault_pki_secret_backend_root_cert": "pki_config",
}
"""Resource types that many configurations need, and the one configuration that has to change them."""

WITHOUT_IMPORTER = {
    "vault_approle_auth_backend_login",
    "vault_approle_auth_backend_role_secret_id",
    "vault_audit_request_header",
    "vault_aws_auth_backend_login",
    "vault_aws_auth_backend_role_tag",
    "vault_cert_auth_backend_role",
    "vault_identity_entity_policies",
    "vault_identity_group_member_entity_ids",
    "vault_identity_group_member_group_ids",
    "vault_identity_group_policies",
    "vault_identity_oidc",
    "vault_identity_oidc_assignment",
    "vault_identity_oidc_client",
    "vault_identity_oidc_key_allowed_client_id",
    "vault_identity_oidc_provider",
    "vault_okta_auth_backend_user",
    "vault_pki_secret_backend_acme_eab",
    "vault_pki_secret_backend_cert",
    "vault_pki_secret_backend_config_ca",
    "vault_pki_secret_backend_intermediate_cert_request",
    "vault_pki_secret_backend_intermediate_set_signed",
    "vault_pki_secret_backend_root_cert",
    "vault_pki_secret_backend_root_sign_intermediate",
    "vault_pki_secret_backend_sign",
    "vault_transit_secret_cache_config",
}
"""The resource types that the provider cannot import from any server."""

IMPORT_IDS = {
    "vault_password_policy": "{name}",
    "vault_quota_config": "sys/quotas/config",
    "vault_sys_config_cors": "sys/config/cors",
    "vault_namespace": "{path}",
}
"""The identifier for an import, as a template over the attributes, where it is not `{id}`."""

NOT_IMPORTED = {
    "vault_aws_auth_backend_client": {"secret_key"},
    "vault_aws_secret_backend": {"secret_key"},
    "vault_consul_secret_backend": {"bootstrap", "ca_cert", "client_cert", "client_key", "token"},
    "vault_azure_auth_backend_config": {"client_secret"},
    "vault_azure_secret_backend": {"client_secret"},
    "vault_database_secret_backend_connection": {"password", "password_wo_version", "private_key", "verify_connection"},
    "vault_database_secrets_mount": {"engine_count", "password", "verify_connection"},
    "vault_gcp_auth_backend": {"credentials"},
    "vault_gcp_secret_backend": {"credentials"},
    "vault_generic_endpoint": {
        "data_json",
        "disable_delete",
        "disable_read",
        "ignore_absent_fields",
        "write_data_json",
    },
    "vault_identity_entity": {"external_policies"},
    "vault_identity_group": {"external_member_entity_ids", "external_member_group_ids", "external_policies"},
    "vault_identity_mfa_duo": {"integration_key", "secret_key"},
    "vault_identity_mfa_okta": {"api_token", "primary_email"},
    "vault_identity_mfa_pingid": {"settings_file_base64", "username_format"},
    "vault_jwt_auth_backend": {"description", "oidc_client_secret"},
    "vault_kubernetes_auth_backend_config": {"token_reviewer_jwt"},
    "vault_kubernetes_secret_backend": {"service_account_jwt"},
    "vault_kv_secret_v2": {"data_json", "delete_all_versions"},
    "vault_ldap_auth_backend": {"bindpass", "client_tls_cert", "client_tls_key"},
    "vault_ldap_secret_backend": {"bindpass", "certificate"},
    "vault_ldap_secret_backend_dynamic_role": {"mount", "role_name"},
    "vault_ldap_secret_backend_library_set": {"mount", "name"},
    "vault_ldap_secret_backend_static_role": {"mount", "role_name"},
    "vault_nomad_secret_backend": {"ca_cert", "client_cert", "client_key", "token"},
    "vault_okta_auth_backend": {"token"},
    "vault_pki_secret_backend_key": {"key_bits", "type"},
    "vault_rabbitmq_secret_backend": {
        "connection_uri",
        "password",
        "username",
        "username_template",
        "verify_connection",
    },
    "vault_raft_snapshot_agent_config": {"aws_secret_access_key", "azure_account_key"},
    "vault_secrets_sync_aws_destination": {"access_key_id", "secret_access_key"},
    "vault_secrets_sync_azure_destination": {"client_secret"},
    "vault_secrets_sync_gcp_destination": {"credentials"},
    "vault_ssh_secret_backend_ca": {"generate_signing_key", "key_bits", "key_type"},
    "vault_token": {"client_token", "explicit_max_ttl", "role_name", "ttl"},
}
"""Attributes that an import from Vault does not restore either: secrets, write-only fields, and the provider's own options."""


def normalize(value):
    """Drop empty values, because the provider does not distinguish them from absent ones."""
    if isinstance(value, dict):
        return {name: normalized for name, item in value.items() if (normalized := normalize(item))}
    if isinstance(value, list) and all(isinstance(item, dict) and "sub_key" in item for item in value):
        value = sorted(value, key=lambda item: item["sub_key"])  # the provider lists these in a Go map's random order
    return [normalize(item) for item in value] if isinstance(value, list) else value


def flatten(value, prefix=""):
    """Return the attributes by dotted name, including those of nested blocks."""
    attributes = {}
    for name, item in normalize(value).items():
        if isinstance(item, list) and len(item) == 1 and isinstance(item[0], dict):
            attributes |= flatten(item[0], f"{prefix}{name}.")
        else:
            attributes[prefix + name] = item
    return attributes


def parse_type(address):
    return address.partition(".")[0]


def assert_import_restores_state(terraform, resources):
    identifiers = {
        address: IMPORT_IDS.get(parse_type(address), "{id}").format_map(attributes)
        for address, attributes in resources.items()
        if parse_type(address) not in WITHOUT_IMPORTER
        and not attributes.get("namespace")  # an import takes its namespace from the environment, one for all
    }
    imported = terraform.plan_imports(identifiers)
    assert imported.keys() == identifiers.keys()
    differences = []
    for address in identifiers:
        expected, actual = flatten(resources[address]), flatten(imported[address])
        exempt = NOT_IMPORTED.get(parse_type(address), set())
        for name in sorted({*expected, *actual}):
            if expected.get(name) != actual.get(name) and name.rpartition(".")[2] not in exempt:
                differences.append(f"{address}.{name}: applied {expected.get(name)!r}, imported {actual.get(name)!r}")
    assert not differences, "\n".join(differences)


IN_EVERY_CI_RUN = {"identity", "kv", "system"}
"""Each configuration takes about six seconds of CPU time, so the stage `compatibility` has the others."""


@pytest.mark.parametrize(
    "configuration",
    [pytest.param(path, marks=() if path.stem in IN_EVERY_CI_RUN else pytest.mark.slow) for path in CONFIGURATIONS],
    ids=lambda path: path.stem,
)
def test_configuration_can_be_applied_changed_imported_and_destroyed(
    configuration, target, initialized_terraform, tmp_path, request
):
    if target.name == "vault" and configuration.stem in NEED_VAULT_ENTERPRISE:
        pytest.skip("not applicable: Vault Community lacks this feature")
    if configuration.stem == "secrets_sync":
        target = request.getfixturevalue("sync_target")
    terraform = initialized_terraform.copy(tmp_path / "work", [configuration], target.environment)
    for name in re.findall(r'^variable "(\w+)"', configuration.read_text(), re.MULTILINE):
        terraform.variables[name] = request.getfixturevalue(f"{name}_variable")
    objects_before = target.list_objects()

    terraform.variables["changed"] = False
    created_types = terraform.apply()
    terraform.assert_plan_is_empty()

    terraform.variables["changed"] = True
    changed_types = terraform.apply()
    supporting_types = {name for name, owner in CHANGED_ONLY_IN.items() if owner != configuration.stem}
    assert created_types - supporting_types <= changed_types
    resources = terraform.assert_plan_is_empty()

    assert_import_restores_state(terraform, resources)

    terraform.destroy()
    assert target.list_objects() == objects_before
