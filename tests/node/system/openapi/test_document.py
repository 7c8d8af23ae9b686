"""The description of the API, as programs are generated from it."""

import asyncio
import re

import msgspec
import pytest
from support.harness.catalog import mount_everything
from support.harness.mounted import a_mount
from support.harness.node import running_node

from strongroom_node.cli.output_policy import is_sudo_path
from strongroom_node.http import local
from strongroom_node.system.operation_names import get_operation_id

VERBS = {"get", "post", "patch", "delete"}


async def made():
    async with running_node() as node:
        for kind in ("transit", "ssh", "totp"):
            await node.request("update", f"sys/mounts/{kind}", type=kind)
        await node.request("update", "sys/mounts/old", type="kv", options={"version": "1"})
        await node.request("update", "sys/mounts/more", type="kv", options={"version": "2"})
        for kind in ("approle", "userpass"):
            await node.request("update", f"sys/auth/{kind}", type=kind)

        async def read(**given):
            return msgspec.json.decode((await node.request("read", "sys/internal/specs/openapi", **given)).raw.body)

        return await read(), await read(generic_mount_paths=True)


@pytest.fixture(scope="module")
def documents():
    """With the paths of mounts, and with parameters in their place."""
    return asyncio.run(made())


def operations(document):
    return {
        (verb, path): operation
        for path, item in document["paths"].items()
        for verb, operation in item.items()
        if verb in VERBS
    }


@pytest.mark.integration
def test_the_command_line_knows_which_paths_need_sudo(documents):
    """`-output-policy` asks no server."""
    for path, item in documents[0]["paths"].items():
        if path.startswith("/sys/"):
            written = re.sub(r"\{\w+\}", "x", path.strip("/"))
            assert is_sudo_path(written) == item.get("x-vault-sudo", False), path


def test_names_are_vaults_and_each_is_there_once(documents):
    for document in documents:
        found = operations(document)
        names = [operation["operationId"] for operation in found.values()]
        assert len(set(names)) == len(names)
        assert found["post", "/sys/policies/acl/{name}"]["operationId"] == "policies-write-acl-policy"
        assert found["delete", "/sys/generate-root/attempt"]["operationId"] == "root-token-generation-cancel"
        assert found["post", "/sys/rekey/init"]["operationId"] == "rekey-attempt-initialize"
        assert found["post", "/sys/policies/acl/{name}"]["x-strongroom-id"] == "sys-policies-acl-name-update"
    by_name = {operation["operationId"]: (verb, path) for (verb, path), operation in operations(documents[1]).items()}
    assert by_name["kv-v2-read"] == ("get", "/{kv_v2_mount_path}/data/{path}")
    assert by_name["kv-v1-write"] == ("post", "/{kv_v1_mount_path}/{path}")
    assert by_name["app-role-login"] == ("post", "/auth/{approle_mount_path}/login")
    assert by_name["transit-encrypt"] == ("post", "/{transit_mount_path}/encrypt/{name}")


def test_parameters_may_have_other_names_here():
    mount = a_mount("transit")
    assert (
        get_operation_id(mount, "encrypt/{key+}", "post")
        == get_operation_id(mount, "encrypt/{name}", "post")
        == "transit-encrypt"
    )
    assert get_operation_id(mount, "encrypt/{name}", "get") == get_operation_id(mount, "elsewhere", "post") == ""


def test_bodies_are_named_and_there(documents):
    for document in documents:
        schemas = document["components"]["schemas"]
        for operation in operations(document).values():
            for content in operation.get("requestBody", {}).get("content", {}).values():
                assert content["schema"]["$ref"].removeprefix("#/components/schemas/") in schemas
        assert "policy" in schemas["PoliciesWriteAclPolicyRequest"]["properties"]


@pytest.mark.integration
def test_what_is_answered_before_routing_is_described_too(documents):
    described = {path.removeprefix("/") for path in documents[0]["paths"]}
    assert local.CEREMONY_PATHS | local.STATUS_HANDLERS.keys() <= described
    assert documents[0]["paths"]["/sys/unseal"]["post"]["security"] == []
    text = re.sub(r"\s", "", str(documents[0]["components"]["schemas"]["InitializeRequest"]))
    assert "root_token_pgp_key" in text


def test_answers_say_what_they_hold_and_what_of_it_is_secret(documents):
    found = operations(documents[1])

    def answer(verb, path):
        content = found[verb, path]["responses"]["200"]["content"]["application/json"]
        return documents[1]["components"]["schemas"][content["schema"]["$ref"].rpartition("/")[2]]["properties"]

    secret = answer("get", "/{kv_v2_mount_path}/data/{path}")
    assert (secret["data"]["x-strongroom-secret"], "x-strongroom-secret" in secret["metadata"]) == (True, False)
    role = answer("get", "/auth/{approle_mount_path}/role/{role_name}")
    assert role["secret_id_ttl"]["type"] == "integer"
    assert documents[1]["paths"]["/auth/{approle_mount_path}/role/{role_name}"]["x-strongroom-setting"]
    assert "content" not in found["post", "/auth/{approle_mount_path}/role/{role_name}"]["responses"]["200"]


@pytest.mark.integration
async def test_every_default_has_the_type_of_its_schema():
    async with running_node() as node:
        await mount_everything(node)
        document = msgspec.json.decode((await node.request("read", "sys/internal/specs/openapi")).raw.body)
    types = {
        "string": {str},
        "integer": {int},
        "number": {int, float},
        "boolean": {bool},
        "array": {list},
        "object": {dict},
    }
    schemas = [item for body in document["components"]["schemas"].values() for item in body["properties"].items()]
    schemas += [
        (parameter["name"], parameter["schema"])
        for operation in operations(document).values()
        for parameter in operation["parameters"]
    ]
    typed = [(name, schema) for name, schema in schemas if {"default", "type"} <= schema.keys()]
    assert "wait" in dict(typed)
    assert not [name for name, schema in typed if type(schema["default"]) not in types[schema["type"]]]


def test_a_read_that_takes_the_fields_of_the_update_declares_them_as_query_parameters(documents):
    authorize = operations(documents[0])["get", "/identity/oidc/provider/{name}/authorize"]
    assert {"client_id", "redirect_uri", "state"} < {parameter["name"] for parameter in authorize["parameters"]}


def test_a_patch_declares_its_body(documents):
    content = operations(documents[0])["patch", "/secret/data/{path}"]["requestBody"]["content"]
    body = content["application/merge-patch+json"]["schema"]["$ref"].rpartition("/")[2]
    assert "data" in documents[0]["components"]["schemas"][body]["properties"]
