"""Compare our routes and fields with those in Vault's OpenAPI document."""

import re
import sys
from contextlib import suppress
from pathlib import Path

import hvac
import pytest
from support.harness.node import running_node
from support.harness.routes import list_declarations
from support.servers.conda import find_program
from support.servers.server import running_dev

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry
from strongroom_node.http.decode import SNAPSHOT_HEADERS, SNAPSHOT_PARAMETERS

pytestmark = pytest.mark.interop

VERBS = ("get", "post", "patch", "delete")
EXCEPTIONS = {
    "/sys/init": ({"stored_shares"}, "Vault overrides the value too"),
    "/sys/rekey/init": ({"stored_shares", "nonce"}, "as above; a rekey may be cancelled without its nonce"),
    "/sys/rekey-recovery-key/init": ({"stored_shares"}, "Vault overrides the value too"),
}
"""The fields that we do not declare, by path, with the reason."""
UNLISTED_VAULT_PATHS = re.compile(
    r"/sys/(raw|storage/raft/(configuration|remove-peer|autopilot/\w+|snapshot|snapshot-force))"
    r"|/pki/keys/generate/\{\}|/secret/(data|metadata|\{\})"
)
"""Paths that Vault has, but that a dev server's document omits or spells differently."""


def read_operations(server, *, ignore_missing_types=False):
    """Mount every engine and auth method that we have, and return the field names by path and verb."""
    client = hvac.Client(server.address, server.token)
    ignored = [hvac.exceptions.InvalidRequest] if ignore_missing_types else []
    for name in engine_registry.BUILTIN.keys() - {"cubbyhole"}:
        with suppress(*ignored):
            client.sys.enable_secrets_engine(name)
    for name in auth_registry.BUILTIN.keys() - {"token"}:
        with suppress(*ignored):
            client.sys.enable_auth_method(name)
    document = client.adapter.get("/v1/sys/internal/specs/openapi")
    client.adapter.close()
    operations = {}
    for path, item in document["paths"].items():
        for verb in item.keys() & VERBS:
            parameters = [*item.get("parameters", ()), *item[verb].get("parameters", ())]
            captures = {parameter["name"] for parameter in parameters if parameter["in"] == "path"}
            fields = {parameter["name"] for parameter in parameters} - captures
            for content in item[verb].get("requestBody", {}).get("content", {}).values():
                if reference := content["schema"].get("$ref"):
                    fields |= (
                        document["components"]["schemas"][reference.rpartition("/")[2]].get("properties", {}).keys()
                    )
            operations[re.sub(r"\{\w+\}", "{}", path).rstrip("/"), verb] = fields, captures
    return operations


def find_operation(ours, path, verb):
    """Return our operation for one of Vault's. Ours may have a parameter where Vault spells out its last segment."""
    parent = path.rpartition("/")[0]
    is_spelled_out = parent.endswith("/generate")
    return ours.get((path, verb)) or (ours.get((parent + "/{}", verb)) if is_spelled_out else None)


@pytest.fixture(scope="module")
def theirs():
    with running_dev({"CHECKPOINT_DISABLE": "1"}, find_program("vault", "vault")) as vault:
        return read_operations(vault)


async def test_every_route_that_vault_lacks_declares_what_it_reaches(theirs):
    known = {path for path, _verb in theirs}
    async with running_node() as node:
        declarations = await list_declarations(node)
    undeclared = [
        name
        for route, path in declarations
        if path.reaches is None and not path.unauthenticated
        if (name := re.sub(r"\{[^}]+\}", "{}", f"/{route.mount.path}{path.pattern}").rstrip("/")) not in known
        if not UNLISTED_VAULT_PATHS.fullmatch(name)
    ]
    assert undeclared == [], "set `reaches` on these paths: a wildcard in a policy for Vault covers them"


def test_every_request_field_in_vaults_openapi_is_declared_or_a_listed_exception(theirs):
    """No field is ignored silently."""
    with running_dev() as strongroom:
        ours = read_operations(strongroom)
    missing, compared = {}, 0
    for (path, verb), (fields, _) in theirs.items():
        if operation := find_operation(ours, path, verb):
            compared += 1
            # The snapshot parameters are rejected by name on every path, before routing.
            if undeclared := fields - operation[0] - operation[1] - SNAPSHOT_PARAMETERS - SNAPSHOT_HEADERS:
                missing.setdefault(path, set()).update(undeclared)
    assert compared > 700
    assert missing == {path: fields for path, (fields, _reason) in EXCEPTIONS.items()}


OPENBAO_EXCEPTIONS = {
    "permits more than our behavior": {
        *("allow_commas_in_identity_templates", "allow_slashes_in_identity_templates", "skip_jwks_validation"),
        *("allow_wildcards_in_identity_templates", "client_credentials", "scope"),
    },
    "belongs to another operation, whose schema has the same name": {"cel_program", "message"},
    "is part of the URL or of the response": {
        *("path", "scan", "urlalgorithm", "urlbytes", "expire_time", "generated", "period"),
    },
    "neither restricts access nor guards a write": {"error_description", "error_uri", "issuer_name", "oci", "limit"},
}
"""The fields of OpenBao that we do not declare, by reason. Declare any other one, if only as `Unsupported`."""


def test_every_request_field_in_openbaos_openapi_is_declared_or_restricts_nothing():
    with running_dev(binary=Path(sys.executable).with_name("bao")) as openbao, running_dev() as strongroom:
        theirs, ours = read_operations(openbao, ignore_missing_types=True), read_operations(strongroom)
    exceptions = set().union(*OPENBAO_EXCEPTIONS.values())
    shared = {key: operation for key in theirs if (operation := find_operation(ours, *key))}
    missing = {key: theirs[key][0] - fields - captures - exceptions for key, (fields, captures) in shared.items()}
    assert len(shared) > 400
    assert {key: fields for key, fields in missing.items() if fields} == {}
