"""A person without any second factor can enroll in TOTP during a login, and no other person can."""

import asyncio

import pytest
from support.fakes.authenticator import Authenticator

from strongroom_node.sdk.errors import BadRequest, PermissionDenied

TOTP = "identity/mfa/method/totp"


async def write_method(party, name="app", *, is_enabled=True):
    fields = {"issuer": "x", "qr_size": 0, "method_name": name, "enable_self_enrollment": is_enabled}
    return (await party.root(TOTP, **fields))["method_id"]


async def self_enroll(node, login_id, method_id):
    response = await node.request("update", f"{TOTP}/self-enroll", "", mfa_request_id=login_id, mfa_method_id=method_id)
    assert response.data.keys() == {"url", "barcode"}
    return Authenticator(response.data["url"], node.now)


async def is_offered(person):
    methods = (await person.send_password()).mfa_requirement["mfa_constraints"]["all"]["any"]
    return methods[0].get("self_enrollment_enabled", False)


def has_secret(node, method_id, person):
    return node.core.components.identity.mfa.has_secret(method_id, person.entity_id)


@pytest.fixture
async def method_id(party, bob):
    method_id = await write_method(party)
    await party.enforce(method_id)
    return method_id


async def test_secret_is_stored_when_its_login_passes_with_it(node, bob, method_id):
    assert (await node.request("read", f"{TOTP}/{method_id}")).data["enable_self_enrollment"] is True
    assert await is_offered(bob)
    login_id = await bob.start_login()
    replaced = await self_enroll(node, login_id, method_id)
    app = await self_enroll(node, login_id, method_id)
    with pytest.raises(PermissionDenied, match="incorrect"):
        await bob.validate(login_id, replaced.passcode(), "app")
    with pytest.raises(PermissionDenied, match="not present"):
        await bob.validate(await bob.start_login(), app.passcode(), "app")
    assert not has_secret(node, method_id, bob)
    assert (await bob.validate(login_id, app.passcode(), "app")).client_token
    assert not await is_offered(bob)
    with pytest.raises(PermissionDenied, match="code already used"):
        await bob.validate(await bob.start_login(), app.passcode(), "app")
    assert (await bob.validate(await bob.start_login(), app.passcode(steps=1), "app")).client_token
    with pytest.raises(BadRequest, match="invalid request ID"):
        await self_enroll(node, login_id, method_id)


async def add_obstacle(party, bob, method_id, obstacle):
    if obstacle == "disabled":
        await write_method(party, is_enabled=False)
    elif obstacle == "passkey":
        await bob.enroll_by_invitation()
    elif obstacle == "service":
        fields = {"secret_key": "s", "integration_key": "i", "api_hostname": "duo.example.test"}
        duo_id = (await party.root("identity/mfa/method/duo", **fields))["method_id"]
        assert await is_offered(bob)
        await party.enforce(method_id, duo_id)
    else:
        await party.root(
            f"{TOTP}/admin-generate", method_id=await write_method(party, obstacle), entity_id=bob.entity_id
        )


@pytest.mark.parametrize("obstacle", ["disabled", "passkey", "service", "app", "other"])
async def test_self_enrollment_bypasses_no_factor_even_if_it_started_earlier(node, party, bob, method_id, obstacle):
    login_id = await bob.start_login()
    app = await self_enroll(node, login_id, method_id)
    await add_obstacle(party, bob, method_id, obstacle)
    assert not await is_offered(bob)
    with pytest.raises(PermissionDenied, match="self-enrollment is disabled for this method, or would bypass"):
        await self_enroll(node, await bob.start_login(), method_id)
    with pytest.raises(PermissionDenied):
        await bob.validate(login_id, app.passcode(), "app")
    assert has_secret(node, method_id, bob) == (obstacle == "app")


async def test_secret_is_not_stored_unless_every_enforcement_passes(node, party, bob, method_id):
    await party.enforce(name="second")
    login_id = await bob.start_login()
    app = await self_enroll(node, login_id, method_id)
    with pytest.raises(PermissionDenied, match="enforcement second"):
        await bob.validate(login_id, app.passcode(), "app")
    assert not has_secret(node, method_id, bob)


async def test_secret_of_a_method_that_the_login_did_not_use_is_not_stored(node, party, bob, method_id):
    unused_id = await write_method(party, "unused")
    login_id = await bob.start_login()
    await self_enroll(node, login_id, unused_id)
    await bob.validate(login_id, (await self_enroll(node, login_id, method_id)).passcode(), "app")
    assert not has_secret(node, unused_id, bob)


async def test_only_one_of_two_concurrent_self_enrollments_succeeds(node, bob, method_id):
    login_ids = [await bob.start_login() for _ in range(2)]
    apps = [await self_enroll(node, login_id, method_id) for login_id in login_ids]
    validations = (bob.validate(login_ids[step], apps[step].passcode(steps=step), "app") for step in range(2))
    results = await asyncio.gather(*validations, return_exceptions=True)
    assert sorted(type(result).__name__ for result in results) == ["Auth", "PermissionDenied"]
