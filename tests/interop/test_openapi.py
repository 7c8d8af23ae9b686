"""Compare our routes and fields with those in the OpenAPI documents of Vault 2.0, Vault 1.19 and OpenBao."""

import re
import sys
from pathlib import Path

import pytest
from support.servers.conda import find_program
from support.servers.server import running_dev
from support.suites.declarations.reference_api import (
    RECORDING,
    format_recording,
    read_operations,
    read_vault_operations,
)

from strongroom_node.http.decode import SNAPSHOT_HEADERS, SNAPSHOT_PARAMETERS

pytestmark = pytest.mark.interop

COMPATIBILITY_PAGE = Path(__file__).parents[2] / "docs" / "compatibility.md"
UNDECLARED_FIELDS = {
    "Vault overrides the value too": {
        "/sys/init": "stored_shares",
        "/sys/rekey/init": "stored_shares",
        "/sys/rekey-recovery-key/init": "stored_shares",
    },
    "a rekey may be cancelled without its nonce": {"/sys/rekey/init": "nonce"},
    "belongs to another operation, whose schema has the same name": {
        "/auth/jwt/role/{}": "cel_program message",
        "/auth/oidc/role/{}": "cel_program message",
    },
    "selects the SCAN operation before routing": {
        "/kv/{}": "scan",
        "/secret/metadata/{}": "scan",
        "/sys/namespaces": "scan",
        "/secret/detailed-metadata/{}": "scan",
    },
    "applies only to a listing": {"/sys/raw/{}": "limit"},
    "is part of the longer form of the URL": {
        **dict.fromkeys(
            ("/sys/tools/hash", "/transit/hash", "/transit/hmac/{}", "/transit/sign/{}", "/transit/verify/{}"),
            "urlalgorithm",
        ),
        **dict.fromkeys(("/sys/tools/random", "/transit/random"), "urlbytes"),
    },
    "is part of the response": {"/totp/code/{}": "expire_time generated period"},
}
"""The fields that we do not declare, by reason and path. Declare any other one, if only as `Unsupported`."""
MISSING_OPERATIONS = {
    "CEL roles": r"\w+ /(auth/jwt|auth/oidc|pki)/cel/.+",
    "Managed keys": r"\w+ /sys/managed-keys/.+",
    "Plugin runtimes": r"\w+ /sys/plugins/runtimes/.+",
    "a seal per namespace": r"\w+ /sys/namespaces/\{\}/(seal|unseal|seal-status|delete-sealed)",
    "Performance replication": r"\w+ /sys/replication/((performance|primary|secondary)/.+|recover|reindex)",
    "DR maintenance paths": r"\w+ /sys/replication/dr/secondary/(config/reload/\{\}|generate-public-key|recover|reindex)",
    "Sentinel": r"\w+ /sys/policies/[er]gp(/\{\})?",
    "lease count quotas": r"\w+ /sys/quotas/lease-count(/\{\})?",
    "seal wrapping": r"\w+ /sys/sealwrap/rewrap",
    "licenses": r"get /sys/(replication/dr/secondary/)?license/status",
    "client counts": r"\w+ /sys/(internal/counters/(activity.*|config|requests)|billing/overview|reporting/scan)",
    "activation flags": r"post /sys/activation-flags/(activation-test|force-identity-deduplication)/activate",
    "OAuth resource server": r"\w+ /sys/(config|activation-flags)/oauth-resource-server.*",
    "custom messages": r"get /sys/internal/ui/(un)?authenticated-messages",
    "`sys/mfa/method`": r"\w+ /sys/mfa/method.*",
    "`sys/config/group-policy-application`": r"\w+ /sys/config/group-policy-application",
    "`sys/plugins/reload/backend/status`": r"get /sys/plugins/reload/backend/status",
    "`sys/well-known`": r"get /sys/well-known(/\{\})?",
    "`identity/persona`": r"\w+ /identity/persona.*",
    "Workload identity": r"get /identity/oidc/\{\}/\.well-known/(keys|openid-configuration)",
    "experiments": r"get /sys/(experiments|internal/ui/feature-flags)",
    "`sys/internal/inspect`": r"get /sys/internal/inspect/.+",
    "Go's own profiles": r"get /sys/pprof/(block|cmdline|mutex|symbol|trace)",
    "workflows": r"\w+ /sys/workflows/.+",
    "`sys/policies/detailed`": r"get /sys/policies/detailed/acl(/\{\})?",
    "PATCH of a policy": r"patch /sys/policies/acl/\{\}",
    "`sys/rotate/root` without shares": r"post /sys/rotate/root",
}
"""The operations that we do not serve, by the words with which `docs/compatibility.md` lists them."""
DOCUMENT_ARTIFACTS = re.compile(
    r"\w+ /sys/generate-root"  # the servers route only `attempt` and `update` below it
    r"|(post|delete) /sys/raw"  # these need a key
    r"|get /ldap/(library|role|static-role)\{\}"  # the parameter includes its slash
    r"|delete /sys/plugins/catalog/\{\}"  # deregistration without a type, which shares its pattern with a listing
)
"""Operations that differ only in how a document describes them."""


def find_operation(ours, path, verb):
    """Return our operation for one of Vault's. Ours may have a parameter where Vault spells out its last segment."""
    parent = path.rpartition("/")[0]
    is_spelled_out = parent.endswith("/generate")
    return ours.get((path, verb)) or (ours.get((parent + "/{}", verb)) if is_spelled_out else None)


@pytest.fixture(scope="module")
def theirs():
    return read_vault_operations()


def test_recording_of_vaults_api_is_current(theirs):
    assert RECORDING.read_text() == format_recording(theirs)


@pytest.fixture(scope="module")
def ours():
    with running_dev() as strongroom:
        return read_operations(strongroom)


@pytest.fixture(scope="module")
def references(theirs):
    """Return the operations of each server that we compare with, by its name."""
    with running_dev({"CHECKPOINT_DISABLE": "1"}, find_program("vault-1.19", "vault")) as vault:
        older = read_operations(vault, ignore_missing_types=True)
    with running_dev(binary=Path(sys.executable).with_name("bao")) as openbao:
        return {
            "Vault 2.0": theirs,
            "Vault 1.19": older,
            "OpenBao": read_operations(openbao, ignore_missing_types=True),
        }


def test_every_request_field_of_a_reference_is_declared_or_has_a_decision(ours, references):
    """No field is ignored silently."""
    missing = set()
    for name, operations in references.items():
        shared = {key: operation for key in operations if (operation := find_operation(ours, *key))}
        assert len(shared) > (400 if name == "OpenBao" else 700 if name == "Vault 2.0" else 600), name
        for (path, verb), (fields, captures) in shared.items():
            # The snapshot parameters are rejected by name on every path, before routing.
            undeclared = operations[path, verb][0] - fields - captures - SNAPSHOT_PARAMETERS - SNAPSHOT_HEADERS
            missing |= {(path, field) for field in undeclared}
    assert missing == {
        (path, field)
        for paths in UNDECLARED_FIELDS.values()
        for path, names in paths.items()
        for field in names.split()
    }


def test_every_operation_of_a_reference_is_served_or_listed_in_the_manual(ours, references):
    missing = {
        f"{verb} {path}"
        for operations in references.values()
        for path, verb in operations
        if not find_operation(ours, path, verb) and not DOCUMENT_ARTIFACTS.fullmatch(f"{verb} {path}")
    }
    decided = {
        words: {operation for operation in missing if re.fullmatch(pattern, operation)}
        for words, pattern in MISSING_OPERATIONS.items()
    }
    assert sorted(missing.difference(*decided.values())) == [], "serve these, or add them to MISSING_OPERATIONS"
    assert [words for words, operations in decided.items() if not operations] == [], "these decisions are obsolete"
    page = COMPATIBILITY_PAGE.read_text()
    assert [words for words in MISSING_OPERATIONS if words not in page] == []
