"""Read a server's routes and fields from its OpenAPI document. The default tests use a recording of Vault's.

To renew it: `PYTHONPATH=tests python -m support.suites.declarations.reference_api`.
"""

import re
from collections import defaultdict
from contextlib import suppress

import hvac
from support.servers.conda import find_program
from support.servers.server import running_dev
from support.suites.interfaces import format_interfaces
from support.suites.reference_names import RECORDINGS

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry

RECORDING = RECORDINGS / "vault-2.0-api.txt"
VERBS = ("get", "post", "patch", "delete")
UNLISTED_VAULT_PATHS = re.compile(
    r"/sys/(raw|storage/raft/(configuration|remove-peer|autopilot/\w+|snapshot|snapshot-force))"
    r"|/pki/keys/generate/\{\}|/secret/(data|metadata|\{\})"
    r"|/pki-external-ca/(config/.+|lookup/(orders|order/\{\}|cert/\{\})|role(/\{\}(/(new-order|active-orders|cached|order/.+))?)?)"
)
"""Paths that Vault has, but that a dev server's document omits or spells differently."""
ENTERPRISE_ENGINES = {"pki-external-ca"}
"""The built-in engines that no reference server can mount."""


def read_operations(server, *, ignore_missing_types=False):
    """Mount every engine and auth method that a reference may have, and return the field names by path and verb."""
    client = hvac.Client(server.address, server.token)
    ignored = [hvac.exceptions.InvalidRequest] if ignore_missing_types else []
    for name in engine_registry.BUILTIN.keys() - {"cubbyhole", *ENTERPRISE_ENGINES}:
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


def read_vault_operations():
    with running_dev({"CHECKPOINT_DISABLE": "1"}, find_program("vault", "vault")) as vault:
        return read_operations(vault)


def format_recording(operations):
    """Format each path with the fields and captures of all its operations."""
    names_by_path = defaultdict(set)
    for (path, _verb), (fields, captures) in operations.items():
        names_by_path[path] |= fields | captures
    return format_interfaces(names_by_path)


if __name__ == "__main__":
    RECORDING.write_text(format_recording(read_vault_operations()))
