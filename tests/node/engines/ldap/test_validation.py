"""Configurations, roles and templates that are rejected without a directory."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.harness.node import running_node

from strongroom_node.engines.ldap.records import Role
from strongroom_node.engines.ldap.templates import build_template_values, generate_username, render_account_ldifs
from strongroom_node.sdk.errors import BadRequest

CONFIG = {"url": "ldap://127.0.0.1:1", "binddn": "cn=vault", "bindpass": "pw"}
ROLE = {
    "creation_ldif": "dn: cn={{.Username}},dc=org\nsn: {{.DisplayName}}",
    "deletion_ldif": "dn: a\nchangetype: delete",
}


@pytest.fixture
async def unconfigured():
    async with running_node() as node:
        await node.request("update", "sys/mounts/ldap", type="openldap")
        yield node


@pytest.mark.parametrize(
    ("path", "fields", "message"),
    [
        ("config", CONFIG | {"bindpass": ""}, "bindpass are required"),
        ("config", CONFIG | {"schema": "odd"}, "schema must be"),
        ("config", CONFIG | {"userattr": "cn=*)(sn"}, "userattr must be"),
        ("config", CONFIG | {"credential_type": "phrase"}, "for the schema racf"),
        ("config", CONFIG | {"length": 20, "password_policy": "p"}, "cannot set both"),
        ("config", CONFIG | {"rotation_schedule": "never"}, "five fields"),
        ("role/a", ROLE | {"deletion_ldif": ""}, "missing deletion_ldif"),
        ("role/a", ROLE | {"creation_ldif": "dn: {{.Name}}"}, "invalid creation_ldif: line 1"),
        ("role/a", ROLE | {"rollback_ldif": "# nothing"}, "invalid rollback_ldif: it must have 1 to 100"),
        ("role/a", ROLE | {"creation_ldif": "dn: a\ncn: {{ truncate 0 .Username }}"}, "max length must be"),
        ("role/a", ROLE | {"creation_ldif": "dn: a\n{{ range 99999999 }}{{ end }}"}, "steps"),
        ("role/a", ROLE | {"creation_ldif": 'dn: a\ncn: {{ utf16le "é" }}'}, "binary values must be base64-encoded"),
        ("role/a", ROLE | {"username_template": "a,ou=b"}, "would need escaping"),
        ("static-role/a", {"username": "a", "rotation_period": 60}, "write ldap/config first"),
        ("library/a", {"service_account_names": "a", "ttl": "25h"}, "may not be less than ttl"),
        ("library/manage/a", {"service_account_names": "a"}, "cannot start with manage/"),
    ],
)
async def test_invalid_write_is_rejected_with_its_reason(unconfigured, path, fields, message):
    with pytest.raises(BadRequest, match=message):
        await unconfigured.request("update", f"ldap/{path}", **fields)


async def test_mount_enabled_as_openldap_reports_openldap_as_its_type(unconfigured):
    assert (await unconfigured.request("read", "sys/mounts/ldap")).data["type"] == "openldap"


async def test_config_field_that_only_the_auth_method_uses_gets_a_warning(unconfigured):
    assert "groupdn" in (await unconfigured.request("update", "ldap/config", **CONFIG, groupdn="ou=groups")).warnings[0]


@pytest.mark.guarantee(label="G45")
@given(st.text(min_size=1, max_size=100))
def test_display_name_cannot_inject_ldif_records_attributes_or_rdns(display_name):
    role = Role(**ROLE)
    username = generate_username(role, "app", display_name, 0)
    (record,) = render_account_ldifs(
        role, build_template_values(username, "pw", "app", display_name, (0, 0))
    ).creation.records
    assert (record.dn.count(","), record.dn.count("="), list(record.attributes)) == (1, 2, ["sn"])
    assert len(record.attributes["sn"][0].decode()) == len(display_name)


async def test_config_write_requires_bindpass_again_only_if_a_server_url_is_added(unconfigured):
    both = "ldap://127.0.0.1:1,ldap://127.0.0.1:2"
    await unconfigured.request("update", "ldap/config", **CONFIG)
    assert "provide bindpass" in str(await unconfigured.expect_error("update", "ldap/config", url=both))
    await unconfigured.request("update", "ldap/config", url=both, bindpass="pw")
    await unconfigured.request("update", "ldap/config", url="ldap://127.0.0.1:2", starttls=True)
