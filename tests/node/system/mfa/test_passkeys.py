"""Adding or removing a passkey needs a second factor or an invitation: never a password or a token alone."""

import asyncio

import pytest
from support.fakes.authenticator import Authenticator
from support.fakes.passkey import USER_PRESENT, SoftwarePasskey, encode
from support.harness.usage import rule
from support.samples.passkeys import METHODS, ORIGIN

from strongroom_node.identity.mfa.passkeys import store
from strongroom_node.identity.mfa.passkeys.store import EntityPasskeys, Proof
from strongroom_node.identity.mfa.pending import PendingLogins
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.identity.mfa.validator import MFAValidator
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

NEEDS_PROOF = "needs an assertion of an enrolled passkey, or an administrator's invitation"


async def add_totp(person, *, may_enroll):
    party = person.party
    method_id = (await party.root("identity/mfa/method/totp", issuer="x", method_name="app", qr_size=0))["method_id"]
    secret = await party.root(
        "identity/mfa/method/totp/admin-generate", method_id=method_id, entity_id=person.entity_id
    )
    await party.write_method(enrollment_method_ids=[method_id] if may_enroll else [])
    return Authenticator(secret["url"], party.node.now)


async def test_person_adds_renames_and_removes_passkeys_with_a_passkey(node, party, ann):
    phone = SoftwarePasskey(ORIGIN)
    assert len((await ann.challenge("create"))["excludeCredentials"]) == 1
    phone_id = await ann.enroll(phone, name="phone", mfa_payload={party.method_id: [await ann.sign("enroll")]})
    await ann.call("rename", passkey_id=phone_id, name="téléphone")
    (method,) = (await node.request("read", "sys/mfa/webauthn/passkeys", ann.token)).data["methods"]
    assert [passkey["name"] for passkey in method["passkeys"]] == ["laptop", "téléphone"]
    assertion = phone.get(await ann.challenge("remove", passkey_id=ann.passkey_id))
    await ann.call("remove", passkey_id=ann.passkey_id, mfa_payload={"passkey": [assertion]})
    await party.enforce()
    assert (await ann.log_in(phone)).client_token
    with pytest.raises(PermissionDenied, match="not enrolled"):
        await ann.log_in()


async def test_token_or_password_alone_neither_adds_nor_removes_a_passkey(party, ann, bob):
    await party.enforce()
    for person in (ann, bob):
        for session in ({}, {"mfa_request_id": await person.start_login()}):
            for proof in ({}, {"mfa_payload": {"passkey": []}}, {"invitation": " "}):
                with pytest.raises(PermissionDenied, match=NEEDS_PROOF):
                    await person.enroll(SoftwarePasskey(ORIGIN), **session, **proof)
    with pytest.raises(PermissionDenied, match=NEEDS_PROOF):
        await ann.call("remove", passkey_id=ann.passkey_id)
    assert (await ann.list_names(), await bob.list_names()) == (["laptop"], [])


async def test_assertion_authorizes_only_its_own_change_by_its_own_token(ann):
    spare_id = await ann.enroll_by_invitation(SoftwarePasskey(ORIGIN))
    earlier_assertion = await ann.sign("enroll")
    ann.token = (await ann.send_password()).client_token
    for assertion in (earlier_assertion, await ann.sign("remove", passkey_id=spare_id)):
        with pytest.raises(PermissionDenied, match="not issued"):
            await ann.enroll(SoftwarePasskey(ORIGIN), mfa_payload={"passkey": [assertion]})
        with pytest.raises(PermissionDenied, match="not issued"):
            await ann.call("remove", passkey_id=ann.passkey_id, mfa_payload={"passkey": [assertion]})


async def test_passcode_adds_no_passkey_unless_the_method_allows_it(bob):
    app = await add_totp(bob, may_enroll=False)
    with pytest.raises(PermissionDenied, match=NEEDS_PROOF):
        await bob.enroll(mfa_payload={"app": [app.passcode()]})


async def test_passcode_of_an_enrollment_method_adds_only_the_first_passkey(node, party, bob):
    app = await add_totp(bob, may_enroll=True)
    assert [each["name"] for each in (await bob.call("challenge", purpose="create"))["enrollment_methods"]] == ["app"]
    with pytest.raises(PermissionDenied, match=NEEDS_PROOF):
        await bob.enroll()
    with pytest.raises(PermissionDenied, match="incorrect"):
        await bob.enroll(mfa_payload={"app": [app.passcode(steps=5)]})
    passkey_id = await bob.enroll(mfa_payload={"app": [app.passcode()]})
    assert (await bob.call("challenge", purpose="create"))["enrollment_methods"] == []
    proof = {"mfa_payload": {"app": [app.passcode(steps=1)]}}
    with pytest.raises(PermissionDenied, match=NEEDS_PROOF):
        await bob.enroll(SoftwarePasskey(ORIGIN), **proof)
    with pytest.raises(PermissionDenied, match=NEEDS_PROOF):
        await bob.call("remove", passkey_id=passkey_id, **proof)
    mfa = node.core.components.identity.mfa
    with pytest.raises(FactorRejected, match=NEEDS_PROOF):  # the first passkey arrived during the passcode's validation
        await EntityPasskeys(mfa, mfa.get_method(party.method_id), bob.entity_id).enroll(
            "", "", "", Proof(has_other_factor=True)
        )


@pytest.mark.parametrize("has_token", [True, False])
async def test_entity_that_is_disabled_during_the_proof_gets_no_passkey(party, bob, monkeypatch, has_token):
    await add_totp(bob, may_enroll=True)
    await party.enforce()
    session = {} if has_token else {"mfa_request_id": await bob.start_login()}
    path = f"identity/entity/id/{bob.entity_id}"
    monkeypatch.setattr(MFAValidator, "validate_all", lambda *_: party.root(path, disabled=True))
    with pytest.raises(PermissionDenied):
        await bob.enroll(mfa_payload={"app": []}, **session)
    assert await bob.list_names() == []


async def test_pending_login_cannot_enroll_after_its_password_has_changed(party, bob):
    await party.enforce()
    login_id = await bob.start_login()
    await party.root("auth/userpass/users/bob", password="new")
    with pytest.raises(BadRequest):
        await bob.enroll_by_invitation(mfa_request_id=login_id)


async def test_passkey_of_an_earlier_method_can_authorize_the_first_of_a_new_one(party, ann):
    await party.write_method("new", enrollment_method_ids=[party.method_id])
    assert await ann.enroll(
        SoftwarePasskey(ORIGIN), method_id="new", mfa_payload={"passkey": [await ann.sign("enroll")]}
    )


async def test_passcode_adds_no_passkey_for_a_new_method_beside_one_of_an_earlier_method(party, ann):
    app = await add_totp(ann, may_enroll=True)
    totp_id = party.node.core.components.identity.mfa.find_method("app").id
    await party.write_method("new", enrollment_method_ids=[totp_id, party.method_id])
    with pytest.raises(PermissionDenied, match=NEEDS_PROOF):
        await ann.enroll(SoftwarePasskey(ORIGIN), method_id="new", mfa_payload={"app": [app.passcode()]})
    offered = (await ann.call("challenge", purpose="create", method_id="new"))["enrollment_methods"]
    assert [method["name"] for method in offered] == ["passkey"]


async def test_invitation_works_once_for_its_entity_until_it_expires_or_is_replaced(node, ann, bob):
    async def expect_rejection(person, invitation):
        with pytest.raises(PermissionDenied, match="wrong, used or expired"):
            await person.enroll(SoftwarePasskey(ORIGIN), invitation=invitation)

    replaced = await bob.invite()
    invitation = await bob.invite(ttl="1m")
    await expect_rejection(bob, replaced)
    await expect_rejection(ann, invitation)
    assert (await bob.read_as_administrator())["invitation_expire_time"]
    node.time += 60
    await expect_rejection(bob, invitation)
    assert (await bob.read_as_administrator())["invitation_expire_time"] is None
    for action in ("admin-revoke-invitation", "admin-destroy"):
        invitation = await bob.invite()
        await bob.administer(action)
        await expect_rejection(bob, invitation)
    invitation = await bob.invite()
    attempts = (bob.enroll(SoftwarePasskey(ORIGIN), invitation=invitation) for _ in range(3))
    await asyncio.gather(*attempts, return_exceptions=True)
    assert await bob.list_names() == ["laptop"]
    with pytest.raises(BadRequest, match="at most 7 days"):
        await bob.invite(ttl=7 * 86400 + 1)


async def test_invalid_credential_is_rejected_and_costs_no_invitation(ann, bob):
    invitation = await bob.invite()
    options = await bob.challenge("create")
    long_id, long_key, invalid_key, other_algorithm = (SoftwarePasskey(ORIGIN) for _ in range(4))
    long_id.credential_id = bytes(1024)
    long_key.cose_key[99] = bytes(1100)
    invalid_key.cose_key[-2] = bytes(32)
    other_algorithm.cose_key[3] = -65535
    create = bob.passkey.create
    for credential, message in (
        (create(options, origin="https://vault.example.net"), "Unexpected client data origin"),
        (create(options, rp_id="example.test"), "Unexpected RP ID"),
        (create(options, flags=USER_PRESENT), "verification is required"),
        (create(options, crossOrigin=True), "frame of another origin"),
        (create(await ann.challenge("create")), "not issued"),
        (long_id.create(options), "ID exceeds 1023 bytes"),
        (long_key.create(options), "public key exceeds"),
        (invalid_key.create(options), "malformed credential"),
        (other_algorithm.create(options), "Unsupported credential public key alg"),
        (encode(b"{}"), "invalid credential"),
        ("A" * 16385, "exceeds the limit"),
        ("", "missing credential"),
    ):
        with pytest.raises(BadRequest, match=message):
            await bob.call("enroll", credential=credential, name="x", invitation=invitation)
    for fields, message in (
        ({"name": "a\n"}, "unprintable"),
        ({"name": "a" * 65}, "exceeds the limit"),
        ({"mfa_payload": {"passkey": ["x"]}}, "either invitation or mfa_payload"),
    ):
        with pytest.raises(BadRequest, match=message):
            await bob.enroll(invitation=invitation, **fields)
    await bob.call("enroll", credential=create(options), name="x", invitation=invitation)
    with pytest.raises(BadRequest, match="already been used"):
        await bob.call("enroll", credential=create(options), name="x", invitation=await bob.invite())
    with pytest.raises(BadRequest, match="already enrolled"):
        await bob.enroll_by_invitation()


async def test_number_of_passkeys_is_limited(ann, monkeypatch):
    credential = SoftwarePasskey(ORIGIN).create(await ann.challenge("create"))
    monkeypatch.setattr(store, "PASSKEYS_MAX", 1)
    with pytest.raises(BadRequest, match="at most 1 passkeys"):
        await ann.challenge("create")
    with pytest.raises(BadRequest, match="at most 1 passkeys"):
        await ann.call("enroll", credential=credential, name="x", invitation=await ann.invite())


async def test_person_cannot_rename_or_remove_the_passkey_of_another(ann, bob):
    await bob.enroll_by_invitation()
    with pytest.raises(BadRequest, match="no passkey with this ID"):
        await bob.call("rename", passkey_id=ann.passkey_id, name="x")
    proof = {"passkey": [await bob.sign("remove", passkey_id=ann.passkey_id)]}
    with pytest.raises(BadRequest, match="no passkey with this ID"):
        await bob.call("remove", passkey_id=ann.passkey_id, mfa_payload=proof)


async def test_policies_restrict_self_service_and_a_token_needs_an_entity(node, ann):
    for extra, capability in (("", "deny"), ('mfa_methods = ["passkey"]', "update")):
        await node.policy("people", rule("sys/mfa/webauthn/*", capability, extra=extra))
        for action in ("enroll", "rename", "remove"):
            with pytest.raises(PermissionDenied):
                await ann.call(
                    action, passkey_id=ann.passkey_id, name="x", credential="x", invitation=await ann.invite()
                )
    await node.policy("people", rule("sys/mfa/webauthn/*", "deny"))
    with pytest.raises(PermissionDenied):
        await ann.challenge("create")
    assert isinstance(await node.expect_error("read", "sys/mfa/webauthn/passkeys", ann.token), PermissionDenied)
    assert "token with an entity" in str(await node.expect_error("read", "sys/mfa/webauthn/passkeys"))


async def test_token_alone_cannot_add_totp_beside_a_passkey(node, party, ann, bob):
    method_id = (await party.root("identity/mfa/method/totp", issuer="x", qr_size=0))["method_id"]
    path = "identity/mfa/method/totp/generate"
    await node.policy("people", rule(path, "update"))
    assert "has a passkey" in str(await node.expect_error("update", path, ann.token, method_id=method_id))
    assert (await node.request("update", path, bob.token, method_id=method_id)).data["url"]


async def test_administrator_replaces_the_passkeys_of_a_person_who_has_lost_them(node, party, ann):
    await ann.enroll_by_invitation(SoftwarePasskey(ORIGIN), name="spare")
    await party.enforce()
    listing = f"{METHODS}/{party.method_id}/entities"
    assert (await node.request("list", listing)).data["keys"] == [ann.entity_id]
    with pytest.raises(BadRequest, match="no passkey with this ID"):
        await ann.administer("admin-destroy", passkey_id="")
    await ann.administer("admin-destroy", passkey_id=ann.passkey_id)
    assert await ann.list_names() == ["spare"]
    await ann.administer("admin-destroy")
    await node.expect_error("list", listing)
    replacement = SoftwarePasskey(ORIGIN)
    await ann.enroll_by_invitation(replacement, mfa_request_id=await ann.start_login())
    assert (await ann.log_in(replacement)).client_token


async def test_offboarding_invalidates_invitation_and_pending_login_even_if_the_entity_returns(party, bob):
    await party.enforce()
    login_id = await bob.start_login()
    invitation = await bob.invite()
    await party.root(f"sys/offboard/{bob.entity_id}")
    await party.root(f"identity/entity/id/{bob.entity_id}", disabled=False)
    with pytest.raises(PermissionDenied):
        await bob.challenge("create", mfa_request_id=login_id)
    with pytest.raises(PermissionDenied, match="wrong, used or expired"):
        await bob.enroll(invitation=invitation, mfa_request_id=await bob.start_login())
    assert await bob.enroll_by_invitation(mfa_request_id=await bob.start_login())


async def test_unknown_login_and_login_of_a_disabled_mount_get_no_challenge(node, party, ann):
    await party.enforce()
    login_id = await ann.start_login()
    await node.request("delete", "sys/auth/userpass")
    for request_id in (login_id, "unknown"):
        with pytest.raises(BadRequest, match="invalid request ID"):
            await ann.challenge("login", mfa_request_id=request_id)


async def test_secret_for_a_login_that_has_ended_is_not_stored(node):
    pending_logins = PendingLogins(node.core.components.identity.mfa)
    with pytest.raises(BadRequest, match="invalid request ID"):
        await pending_logins.add_new_secret("ended", "method", None)


async def test_offboarding_during_the_second_factor_of_a_single_phase_login_denies_it(party, bob, monkeypatch):
    app = await add_totp(bob, may_enroll=False)
    await party.enforce(party.node.core.components.identity.mfa.find_method("app").id)
    validate = MFAValidator.validate

    async def validate_then_offboard(*arguments):
        await validate(*arguments)
        await party.root(f"sys/offboard/{bob.entity_id}")

    monkeypatch.setattr(MFAValidator, "validate", validate_then_offboard)
    with pytest.raises(PermissionDenied):
        await bob.send_password(headers={"X-Vault-MFA": f"app:{app.passcode()}"})
