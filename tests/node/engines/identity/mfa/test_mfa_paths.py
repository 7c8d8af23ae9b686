"""Login MFA methods, enforcements and secrets, in the format of Vault's responses."""

import base64

import pytest
from support.harness.mounted import build_mount

from strongroom_node.sdk.errors import BadRequest

USERPASS = build_mount("userpass", is_auth=True)
UNKNOWN_ID = "11111111-2222-3333-4444-555555555555"
DUO = {"secret_key": "s", "integration_key": "i", "api_hostname": "api-1.duosecurity.com"}
OKTA = {"org_name": "acme", "api_token": "t"}


def build_pingid_settings(**changes):
    lines = {"use_base64_key": "aGVs+G8=", "token": "t", "org_alias": "o", "idp_url": "https://idp.example/pingid"}
    text = "#made by PingOne\n\n" + "\n".join(f"{name}={value}" for name, value in (lines | changes).items() if value)
    return {"settings_file_base64": base64.b64encode(text.encode()).decode()}


async def create_method(identity, kind="totp", **data):
    return (await identity.body("update", f"mfa/method/{kind}", data or {"issuer": "i"}))["method_id"]


async def test_totp_method_can_be_created_read_updated_and_deleted(identity):
    method = await create_method(identity, issuer="i", method_name="phone", digits=8, period="45s")
    data = await identity.body("read", f"mfa/method/totp/{method}")
    assert data == {
        "algorithm": "SHA1",
        "digits": 8,
        "id": method,
        "issuer": "i",
        "key_size": 20,
        "max_validation_attempts": 5,
        "name": "phone",
        "namespace_id": "root",
        "namespace_path": "",
        "period": 45,
        "qr_size": 200,
        "skew": 1,
        "type": "totp",
    }
    assert await identity.body("read", f"mfa/method/{method}") == data
    assert await create_method(identity, issuer="j", method_name="phone") == method
    assert await identity.request("update", f"mfa/method/totp/{method}", {"issuer": "k"}) is None
    data = await identity.body("read", f"mfa/method/{method}")
    assert (data["name"], data["issuer"], data["digits"]) == ("phone", "k", 6)
    for _ in range(2):
        await identity.request("delete", f"mfa/method/totp/{method}")
    assert await identity.request("read", f"mfa/method/{method}") is None


@pytest.mark.parametrize(
    ("kind", "fields", "expected"),
    [
        ("duo", {**DUO, "push_info": "a=b"}, {"api_hostname": "api-1.duosecurity.com", "pushinfo": "a=b"}),
        ("okta", OKTA, {"org_name": "acme", "base_url": "okta.com"}),
        ("okta", {**OKTA, "production": False}, {"base_url": "oktapreview.com"}),
        ("pingid", build_pingid_settings(), {"org_alias": "o", "idp_url": "https://idp.example/pingid"}),
    ],
)
async def test_reading_a_third_party_mfa_method_omits_its_credentials(identity, kind, fields, expected):
    method = await create_method(identity, kind, **fields)
    data = await identity.body("read", f"mfa/method/{kind}/{method}")
    assert expected.items() <= data.items()
    assert not {"secret_key", "integration_key", "api_token", "token", "key", "use_base64_key"} & data.keys()
    assert (await identity.body("list", f"mfa/method/{kind}"))["key_info"] == {method: data}
    assert (await identity.body("list", "mfa/method"))["keys"] == [method]
    with pytest.raises(BadRequest, match="failed to find the method ID under MFA type totp"):
        await identity.request("read", f"mfa/method/totp/{method}")


@pytest.mark.parametrize(
    ("kind", "data", "message"),
    [
        ("totp", {}, "issuer must be set"),
        ("totp", {"issuer": "i", "period": 0}, "period must be greater than zero"),
        ("totp", {"issuer": "i", "key_size": 0}, "key_size must be greater than zero"),
        ("totp", {"issuer": "i", "key_size": 1000}, "key_size must be at most"),
        ("totp", {"issuer": "i", "algorithm": "MD5"}, "unrecognized algorithm"),
        ("totp", {"issuer": "i", "digits": 7}, "digits can only be 6 or 8"),
        ("totp", {"issuer": "i", "skew": 2}, "skew must be 0 or 1"),
        ("totp", {"issuer": "i", "qr_size": 100_000}, "qr_size"),
        ("totp", {"issuer": "i", "max_validation_attempts": -1}, "max_validation_attempts must be greater"),
        ("duo", {"secret_key": "s", "integration_key": "i"}, "api_hostname is empty"),
        ("duo", {**DUO, "api_hostname": "evil.example/x?"}, "invalid host name"),
        ("duo", {**DUO, "api_hostname": "user@evil.example"}, "invalid host name"),
        ("duo", {**DUO, "username_format": "{{identity.entity.name"}, "username_format"),
        ("okta", {"org_name": "acme"}, "api_token must be set"),
        ("okta", {**OKTA, "org_name": "evil.example/"}, "invalid host name"),
        ("pingid", {}, "settings_file_base64 is empty"),
        ("pingid", {"settings_file_base64": "!!"}, "illegal base64 data"),
        ("pingid", {"settings_file_base64": "aGVsbG8="}, "not in key=value format"),
        ("pingid", build_pingid_settings(token=""), "is missing token"),
        ("pingid", build_pingid_settings(idp_url="http://idp.example"), "https"),
        ("pingid", build_pingid_settings(use_base64_key="é"), "not valid base64"),
    ],
)
async def test_invalid_method_is_rejected(identity, kind, data, message):
    with pytest.raises(BadRequest, match=message):
        await identity.request("update", f"mfa/method/{kind}", data)


async def test_method_write_with_a_conflicting_name_type_or_id_is_rejected(identity):
    phone = await create_method(identity, issuer="i", method_name="phone")
    other = await create_method(identity, issuer="i")
    for path, data in (
        ("duo", {**DUO, "method_name": "phone"}),
        (f"totp/{other}", {"issuer": "i", "method_name": "phone"}),
        (f"duo/{phone}", DUO),
        (f"totp/{UNKNOWN_ID}", {"issuer": "i"}),
    ):
        with pytest.raises(BadRequest, match="MFA method"):
            await identity.request("update", f"mfa/method/{path}", data)


async def test_login_enforcement_can_be_created_read_updated_and_deleted(identity):
    method = await create_method(identity)
    fields = {"mfa_method_ids": [method], "auth_method_accessors": [USERPASS.accessor]}
    assert await identity.request("update", "mfa/login-enforcement/all", fields) is None
    data = await identity.body("read", "mfa/login-enforcement/all")
    empty_targets = {"auth_method_types": [], "identity_entity_ids": [], "identity_group_ids": []}
    assert data == {
        **fields,
        **empty_targets,
        "id": data["id"],
        "name": "all",
        "namespace_id": "root",
        "namespace_path": "",
    }
    assert await identity.body("list", "mfa/login-enforcement") == {"keys": ["all"], "key_info": {"all": data}}
    with pytest.raises(BadRequest, match="methodID is still used by an enforcement configuration with ID"):
        await identity.request("delete", f"mfa/method/totp/{method}")
    await identity.request(
        "update", "mfa/login-enforcement/all", {"mfa_method_ids": [method], "auth_method_types": ["ldap"]}
    )
    changed = await identity.body("read", "mfa/login-enforcement/all")
    assert (changed["id"], changed["auth_method_accessors"]) == (data["id"], [USERPASS.accessor]), (
        "an omitted target stays"
    )
    await identity.request("update", "mfa/login-enforcement/all", {"auth_method_accessors": None})
    assert await identity.body("read", "mfa/login-enforcement/all") == {**changed, "auth_method_accessors": []}
    with pytest.raises(BadRequest, match="must be specified"):
        await identity.request("update", "mfa/login-enforcement/all", {"auth_method_types": []})
    await identity.request("delete", "mfa/login-enforcement/all")
    assert await identity.request("read", "mfa/login-enforcement/all") is None


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ({"auth_method_types": ["ldap"], "mfa_method_ids": []}, "missing method ids"),
        ({}, "One of auth_method_accessors, auth_method_types, identity_group_ids, identity_entity_ids must be"),
        ({"auth_method_types": ["ldap"], "mfa_method_ids": ["x"]}, "method ids doesn't exist"),
        ({"auth_method_types": ["ladp"]}, "auth method types provided is invalid"),
        ({"auth_method_accessors": ["kv_0a1b2c3d"]}, "auth method accessors provided is invalid"),
        ({"identity_entity_ids": [UNKNOWN_ID]}, "entity ids doesn't exist"),
        ({"identity_group_ids": ["x"]}, "group ids doesn't exist"),
    ],
)
async def test_enforcement_without_valid_methods_and_targets_is_rejected(identity, data, message):
    method = await create_method(identity)
    with pytest.raises(BadRequest, match=message):
        await identity.request("update", "mfa/login-enforcement/all", {"mfa_method_ids": [method], **data})


@pytest.mark.parametrize("kind", ["group", "entity"])
async def test_enforcement_with_a_deleted_target_can_be_changed_but_accepts_no_new_unknown_one(identity, kind):
    field, path = f"identity_{kind}_ids", "mfa/login-enforcement/all"
    deleted, added = [(await identity.body("update", kind, {"name": name}))["id"] for name in ("deleted", "added")]
    await identity.request("update", path, {"mfa_method_ids": [await create_method(identity)], field: [deleted]})
    await identity.request("delete", f"{kind}/id/{deleted}")
    await identity.request("update", path, {field: [deleted, added]})
    assert added in (await identity.body("read", path))[field]
    with pytest.raises(BadRequest, match="ids doesn't exist"):
        await identity.request("update", path, {field: [deleted, UNKNOWN_ID]})


async def test_totp_secret_is_returned_only_when_it_is_generated(identity):
    method = await create_method(identity, issuer="i", method_name="phone")
    entity = (await identity.body("update", "entity", {"name": "ann"}))["id"]
    fields = {"method_id": method, "entity_id": entity}
    data = await identity.body("update", "mfa/method/totp/admin-generate", fields)
    assert data["url"].startswith(f"otpauth://totp/i:{entity}?")
    assert base64.b64decode(data["barcode"]).startswith(b"\x89PNG")
    repeated = await identity.request("update", "mfa/method/totp/admin-generate", fields)
    assert (repeated.data, repeated.warnings) == (None, ['Entity already has a secret for MFA method "phone"'])
    assert await identity.request("update", "mfa/method/totp/admin-destroy", fields) is None
    renewed = await identity.body("update", "mfa/method/totp/admin-generate", fields)
    assert renewed["url"] != data["url"]
    await identity.request("delete", f"mfa/method/totp/{method}")
    assert identity.engine.store.mfa.view.walk() == []


async def test_invalid_totp_secret_request_is_rejected(identity):
    small = await create_method(identity, issuer="i", qr_size=20)
    duo = await create_method(identity, "duo", **DUO)
    entity = (await identity.body("update", "entity", {"name": "ann"}))["id"]
    for path, data, message in (
        ("admin-generate", {}, "missing method ID"),
        ("admin-generate", {"method_id": UNKNOWN_ID, "entity_id": entity}, "does not exist"),
        ("admin-generate", {"method_id": duo, "entity_id": entity}, "the MFA method is not of type TOTP"),
        ("admin-generate", {"method_id": small}, "missing entity ID"),
        ("admin-destroy", {"method_id": small, "entity_id": "x"}, "invalid entity ID"),
        ("generate", {"method_id": small}, "missing entityID"),
        ("admin-generate", {"method_id": small, "entity_id": entity}, "change qr_size"),
    ):
        with pytest.raises(BadRequest, match=message):
            await identity.request("update", f"mfa/method/totp/{path}", data)
    assert not identity.engine.store.mfa.has_secret(small, entity)


async def test_an_enforcement_for_the_token_method_needs_another_target_and_gets_a_warning(identity):
    fields = {"mfa_method_ids": [await create_method(identity)], "auth_method_types": ["token"]}
    with pytest.raises(BadRequest, match="would protect nothing"):
        await identity.request("update", "mfa/login-enforcement/a", fields)
    fields["auth_method_types"] = ["token", "userpass"]
    (warning,) = (await identity.request("update", "mfa/login-enforcement/a", fields)).warnings
    assert "no effect" in warning
    assert (await identity.body("read", "mfa/login-enforcement/a"))["auth_method_types"] == ["token", "userpass"]


async def test_an_update_keeps_an_omitted_username_format(identity):
    template = "{{identity.entity.id}}"
    path = (
        f"mfa/method/duo/{await create_method(identity, 'duo', **DUO, method_name='phone', username_format=template)}"
    )
    await identity.request("update", path, DUO)
    await identity.request("update", "mfa/method/duo", {**DUO, "method_name": "phone"})
    assert (await identity.body("read", path))["username_format"] == template
    await identity.request("update", path, {**DUO, "username_format": ""})
    assert (await identity.body("read", path))["username_format"] == ""
