"""Only an accepted login changes the alias metadata that the templates of earlier tokens read."""

from types import SimpleNamespace

import pytest
from support.fakes.authenticator import Authenticator
from support.harness.inline_auth import JWT_CONFIG, JWT_ROLE, sign_jwt
from support.harness.node import running_node

from strongroom_node.identity.mfa.validator import MFAValidator
from strongroom_node.sdk.errors import PermissionDenied


async def log_in(node, team, headers=None):
    jwt = sign_jwt("bob", node.now(), team=team)
    return (await node.request("update", "auth/jwt/login", "", jwt=jwt, role="ci", headers=headers or {})).auth


async def validate_mfa(node, bob, auth, passcode):
    fields = {"mfa_request_id": auth.mfa_requirement["mfa_request_id"], "mfa_payload": {bob.method_id: [passcode]}}
    return (await node.request("update", "sys/mfa/validate", "", **fields)).auth


async def list_readable_teams(node, token):
    paths = ["teams/dev", "teams/prod"]
    capabilities = (await node.request("update", "sys/capabilities-self", token, paths=paths)).data
    return [path.removeprefix("teams/") for path in paths if "read" in capabilities[path]]


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


@pytest.fixture
async def bob(node):
    """A person with a token for the team `dev`, whose next login needs MFA."""
    await node.request("update", "sys/auth/jwt", type="jwt")
    await node.request("update", "auth/jwt/config", **JWT_CONFIG)
    role = {**JWT_ROLE, "claim_mappings": {"team": "team"}, "token_policies": "team"}
    await node.request("update", "auth/jwt/role/ci", **role)
    accessor = (await node.request("read", "sys/auth/jwt")).data["accessor"]
    template = "{{identity.entity.aliases.%s.metadata.team}}" % accessor  # noqa: UP031 -- clearer than doubled braces
    await node.policy("team", f'path "teams/{template}" {{ capabilities = ["read"] }}')
    auth = await log_in(node, "dev")
    method_id = (await node.request("update", "identity/mfa/method/totp", issuer="test")).data["method_id"]
    await node.request(
        "update", "identity/mfa/login-enforcement/all", mfa_method_ids=method_id, auth_method_types="jwt"
    )
    fields = {"method_id": method_id, "entity_id": auth.entity_id}
    secret = await node.request("update", "identity/mfa/method/totp/admin-generate", **fields)
    passcode = Authenticator(secret.data["url"], node.now).passcode()
    return SimpleNamespace(token=auth.client_token, id=auth.entity_id, method_id=method_id, passcode=passcode)


@pytest.mark.parametrize("is_two_phase", [False, True])
async def test_login_changes_the_metadata_only_after_mfa(node, bob, is_two_phase):
    async def log_in_with(passcode):
        if is_two_phase:
            return await validate_mfa(node, bob, await log_in(node, "prod"), passcode)
        return await log_in(node, "prod", {"X-Vault-MFA": f"{bob.method_id}:{passcode}"})

    with pytest.raises(PermissionDenied):
        await log_in_with("wrong")
    assert await list_readable_teams(node, bob.token) == ["dev"]
    assert await list_readable_teams(node, (await log_in_with(bob.passcode)).client_token) == ["prod"]


async def test_login_that_no_enforcement_matches_changes_the_metadata(node, bob):
    await node.request("update", "identity/mfa/login-enforcement/all", auth_method_types="userpass")
    assert await list_readable_teams(node, (await log_in(node, "prod")).client_token) == ["prod"]


async def test_login_of_a_disabled_entity_changes_no_metadata(node, bob):
    await node.request("delete", "identity/mfa/login-enforcement/all")
    await node.request("update", f"identity/entity/id/{bob.id}", disabled=True)
    with pytest.raises(PermissionDenied):
        await log_in(node, "prod")
    await node.request("update", f"identity/entity/id/{bob.id}", disabled=False)
    assert await list_readable_teams(node, bob.token) == ["dev"]


async def test_custom_metadata_of_an_existing_alias_is_deferred_too(node, bob):
    components = node.core.components
    mount = components.mounts.all()["auth/jwt/"]
    await components.identity.ensure_entity(mount, "bob", custom_metadata={"team": "prod"}, defers_metadata=True)
    assert not components.identity.get_entity(bob.id).aliases[0].custom_metadata


async def test_mfa_method_sees_the_metadata_of_the_pending_login(node, bob, monkeypatch):
    async def reject_with_team(_self, _enforcements, user, _factors):
        raise PermissionDenied(user.identity.aliases[0].metadata["team"])

    monkeypatch.setattr(MFAValidator, "validate", reject_with_team)
    with pytest.raises(PermissionDenied, match="prod"):
        await validate_mfa(node, bob, await log_in(node, "prod"), bob.passcode)
