"""Parts of responses that clients of Vault 1.16 and later read."""

import msgspec
import pytest
from support.harness.node import running_node

from strongroom_node.sdk.errors import TooManyRequests
from strongroom_node.sdk.internal.envelope import build_envelope_dict


@pytest.fixture
async def node():
    async with running_node() as node:
        yield node


async def test_invalid_token_and_missing_permission_have_distinct_messages(node):
    token = await node.token("default")
    assert "invalid token" not in (await node.expect_error("read", "sys/mounts", token)).messages[0]
    assert (await node.expect_error("read", "sys/mounts", "")).messages == ("permission denied",)
    await node.request("update", "auth/token/revoke", token=token)
    error = await node.expect_error("read", "sys/mounts", token)
    assert error.messages == ("2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n",)


@pytest.mark.parametrize(("path", "mount_type"), [("secret/config", "kv"), ("sys/mounts", "system")])
async def test_response_envelope_includes_the_mount_type(node, path, mount_type):
    assert build_envelope_dict("id", await node.request("read", path))["mount_type"] == mount_type


async def test_token_mount_accessor_has_the_auth_prefix(node):
    assert (await node.request("read", "sys/auth/token")).data["accessor"].startswith("auth_token_")


async def test_health_response_has_the_fields_of_recent_vault_versions(node):
    assert {
        "enterprise": False,
        "echo_duration_ms": 0,
        "clock_skew_ms": 0,
    }.items() < node.core.build_health_status().items()


async def test_seal_backend_status_reports_an_unreachable_seal_as_unhealthy(node, monkeypatch):
    async def read():
        return msgspec.json.decode((await node.request("read", "sys/seal-backend-status")).raw.body)

    status = await read()
    assert (status["healthy"], status["backends"][0]["name"]) == (True, "shamir")
    monkeypatch.setattr(type(node.core.seal_manager), "seal_unreachable_seconds", 20.0)
    status = await read()
    assert (status["healthy"], status["backends"][0]["healthy"]) == (False, False)
    assert status["unhealthy_since"] == "2023-11-14T22:13:00Z"


async def test_policy_with_subscribe_event_types_is_accepted(node):
    rule = 'path "secret/*" { capabilities = ["read", "subscribe"]\n subscribe_event_types = ["*"] }'
    await node.policy("events", rule)
    assert await node.request("read", "secret/config", await node.token("events"))


async def test_absolute_exempt_paths_are_not_rate_limited(node):
    await node.request("update", "sys/quotas/config", absolute_rate_limit_exempt_paths=["secret/config"])
    await node.request("update", "sys/quotas/rate-limit/a", rate=1, interval="1h", path="secret/", group_by="ip")
    for _ in range(3):
        await node.request("read", "secret/config")
    await node.request("update", "secret/data/a", data={"a": "1"})
    assert isinstance(await node.expect_error("read", "secret/data/a"), TooManyRequests)


async def test_a_policy_with_an_unknown_mfa_method_causes_a_warning(node):
    rule = 'path "secret/*" { capabilities = ["read"]\n mfa_methods = ["phone"] }'
    response = await node.request("update", "sys/policies/acl/mfa", policy=rule)
    assert response.warnings == ['mfa_methods: no MFA method is named "phone" yet']
