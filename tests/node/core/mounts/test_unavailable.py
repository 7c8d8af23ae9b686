"""A mount whose Python plugin is broken fails only its own authorized requests."""

from dataclasses import replace
from importlib.metadata import EntryPoint

import pytest
from support.fakes import example_engine
from support.harness.node import running_node

from strongroom_node.auth import registry as auth_registry
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

ENGINE = example_engine.ENGINE


def fail(*_arguments):
    raise RuntimeError("broken")


async def fail_later(*_arguments):
    raise RuntimeError("broken")


async def reject(*_arguments):
    raise BadRequest("rejected")


@pytest.fixture
async def node():
    async with running_node() as node:
        entry_point = EntryPoint(ENGINE.name, f"{example_engine.__name__}:ENGINE", "strongroom.engines")
        node.core.components.node.installed_plugins[ENGINE.name, False] = entry_point
        await node.request("update", "sys/mounts/acme", type=ENGINE.name)
        yield node


@pytest.fixture(params=["cannot be imported", "cannot create its engine"])
async def reason(request, node, monkeypatch):
    if "imported" in request.param:
        monkeypatch.delattr(example_engine, "ENGINE")
    else:
        monkeypatch.setattr(example_engine, "ENGINE", replace(ENGINE, create=fail))
    node.core.components.router.close_engines()
    return request.param


async def test_only_an_authorized_caller_learns_why_the_plugin_is_unavailable(node, reason, monkeypatch):
    for token in ("", "invalid", await node.token("default")):
        error = await node.expect_error("read", "acme/config", token)
        assert isinstance(error, PermissionDenied)
        assert repr(error) == repr(await node.expect_error("read", "missing/config", token))
    assert reason in str(await node.expect_error("update", "acme/roles/a"))
    monkeypatch.undo()
    assert reason not in str(await node.expect_error("read", "acme/roles/missing"))


@pytest.mark.usefixtures("reason")
async def test_requests_about_several_mounts_succeed(node, monkeypatch):
    token = await node.token("default")
    document = (await node.request("read", "sys/internal/specs/openapi")).raw.body
    assert b'"/secret/config"' in document
    assert b'"/acme/' not in document
    await node.request("read", "sys/connections")
    await node.request("read", "sys/internal/ui/mounts")
    response = await node.request(
        "update", "sys/capabilities", "root", {"token": token, "paths": ["acme/a", "secret/a"]}
    )
    assert response.data["acme/a"] == ["deny"]
    monkeypatch.undo()
    assert b'"/acme/' in (await node.request("read", "sys/internal/specs/openapi")).raw.body


async def test_failing_hooks_of_a_plugin_do_not_hide_the_other_mounts(node, monkeypatch):
    paths = tuple(replace(path, list=reject) if path.list else path for path in ENGINE.paths)
    broken = replace(ENGINE, paths=paths, list_external_systems=fail, load_openapi=fail_later)
    monkeypatch.setattr(example_engine, "ENGINE", broken)
    node.core.components.router.close_engines()
    assert b'"/secret/config"' in (await node.request("read", "sys/internal/specs/openapi")).raw.body
    await node.request("read", "sys/connections")
    assert "secret/config" in (await node.request("read", "sys/settings")).data["settings"]


async def test_token_is_not_renewed_without_its_auth_method(node, monkeypatch):
    await node.request("update", "sys/auth/userpass", type="userpass")
    await node.request("update", "auth/userpass/users/ann", password="password")
    token = (await node.request("update", "auth/userpass/login/ann", "", password="password")).auth.client_token
    monkeypatch.delitem(auth_registry.BUILTIN, "userpass")
    node.core.components.router.close_engines()
    assert "plugin not found" in str(await node.expect_error("update", "auth/token/renew-self", token))
