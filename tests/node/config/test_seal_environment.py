"""Precedence between a seal's stanza and the environment."""

import pytest

from strongroom_node.config.seal import SealConfig
from strongroom_node.config.seal_environment import apply_seal_environment

TRANSIT = {
    "VAULT_ADDR": "https://env:8200",
    "VAULT_TOKEN": "env-token",
    "VAULT_NAMESPACE": "env-namespace",
    "VAULT_CACERT": "/env/ca",
    "VAULT_CLIENT_CERT": "/env/cert",
    "VAULT_CLIENT_KEY": "/env/key",
    "VAULT_TLS_SERVER_NAME": "env-name",
    "VAULT_SKIP_VERIFY": "true",
    "VAULT_TRANSIT_SEAL_KEY_NAME": "env-key",
    "VAULT_TRANSIT_SEAL_MOUNT_PATH": "env-mount",
    "VAULT_TRANSIT_SEAL_DISABLE_RENEWAL": "true",
}
AWS = {
    "AWS_REGION": "env-region",
    "AWS_ACCESS_KEY_ID": "env-access",
    "AWS_SECRET_ACCESS_KEY": "env-secret",
    "AWS_KMS_ENDPOINT": "https://env.kms",
    "VAULT_AWSKMS_SEAL_KEY_ID": "env-id",
}


def resolve_settings(kind, environ, *, disabled=False, **settings):
    return dict(apply_seal_environment(SealConfig(kind, disabled=disabled, settings=settings), environ).settings)


def test_transit_can_be_configured_by_the_environment_alone():
    assert resolve_settings("transit", TRANSIT) == {
        "address": "https://env:8200",
        "token": "env-token",
        "namespace": "env-namespace",
        "key_name": "env-key",
        "mount_path": "env-mount",
        "disable_renewal": "true",
        "tls_ca_cert": "/env/ca",
        "tls_client_cert": "/env/cert",
        "tls_client_key": "/env/key",
        "tls_server_name": "env-name",
        "tls_skip_verify": "true",
    }


def test_environment_overrides_transit_settings_except_address_and_token():
    file_settings = {
        "address": "https://file",
        "token": "file",
        "key_name": "file",
        "mount_path": "file",
        "namespace": "f",
    }
    resolved = resolve_settings("transit", TRANSIT, **file_settings)
    assert (resolved["address"], resolved["token"]) == ("https://file", "file")
    assert (resolved["key_name"], resolved["mount_path"], resolved["namespace"]) == (
        "env-key",
        "env-mount",
        "env-namespace",
    )
    assert resolve_settings("transit", TRANSIT, address="", token="")["token"] == "env-token"


def test_tls_settings_of_file_and_environment_are_not_mixed():
    resolved = resolve_settings("transit", TRANSIT, tls_server_name="file")
    assert {name: value for name, value in resolved.items() if name.startswith("tls_")} == {"tls_server_name": "file"}


def test_openbao_environment_variables_take_precedence():
    assert resolve_settings("transit", {**TRANSIT, "BAO_TOKEN": "bao"})["token"] == "bao"


def test_environment_overrides_awskms_settings_unless_disallowed():
    assert resolve_settings("awskms", AWS) == {
        "region": "env-region",
        "access_key": "env-access",
        "secret_key": "env-secret",
        "session_token": "",
        "endpoint": "https://env.kms",
        "kms_key_id": "env-id",
    }
    file_settings = {
        "region": "file",
        "access_key": "file",
        "secret_key": "file",
        "session_token": "file",
        "kms_key_id": "f",
    }
    assert resolve_settings("awskms", AWS, **file_settings)["session_token"] == ""
    assert resolve_settings("awskms", {**AWS, "AWS_SESSION_TOKEN": "env"}, **file_settings)["session_token"] == "env"
    assert resolve_settings("awskms", AWS, **file_settings)["kms_key_id"] == "env-id"
    assert resolve_settings("awskms", {"AWS_DEFAULT_REGION": "second"}) == {"region": "second"}
    assert resolve_settings("awskms", AWS, disallow_env_vars="true", region="file") == {
        "disallow_env_vars": "true",
        "region": "file",
    }


@pytest.mark.parametrize("missing", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
def test_incomplete_aws_key_pair_in_the_environment_is_ignored(missing):
    environ = {name: value for name, value in AWS.items() if name != missing}
    resolved = resolve_settings("awskms", environ, access_key="file", secret_key="file")
    assert (resolved["access_key"], resolved["secret_key"]) == ("file", "file")


def test_disabled_seal_takes_only_missing_settings_from_the_environment():
    old = {"address": "https://old", "key_name": "old", "mount_path": "transit", "token": "old"}
    assert resolve_settings("transit", TRANSIT, disabled=True, **old)["key_name"] == "old"
    assert resolve_settings("transit", TRANSIT, disabled=True, **old)["namespace"] == "env-namespace"
    resolved = resolve_settings("awskms", AWS, disabled=True, kms_key_id="old", access_key="old", secret_key="old")
    assert (resolved["kms_key_id"], resolved["access_key"], resolved["region"]) == ("old", "old", "env-region")
    assert resolve_settings("awskms", AWS, disabled=True, kms_key_id="old")["access_key"] == "env-access"


@pytest.mark.parametrize("kind", ["shamir", "static", "vendor"])
def test_other_seal_types_ignore_the_environment(kind):
    assert resolve_settings(kind, {**TRANSIT, **AWS}, a="b") == {"a": "b"}


def test_repr_hides_values_from_the_environment():
    assert "env-token" not in repr(apply_seal_environment(SealConfig("transit"), TRANSIT))
