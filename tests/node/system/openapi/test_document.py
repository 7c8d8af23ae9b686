"""The OpenAPI document, from which clients are generated."""

import asyncio
import re

import msgspec
import pytest
from support.harness.catalog import mount_everything
from support.harness.mounted import build_mount
from support.harness.node import running_node

from strongroom_node.cli.output_policy import is_sudo_path
from strongroom_node.http import local
from strongroom_node.system.operation_names import get_operation_id

VERBS = {"get", "post", "patch", "delete"}


async def build_documents():
    async with running_node() as node:
        for kind in ("transit", "ssh", "totp"):
            await node.request("update", f"sys/mounts/{kind}", type=kind)
        await node.request("update", "sys/mounts/old", type="kv", options={"version": "1"})
        await node.request("update", "sys/mounts/more", type="kv", options={"version": "2"})
        for kind in ("approle", "userpass"):
            await node.request("update", f"sys/auth/{kind}", type=kind)

        async def read(**query):
            return msgspec.json.decode((await node.request("read", "sys/internal/specs/openapi", **query)).raw.body)

        return await read(), await read(generic_mount_paths=True)


@pytest.fixture(scope="module")
def documents():
    """The document with actual mount paths, and the one with `generic_mount_paths`."""
    return asyncio.run(build_documents())


def index_operations(document):
    return {
        (verb, path): operation
        for path, item in document["paths"].items()
        for verb, operation in item.items()
        if verb in VERBS
    }


@pytest.mark.integration
def test_cli_list_of_sudo_paths_matches_the_openapi_document(documents):
    """`-output-policy` sends no request to a server."""
    for path, item in documents[0]["paths"].items():
        if path.startswith("/sys/"):
            concrete_path = re.sub(r"\{\w+\}", "x", path.strip("/"))
            assert is_sudo_path(concrete_path) == item.get("x-vault-sudo", False), path


def test_operation_ids_match_vaults_and_are_unique(documents):
    for document in documents:
        operations = index_operations(document)
        names = [operation["operationId"] for operation in operations.values()]
        assert len(set(names)) == len(names)
        assert operations["post", "/sys/policies/acl/{name}"]["operationId"] == "policies-write-acl-policy"
        assert operations["delete", "/sys/generate-root/attempt"]["operationId"] == "root-token-generation-cancel"
        assert operations["post", "/sys/rekey/init"]["operationId"] == "rekey-attempt-initialize"
        assert operations["post", "/sys/policies/acl/{name}"]["x-strongroom-id"] == "sys-policies-acl-name-update"
    by_name = {
        operation["operationId"]: (verb, path) for (verb, path), operation in index_operations(documents[1]).items()
    }
    assert by_name["kv-v2-read"] == ("get", "/{kv_v2_mount_path}/data/{path}")
    assert by_name["kv-v1-write"] == ("post", "/{kv_v1_mount_path}/{path}")
    assert by_name["app-role-login"] == ("post", "/auth/{approle_mount_path}/login")
    assert by_name["transit-encrypt"] == ("post", "/{transit_mount_path}/encrypt/{name}")


def test_operation_id_does_not_depend_on_parameter_names():
    mount = build_mount("transit")
    assert (
        get_operation_id(mount, "encrypt/{key+}", "post")
        == get_operation_id(mount, "encrypt/{name}", "post")
        == "transit-encrypt"
    )
    assert get_operation_id(mount, "encrypt/{name}", "get") == get_operation_id(mount, "elsewhere", "post") == ""


def test_every_request_body_refers_to_a_defined_schema(documents):
    for document in documents:
        schemas = document["components"]["schemas"]
        for operation in index_operations(document).values():
            for content in operation.get("requestBody", {}).get("content", {}).values():
                assert content["schema"]["$ref"].removeprefix("#/components/schemas/") in schemas
        assert "policy" in schemas["PoliciesWriteAclPolicyRequest"]["properties"]


@pytest.mark.integration
def test_paths_handled_before_routing_are_described(documents):
    described = {path.removeprefix("/") for path in documents[0]["paths"]}
    assert local.CEREMONY_PATHS | local.STATUS_HANDLERS.keys() <= described
    assert documents[0]["paths"]["/sys/unseal"]["post"]["security"] == []
    text = re.sub(r"\s", "", str(documents[0]["components"]["schemas"]["InitializeRequest"]))
    assert "root_token_pgp_key" in text


def test_response_schemas_list_their_fields_and_mark_secrets(documents):
    operations = index_operations(documents[1])

    def get_response_fields(verb, path):
        content = operations[verb, path]["responses"]["200"]["content"]["application/json"]
        return documents[1]["components"]["schemas"][content["schema"]["$ref"].rpartition("/")[2]]["properties"]

    secret = get_response_fields("get", "/{kv_v2_mount_path}/data/{path}")
    assert (secret["data"]["x-strongroom-secret"], "x-strongroom-secret" in secret["metadata"]) == (True, False)
    role = get_response_fields("get", "/auth/{approle_mount_path}/role/{role_name}")
    assert role["secret_id_ttl"]["type"] == "integer"
    assert documents[1]["paths"]["/auth/{approle_mount_path}/role/{role_name}"]["x-strongroom-setting"]
    assert "content" not in operations["post", "/auth/{approle_mount_path}/role/{role_name}"]["responses"]["200"]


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
        for operation in index_operations(document).values()
        for parameter in operation["parameters"]
    ]
    typed = [(name, schema) for name, schema in schemas if {"default", "type"} <= schema.keys()]
    assert "wait" in dict(typed)
    assert not [name for name, schema in typed if type(schema["default"]) not in types[schema["type"]]]


def test_read_that_shares_the_fields_of_an_update_declares_them_as_query_parameters(documents):
    authorize = index_operations(documents[0])["get", "/identity/oidc/provider/{name}/authorize"]
    assert {"client_id", "redirect_uri", "state"} < {parameter["name"] for parameter in authorize["parameters"]}


def test_a_patch_declares_its_body(documents):
    content = index_operations(documents[0])["patch", "/secret/data/{path}"]["requestBody"]["content"]
    body = content["application/merge-patch+json"]["schema"]["$ref"].rpartition("/")[2]
    assert "data" in documents[0]["components"]["schemas"][body]["properties"]
