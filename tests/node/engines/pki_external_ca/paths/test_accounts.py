"""Accounts: their creation, import, rotation and deletion, also when a response is lost."""

import pytest
from support.fakes.public_ca.ca import build_problem
from support.fakes.public_ca.mount import NAME, ROLE_FIELDS
from support.fakes.scripted_http import DISCONNECT, respond
from support.samples.certificates import Issued

from strongroom_node.engines.pki_external_ca import engine
from strongroom_node.engines.pki_external_ca.engine import STAGED_KEY_TTL_SECONDS
from strongroom_node.engines.pki_external_ca.paths import accounts
from strongroom_node.engines.pki_external_ca.records import STAGED_KEYS
from strongroom_node.sdk.acme.client import ACMEClient
from strongroom_node.sdk.acme.keys import AccountKey, generate_key
from strongroom_node.sdk.crypto.certificates import encode_pem
from strongroom_node.sdk.errors import BadRequest, UpstreamFailed

PATH = "config/acme-account/main"


def lose_response(_response):
    return DISCONNECT


async def test_account_is_created_once_although_a_response_is_lost(empty_mount):
    ca = empty_mount.ca
    ca.eab_keys = {"kid": b"0123456789abcdef"}
    fields = {"directory_url": ca.directory_url, "email_contacts": "ops@example.test", "key_type": "ec-384"}
    with pytest.raises(BadRequest, match="externalAccountRequired"):
        await empty_mount.call("update", PATH, **fields)
    assert empty_mount.engine.view.list_page() == []
    fields |= {"eab_kid": "kid", "eab_key": "MDEyMzQ1Njc4OWFiY2RlZg=="}
    ca.faults["new-account"] = [lose_response]
    with pytest.raises(UpstreamFailed):
        await empty_mount.call("update", PATH, **fields)
    assert await empty_mount.find("read", PATH) is None
    data = await empty_mount.call("update", PATH, **fields)
    assert list(ca.accounts) == [data["acme_account_key_id"]]
    assert data["account_keys"]["0"]["key_type"] == "ec-384"
    assert empty_mount.engine.view.list_page() == ["account/"]
    response = await empty_mount.node.request("update", f"public/{PATH}", **fields)
    assert "eab_key have no effect" in response.warnings[0]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"directory_url": ""}, "directory_url is required"),
        ({"directory_url": "http://ca.example.test"}, "not an HTTPS URL"),
        ({"email_contacts": "ops"}, "must be email addresses"),
        ({"key_type": "rsa-1024"}, "key_type must be"),
        ({"trusted_ca": "text"}, "trusted_ca is not a PEM"),
        ({"eab_kid": "kid"}, "set together"),
    ],
)
async def test_invalid_account_is_rejected_without_a_request(empty_mount, fields, message):
    with pytest.raises(BadRequest, match=message):
        await empty_mount.call("update", PATH, **{"directory_url": empty_mount.ca.directory_url} | fields)
    assert empty_mount.ca.requests == []


async def test_update_changes_the_contacts_but_neither_the_ca_nor_the_key(mount):
    mount.ca.faults["account"] = [build_problem(400, "invalidContact")]
    for fields, message in (
        ({"directory_url": mount.ca.directory_url + "2"}, "cannot be changed"),
        ({"key_type": "ec-521"}, "use rotate-key"),
        ({"email_contacts": "new@example.test"}, "invalidContact"),
    ):
        with pytest.raises(BadRequest, match=message):
            await mount.call("update", PATH, **fields)
    assert (await mount.call("update", PATH, email_contacts="new@example.test"))["email_contacts"] == (
        "new@example.test",
    )
    assert [account["contact"] for account in mount.ca.accounts.values()] == [["mailto:new@example.test"]]
    await mount.ca.close()
    assert (await mount.call("update", PATH, trusted_ca=mount.ca.issuer.pem))["trusted_ca"] == mount.ca.issuer.pem


async def test_import_continues_an_account_of_the_ca(mount, monkeypatch):
    key = generate_key("ec-256")
    fields = {"directory_url": mount.ca.directory_url, "account_key": Issued(None, key).key_pem}
    with pytest.raises(BadRequest, match="has no account"):
        await mount.call("update", "config/acme-account/old/import", **fields)
    with pytest.raises(BadRequest, match="account_key is invalid"):
        await mount.call("update", "config/acme-account/old/import", **fields | {"account_key": "text"})
    await ACMEClient(mount.ca.directory_url, AccountKey(key)).register(["ops@example.test"])
    with pytest.raises(BadRequest, match="already exists"):
        await mount.call("update", f"{PATH}/import", **fields)
    data = await mount.call("update", "config/acme-account/old/import", **fields)
    assert data["email_contacts"] == ("ops@example.test",)
    await mount.call("update", "role/old", **ROLE_FIELDS | {"acme_account_name": "old"})
    assert (await mount.order(role="old"))["order_status"] == "completed"
    monkeypatch.setattr(accounts, "ACCOUNTS_MAX", 2)
    with pytest.raises(BadRequest, match="limit of 2"):
        await mount.call("update", "config/acme-account/third/import", **fields)


async def test_rotated_key_signs_the_next_order(mount, monkeypatch):
    data = await mount.call("update", f"{PATH}/rotate-key", key_type="ec-521")
    assert (data["old_active_key_version"], data["new_active_key_version"]) == (0, 1)
    assert (await mount.order())["order_status"] == "completed"
    assert (await mount.call("read", PATH))["key_type"] == "ec-521"
    monkeypatch.setattr(accounts, "KEY_VERSIONS_MAX", 2)
    for path, message in ((PATH, "at most 2 keys"), ("config/acme-account/missing", "does not exist")):
        with pytest.raises(BadRequest, match=message):
            await mount.call("update", f"{path}/rotate-key")


@pytest.mark.parametrize(("fault", "version"), [(lose_response, 1), (respond(503), 0)])
async def test_account_works_after_a_rotation_with_an_unknown_outcome(mount, fault, version):
    mount.ca.faults["key-change"] = [fault]
    with pytest.raises(UpstreamFailed):
        await mount.call("update", f"{PATH}/rotate-key")
    assert (await mount.order())["order_status"] == "completed"
    assert (await mount.call("read", PATH))["active_key_version"] == version
    assert bool(STAGED_KEYS.names(mount.engine.view)) == (version == 0)
    await mount.run(STAGED_KEY_TTL_SECONDS)
    await mount.order()
    assert STAGED_KEYS.names(mount.engine.view) == []


async def test_account_works_after_the_ca_has_rejected_a_type_of_key(mount):
    mount.ca.rejected_curves = {"P-521"}
    with pytest.raises(BadRequest, match="badPublicKey"):
        await mount.call("update", f"{PATH}/rotate-key", key_type="ec-521")
    assert (await mount.order())["order_status"] == "completed"
    mount.ca.faults["new-account"] = [respond(404)]  # no answer about the staged key
    with pytest.raises(UpstreamFailed):
        await mount.call("update", f"{PATH}/rotate-key")
    assert (await mount.call("update", f"{PATH}/rotate-key"))["new_active_key_version"] == 1


async def test_key_of_an_abandoned_account_is_deleted(mount):
    for name in ("first", "second"):
        mount.ca.faults["new-account"] = [respond(500)]
        mount.node.time += STAGED_KEY_TTL_SECONDS
        with pytest.raises(UpstreamFailed):
            await mount.call("update", f"config/acme-account/{name}", directory_url=mount.ca.directory_url)
    assert STAGED_KEYS.names(mount.engine.view) == ["second"]


async def test_unfinished_accounts_are_limited_without_blocking_a_retry_or_a_rotation(mount, monkeypatch):
    monkeypatch.setattr(engine, "ACCOUNTS_MAX", 1)
    mount.ca.faults["new-account"] = [respond(500)]
    for name, error_type in (("first", UpstreamFailed), ("second", BadRequest)):
        with pytest.raises(error_type):
            await mount.call("update", f"config/acme-account/{name}", directory_url=mount.ca.directory_url)
    assert await mount.call("update", f"{PATH}/rotate-key")
    assert await mount.call("update", "config/acme-account/first", directory_url=mount.ca.directory_url)


async def test_deleting_a_second_import_of_a_key_keeps_the_account_active(mount):
    account_key = encode_pem("PRIVATE KEY", mount.engine.require_account("main").key)
    fields = {"directory_url": mount.ca.directory_url, "trusted_ca": "\ufeff" + mount.ca.issuer.pem}
    await mount.call("update", "config/acme-account/copy/import", account_key=account_key, **fields)
    await mount.call("delete", "config/acme-account/copy")
    assert (await mount.order())["order_status"] == "completed"


async def test_forced_rotation_makes_an_active_order_use_the_new_key(mount):
    mount.zone.secondary_values = {}
    status = await mount.order()
    with pytest.raises(BadRequest, match="active orders"):
        await mount.call("update", f"{PATH}/rotate-key")
    await mount.call("update", f"{PATH}/rotate-key", force=True)
    mount.zone.secondary_values = mount.zone.values
    await mount.run(60)
    assert (await mount.read_status(status["order_id"]))["order_status"] == "completed"
    assert mount.zone.list_values() == {}


async def test_order_survives_a_rotation_between_two_of_its_requests(mount):
    async def rotate(response):
        await mount.call("update", f"{PATH}/rotate-key", force=True)
        return response

    mount.ca.faults["order"] = [rotate]
    assert (await mount.order(NAME))["order_status"] == "completed"


@pytest.mark.parametrize("is_reachable", [True, False])
async def test_unused_account_is_deleted_and_deactivated_if_possible(mount, is_reachable):
    with pytest.raises(BadRequest, match='in use by the role "web"'):
        await mount.call("delete", PATH)
    await mount.call("delete", "role/web")
    if not is_reachable:
        await mount.ca.close()
    response = await mount.node.request("delete", f"public/{PATH}")
    assert (response is None) == is_reachable
    assert [account["status"] == "deactivated" for account in mount.ca.accounts.values()] == [is_reachable]
    assert await mount.find("read", PATH) is await mount.find("delete", PATH) is None
