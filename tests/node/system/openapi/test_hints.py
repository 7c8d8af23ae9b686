"""The OpenAPI document's hints for the web UI: one mount at a time, references, and reads with side effects."""

import json

import pytest
from support.harness.node import running_node

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry
from strongroom_node.sdk.path import Where

TYPES = {
    **{name: engine_registry.load_engine_type(name) for name in engine_registry.BUILTIN},
    **{f"auth/{name}": auth_registry.load_auth_method(name) for name in auth_registry.BUILTIN},
}

SYSTEM_LISTS = {"/sys/policies/acl", "/sys/policies/password", "/sys/plugins/catalog/database"}


async def read_document(node, token="root", **query):
    return json.loads((await node.request("read", "sys/internal/specs/openapi", token, **query)).raw.body)


@pytest.mark.integration
async def test_mount_parameter_limits_the_openapi_document_to_one_mount_visible_to_the_caller():
    async with running_node() as node:
        await node.request("update", "sys/mounts/team/transit", type="transit")
        paths = (await read_document(node, mount="team/transit"))["paths"]
        assert all(path.startswith("/team/transit/") for path in paths)
        assert paths["/team/transit/backup/{name}"]["x-strongroom-side-effects"]
        assert paths["/team/transit/encrypt/{name}"]["parameters"][0]["schema"]["x-strongroom-of"] == "keys"
        assert paths["/team/transit/sign/{name}"]["x-strongroom-title"] == "Sign"
        assert paths["/team/transit/sign/{name}"]["x-strongroom-offered-if"][0]["supports_signing"] is True
        assert (await read_document(node, "", mount="team/transit/"))["paths"] == {}
        assert "/sys/health" in (await read_document(node))["paths"]


def test_a_read_that_needs_the_active_node_declares_its_side_effects():
    unmarked = {
        f"{name}/{path.pattern}"
        for name, kind in TYPES.items()
        for path in kind.paths
        if path.read and path.where is Where.ACTIVE and not (path.side_effects or path.unauthenticated)
    }
    assert not unmarked


def test_every_field_reference_points_to_a_list_path():
    for name, kind in TYPES.items():
        lists = {path.pattern for path in kind.paths if path.list}
        references = {field.values_from for path in kind.paths for field in path.fields.values() if field.values_from}
        assert references - SYSTEM_LISTS <= lists, name


def test_ui_hints_refer_only_to_declared_fields():
    for name, kind in TYPES.items():
        known = {field for path in kind.paths for field in (*path.fields, *path.response_fields)}
        for path in kind.paths:
            conditions = {field for condition in path.ui_shown_if for field in condition}
            assert {*path.columns, *conditions} <= known, (name, path.pattern)
            for field in path.fields.values():
                assert not (field.options and field.default) or field.default in field.options, (name, path.pattern)
