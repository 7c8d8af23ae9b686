"""`sys/external-keys`."""

import pytest
from support.harness.namespaces import create_namespaces

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.system import external_keys

CONFIGS = "sys/external-keys/configs"
REMOTE = {"plugin": "transit", "address": "http://127.0.0.1:1", "token": "marked-token"}
KEY = {"name": "ca", "version": 1, "verify": False}


async def test_patch_keeps_credentials_and_read_redacts_them(node):
    await node.request("update", f"{CONFIGS}/r", "root", REMOTE | {"namespace": "a", "tls_client_key_bytes": "marked"})
    await node.request("patch", f"{CONFIGS}/r", namespace=None, mount_path="t")
    data = (await node.request("read", f"{CONFIGS}/r")).data
    assert data == REMOTE | {"token": "(redacted)", "tls_client_key_bytes": "(redacted)", "mount_path": "t"}
    assert "is a placeholder" in str(await node.expect_error("update", f"{CONFIGS}/r", "root", data))


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"plugin": ""}, 'missing required field "plugin"'),
        ({"plugin": "os"}, "unknown plugin: os"),
        ({"token": ""}, "missing required parameter 'token'"),
        ({"token": "a\nb"}, "printable ASCII"),
        ({"tls_ca_cert": "ca.pem"}, "invalid keys: tls_ca_cert"),
        ({"address": "unix:///agent.sock"}, "address is not a valid HTTP"),
        ({"mount_path": "a/../sys"}, "mount_path"),
        ({"address": "https://127.0.0.1:1", "tls_ca_cert_bytes": "x"}, "not valid PEM"),
    ],
)
async def test_invalid_config_is_rejected_even_without_verify(node, fields, message):
    error = await node.expect_error("update", f"{CONFIGS}/r", "root", REMOTE | fields, verify=False)
    assert isinstance(error, BadRequest)
    assert message in str(error)


async def test_key_is_verified_unless_verify_is_false(node, hsm):
    await node.request("update", f"{CONFIGS}/r", plugin="fake")
    assert "no such key" in str(await node.expect_error("update", f"{CONFIGS}/r/keys/k", name="k"))
    hsm.is_down = True
    assert "verify=false" in str(await node.expect_error("update", f"{CONFIGS}/r/keys/k", name="k"))
    await node.request("update", f"{CONFIGS}/r/keys/k", name="k", verify=False)
    assert (await node.request("read", f"{CONFIGS}/r/keys/k")).data == {"name": "k"}


async def test_deleting_a_config_deletes_only_its_own_keys_and_grants(node):
    for name in ("r", "r2"):
        await node.request("update", f"{CONFIGS}/{name}", "root", REMOTE)
        await node.request("update", f"{CONFIGS}/{name}/keys/k", **KEY)
        await node.request("update", f"{CONFIGS}/{name}/keys/k/grants/app")
    await node.request("delete", f"{CONFIGS}/r")
    await node.request("update", f"{CONFIGS}/r", "root", REMOTE)
    assert "not found" in str(await node.expect_error("list", f"{CONFIGS}/r/keys/k/grants"))
    assert (await node.request("list", f"{CONFIGS}/r2/keys/k/grants")).data == {"keys": ["app/"]}


async def test_namespace_has_its_own_configs(node):
    await create_namespaces(node, "team")
    await node.request("update", f"{CONFIGS}/root", "root", REMOTE)
    await node.request("update", f"team/{CONFIGS}/own", "root", REMOTE)
    assert (await node.request("list", f"team/{CONFIGS}")).data == {"keys": ["own"]}
    assert (await node.request("list", CONFIGS)).data == {"keys": ["root"]}


async def test_config_key_and_grant_limits_reject_new_records_but_allow_updates(node, monkeypatch):
    for name in ("CONFIGS_MAX", "KEYS_MAX", "GRANTS_MAX"):
        monkeypatch.setattr(external_keys, name, 1)
    for path, fields in (
        (f"{CONFIGS}/", REMOTE),
        (f"{CONFIGS}/app/keys/", KEY),
        (f"{CONFIGS}/app/keys/app/grants/", {}),
    ):
        for _ in range(2):
            await node.request("update", f"{path}app", "root", fields)
        assert "at most 1" in str(await node.expect_error("update", f"{path}secret", "root", fields))


async def test_api_cannot_name_a_pkcs11_library_by_path(node, tmp_path):
    config = {"plugin": "pkcs11", "lib": str(tmp_path / "library.so"), "token_label": "ca", "pin": "1234"}
    assert "unknown library alias" in str(await node.expect_error("update", f"{CONFIGS}/r", "root", config))


@pytest.mark.guarantee(label="G55")
async def test_patch_cannot_send_the_stored_token_to_another_address(node):
    await node.request("update", f"{CONFIGS}/r", "root", REMOTE)
    other = {"address": "http://127.0.0.1:2"}
    assert "verification changes: token" in str(await node.expect_error("patch", f"{CONFIGS}/r", "root", other))
    await node.request("patch", f"{CONFIGS}/r", "root", other, token="new")


@pytest.mark.parametrize("change", [{"tls_skip_verify": True}, {"tls_server_name": "a"}, {"tls_ca_cert_bytes": "a"}])
async def test_patch_cannot_change_tls_verification_while_reusing_the_stored_token(node, change):
    await node.request("update", f"{CONFIGS}/r", "root", REMOTE)
    assert "verification changes: token" in str(await node.expect_error("patch", f"{CONFIGS}/r", "root", change))


async def test_node_that_lacks_the_pkcs11_library_reports_the_connection_as_failed(node):
    node.core.config.pkcs11_libraries["vendor"] = "/nonexistent/library.so"
    await node.request("update", f"{CONFIGS}/r", plugin="pkcs11", lib="vendor", slot=1, pin="1234", verify=False)
    node.core.config.pkcs11_libraries.clear()
    assert "unknown library alias" in str(await node.expect_error("update", f"{CONFIGS}/r/keys/k", label="k"))
    assert (await node.request("read", "sys/connections")).data["connections"][0]["state"] == "refused"
