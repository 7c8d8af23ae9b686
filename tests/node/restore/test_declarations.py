"""Every built-in type declares its records, and the `restore_declarations` plugin notices one that it omits."""

import json
from dataclasses import replace

import pytest
from compat.test_releases import RELEASES, open_data_directory
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node
from support.pytest_plugins import request_observer
from support.pytest_plugins.restore_declarations import describe_violation

from strongroom_node.auth import radius
from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import identity, nomad
from strongroom_node.engines import registry as engine_registry
from strongroom_node.sdk.restore.rules import RestoreRules


@pytest.mark.integration
def test_every_built_in_type_has_restore_rules():
    types = [
        *map(engine_registry.load_engine_type, engine_registry.BUILTIN),
        *map(auth_registry.load_auth_method, auth_registry.BUILTIN),
    ]
    assert [each.name for each in types if each.restore is None] == ["cubbyhole"]  # it stays with its tokens


@pytest.mark.parametrize("prefix", ["", "team/"])
async def test_write_of_an_undeclared_key_is_a_violation(monkeypatch, prefix):
    violations = []
    monkeypatch.setattr(request_observer, "report_violation", violations.append)
    for module in (nomad, radius):
        monkeypatch.setattr(module, "ENGINE", replace(module.ENGINE, restore=RestoreRules(data=("config/lease",))))
    monkeypatch.setattr(identity, "_OIDC_RESTORE_RULES", replace(identity._OIDC_RESTORE_RULES, roles={}))
    async with running_node() as node:
        await create_namespaces(node, "team")
        await node.request("update", f"{prefix}sys/mounts/nomad", type="nomad")
        await node.request("update", f"{prefix}sys/auth/radius", type="radius")
        await node.request("update", f"{prefix}nomad/config/lease", ttl="1h")
        await node.request("update", f"{prefix}nomad/role/app", policies="read")
        await node.request("update", f"{prefix}auth/radius/users/bob", policies="read")
        await node.request("update", f"{prefix}identity/oidc/scope/mail")
    assert [message.partition(",")[0] for message in violations] == [
        "a mount of type nomad wrote role/app",
        "a mount of type radius wrote user/bob",
        "identity/oidc/ wrote scope/mail",
    ]


@pytest.mark.integration
@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.name)
async def test_every_key_that_a_release_wrote_is_declared(release, tmp_path):
    recording = json.loads((release / "responses.json").read_text())
    async with open_data_directory(release, recording, tmp_path) as node:
        prefixes = ["oidc/", *(mount.storage_prefix for mount in node.core.components.mounts.all().values())]
        keys = [prefix + key for prefix in prefixes for key in node.store.barrier.view(prefix).walk("")]
    assert keys
    assert list(filter(None, map(describe_violation, keys))) == []
