"""hvac and the manual's example use the ldap secrets engine on a real directory."""

import hvac.exceptions as errors
import pytest
from support.harness.manual import PROJECT, Step, read_steps, run_on_dev_server
from support.servers.managed_directory import MANAGER_PASSWORD, create_managed_tree


async def test_every_hvac_call_of_the_ldap_engine_succeeds(root, unique, slapd):
    tree, mount = await create_managed_tree(slapd), unique("ldap")
    root.sys.enable_secrets_engine("ldap", path=mount)
    ldap, at = root.secrets.ldap, {"mount_point": mount}
    ldap.configure(**tree.config | {"url": slapd.url}, starttls=True, **at)
    assert ldap.read_config(**at)["data"]["binddn"] == tree.dn("vault")
    assert ldap.rotate_root(**at).status_code == 204
    assert not await tree.accepts("vault", MANAGER_PASSWORD)
    ldap.create_or_update_static_role("app", "app", tree.dn("app"), "1h", **at)
    ldap.create_or_update_static_role("app", rotation_period="2h", **at)
    assert ldap.read_static_role("app", **at)["data"]["rotation_period"] == 7200
    assert ldap.list_static_roles(**at)["data"]["keys"] == ["app"]
    first = ldap.generate_static_credentials("app", **at)["data"]
    ldap.rotate_static_credentials("app", **at)
    second = ldap.generate_static_credentials("app", **at)["data"]
    assert second["last_password"] == first["password"]
    assert await tree.accepts("app", second["password"])
    ldap.delete_static_role("app", **at)
    with pytest.raises(errors.InvalidPath):
        ldap.read_static_role("app", **at)
    root.sys.disable_secrets_engine(mount)


async def test_ldap_engine_documentation_examples_run_unmodified(slapd, tmp_path):
    tree = await create_managed_tree(slapd)
    (tmp_path / "ldap-ca.pem").write_text(slapd.ca_pem)
    (tmp_path / "ldap-password").write_text(MANAGER_PASSWORD)
    variables = Step(f"LDAP_URL={slapd.tls_url} BASE={tree.base}\n")
    run_on_dev_server([variables, *read_steps(PROJECT / "docs/reference/engines/ldap.md")], tmp_path)
    assert not await tree.accepts("app", "app-pw")
