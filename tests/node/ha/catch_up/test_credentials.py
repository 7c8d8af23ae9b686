"""A catch-up restores no consumed credential without consent, and ends the batch tokens of the hold."""

import base64
import hashlib
import hmac
import uuid
from contextlib import ExitStack

import pytest
from multidict import CIMultiDict
from support.fakes.authenticator import Authenticator
from support.takeover.catch_up import LiveSource, convert_in_this_process, held_node
from support.takeover.storage import encode_protobuf
from support.takeover.tokens import put_token

from strongroom_node.identity.mfa.validator import MFAValidator
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import InvalidToken, PermissionDenied, Unavailable

pytestmark = pytest.mark.integration

WRITES = "sys/takeover/writes/"
SEED = b"s" * 20
METHOD_ID, ENTITY_ID, ALIAS_ID = (str(uuid.UUID(int=number)) for number in (1, 2, 3))


def put_approle(namespace):
    """Mount AppRole with the roles `web` and `mfa`, whose secret IDs are named after their number of uses."""
    mount = namespace.mount("auth/apps/", "approle")
    mount.put("salt", b"salt")
    for name in ("web", "mfa"):
        mount.put(f"role/{name}", {"role_id": name, "hmac_key": "key", "bind_secret_id": True})
        mount.put(f"role_id/{name}", {"name": name})
        for uses in "012":
            role, digest = (hmac.digest(b"key", text.encode(), "sha256").hex() for text in (name, uses))
            mount.put(
                f"secret_id/{role}/{digest}", {"secret_id_accessor": name + uses, "secret_id_num_uses": int(uses)}
            )
            accessor_hash = hashlib.sha256(f"salt{name}{uses}".encode()).hexdigest()
            mount.put(f"accessor/{accessor_hash}", {"secret_id_hmac": digest})
    return mount.accessor


def enforce_totp(namespace, accessor):
    settings = {1: "issuer", 2: 30, 4: 6, 6: 20}
    entity = {2: ENTITY_ID, 3: "ann", 1: {1: ALIAS_ID, 4: accessor, 7: "mfa"}, 10: {1: METHOD_ID, 2: {2: settings}}}
    bucket = encode_protobuf({2: [{1: ENTITY_ID, 2: {2: entity}}]})
    namespace.mount("identity/", "identity").put("packer/buckets/0", bucket)
    namespace.put(f"sys/login-mfa/method/{METHOD_ID}", encode_protobuf({1: "totp", 3: METHOD_ID, 6: settings}))
    namespace.put("sys/login-mfa/enforcement/a", encode_protobuf({1: "ann", 3: METHOD_ID, 7: ENTITY_ID, 8: "a"}))
    namespace.put(f"sys/mfa/totpkeys/{METHOD_ID}/{ENTITY_ID}", {"key": base64.b32encode(SEED).decode()})


@pytest.fixture
def source():
    source = LiveSource()
    team = source.namespace("team")
    team.mount("auth/token/", "token")
    put_approle(source)
    enforce_totp(team, put_approle(team))
    source.put("sys/policy/operator", {"Raw": 'path "sys/takeover/*" { capabilities = ["update", "sudo"] }'})
    source.limited_token = put_token(source, num_uses=2)
    source.team_token = put_token(team, num_uses=1)
    source.wrapping_token = put_token(source, "kv/a", policies=["response-wrapping"], num_uses=1, cubbyhole_id="w")
    source.cubbyholes.put("w/response", {"response": '{"data": {"a": "secret"}}'})
    return source


@pytest.fixture
async def node(source, tmp_path, monkeypatch):
    convert_in_this_process(monkeypatch)
    async with held_node(source, source.save_snapshot(), tmp_path) as node:
        yield node


def log_in(node, uses, prefix="", role_id="web", headers=None):
    path = f"{prefix}auth/apps/login"
    return node.request("update", path, token="", role_id=role_id, secret_id=str(uses), headers=headers)


def look_up(node, token, prefix=""):
    return node.request("read", f"{prefix}auth/token/lookup-self", token=token)


async def create_token(node, path="auth/token/create", **fields):
    return (await node.request("update", path, policies=["operator"], **fields)).auth.client_token


def build_mfa_header(node):
    passcode = Authenticator(TOTP(secret=SEED).url("issuer", "ann"), lambda: node.time).passcode()
    return CIMultiDict({"X-Vault-MFA": f"{METHOD_ID}:{passcode}"})


async def test_consumed_credential_is_restored_only_with_consent(node, source):
    for area, consume in (
        ("auth/apps/", lambda: log_in(node, 1)),
        ("team/auth/apps/", lambda: log_in(node, 2, "team/")),
        ("auth/token/", lambda: look_up(node, source.limited_token)),
        ("team/auth/token/", lambda: look_up(node, source.team_token, "team/")),
        ("auth/token/", lambda: node.request("update", "sys/wrapping/unwrap", token=source.wrapping_token)),
        ("auth/token/", lambda: node.request("read", "cubbyhole/response", token=source.wrapping_token)),
    ):
        await consume()
        data = await node.catch_up(source.save_snapshot(), [WRITES + area])
        assert [entry["path"] for entry in data["report"]["omitted"]] == [WRITES + area]
        assert data["applied"]


async def test_used_passcode_stays_used_and_a_login_that_consumes_nothing_else_needs_no_consent(node, source):
    await look_up(node, await create_token(node, num_uses=2))
    assert (await log_in(node, 0, "team/", "mfa", build_mfa_header(node))).auth.client_token
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    with pytest.raises(PermissionDenied):
        await log_in(node, 0, "team/", "mfa", build_mfa_header(node))
    node.time += 30
    assert (await log_in(node, 0, "team/", "mfa", build_mfa_header(node))).auth.client_token


async def test_only_logins_that_consume_nothing_succeed_during_a_catch_up(node, source):
    policy = f'path "sys/mounts" {{ capabilities = ["read"], mfa_methods = ["{METHOD_ID}"] }}'
    await node.request("update", "team/sys/policies/acl/step-up", policy=policy)
    await node.request("update", "team/auth/apps/role/mfa", token_policies="step-up")
    token = (await log_in(node, 0, "team/", "mfa", build_mfa_header(node))).auth.client_token
    with node.core.components.takeover_hold.catch_up.block_writes():
        assert (await log_in(node, 0)).auth.client_token
        for consume in (
            lambda: log_in(node, 1),
            lambda: look_up(node, source.team_token, "team/"),
            lambda: log_in(node, 0, "team/", "mfa", build_mfa_header(node)),
            lambda: node.request("read", "team/sys/mounts", token=token, headers=build_mfa_header(node)),
        ):
            node.time += 30
            with pytest.raises(Unavailable, match="a catch-up is replacing"):
                await consume()
    assert await look_up(node, source.team_token, "team/")


async def test_rekey_by_the_previous_release_ends_the_callers_batch_token(node, source):
    operator = await create_token(node, "auth/token/create-orphan", type="batch", ttl=60)
    assert (await node.catch_up(source.save_snapshot(), token=operator))["applied"]
    tokens = node.core.components.tokens
    assert await look_up(node, operator)
    with tokens.view.transaction() as tx:
        tx.put("batch-key", tokens.build_rekey_records()["token/batch-key"])
    await tx.commit()
    with pytest.raises(InvalidToken):
        await look_up(node, operator)


async def test_catch_up_stores_no_role_id_in_a_key(node, source):
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    keys = [key for key, _ in node.core.store.barrier.backend.scan_records(b"identity/alias/name/")(100)]
    assert keys
    assert not any(b"/alias/" in key and key.endswith(b"/mfa") for key in keys)


async def test_batch_tokens_issued_on_hold_end_except_the_callers(node, source):
    operator = await create_token(node, "auth/token/create-orphan", type="batch", ttl=60)
    others = [
        (await create_token(node, f"{prefix}auth/token/{route}", type="batch"), prefix)
        for prefix in ("", "team/")
        for route in ("create", "create-orphan")
    ]
    for _ in range(2):
        assert (await node.catch_up(source.save_snapshot(), token=operator))["applied"]
        for token, prefix in others:
            with pytest.raises(InvalidToken):
                await look_up(node, token, prefix)
    await node.request("update", "sys/takeover/activate", token=operator)
    assert await look_up(node, await create_token(node, type="batch"))
    assert node.core.components.tokens.build_rekey_records()["token/retained-batch"] is None
    node.time += 61
    with pytest.raises(InvalidToken):
        await look_up(node, operator)


async def test_token_use_in_a_ceremony_is_restored_only_with_consent(node, source):
    node.core.seal_manager.access.configure(())
    with pytest.raises(PermissionDenied):
        await node.request("read", "sys/generate-root/attempt", token=source.limited_token)
    assert not (await node.catch_up(source.save_snapshot()))["applied"]


async def test_second_phase_of_a_login_fails_if_a_catch_up_starts_before_its_passcode_is_stored(node, monkeypatch):
    request_id = (await log_in(node, 0, "team/", "mfa")).auth.mfa_requirement["mfa_request_id"]
    payload = {METHOD_ID: [build_mfa_header(node)["X-Vault-MFA"].partition(":")[2]]}
    validate = MFAValidator.validate

    def start_catch_up_and_validate(*arguments):
        stack.enter_context(node.core.components.takeover_hold.catch_up.block_writes())
        return validate(*arguments)

    monkeypatch.setattr(MFAValidator, "validate", start_catch_up_and_validate)
    with ExitStack() as stack, pytest.raises(Unavailable, match="a catch-up is replacing"):
        await node.request("update", "team/sys/mfa/validate", token="", mfa_request_id=request_id, mfa_payload=payload)
