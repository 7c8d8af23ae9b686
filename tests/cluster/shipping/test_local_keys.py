"""Every record below `core/` is classified, because a mistake overwrites a site's seal or loses shared data."""

import re
from pathlib import Path

import pytest

from strongroom_cluster.command import encode_write
from strongroom_cluster.shipping.local_keys import LOCAL_PREFIXES, is_replicated_key, merge_replicated_operations
from strongroom_cluster.traces import build_request_tag

ROOT = Path(__file__).parents[3]

LOCAL = {
    *("audit/chains/", "backup/", "config/cluster", "config/site", "drill", "site/", "keyring", "keyring/root-key"),
    *("hsm/", "hsm/barrier-unseal-keys", "hsm/join-key", "seal", "seal-config"),
    *("recovery", "recovery-config", "recovery-key", "recovery-key-verifier", "recovery-public-key"),
    *("drill-recovery", "raft/departures", "raft/drill-markers", "raft/roll-lock", "raft/snapshot-download"),
    *("raft/", "raft/authorities", "raft/nodes/", "raft/snapshot-auto/", "raft/snapshot-status/"),
    *("recovery-hold", "raft/restore-", "raft/restore-discarded"),
    *("raft/log-archive/", "raft/snapshot-series", "raft/verify/", "raft/verify/check", "raft/verify/result"),
}
SHARED = {
    *("audit/devices", "auth/", "lineage/", "mounts/", "trash/", "usage-began", "wrapping-key"),
    *("plugins/", "takeover/", "takeover/catch-up/", "takeover/lockouts/", "takeover/report/", "takeover/state"),
    *("continuity/", "continuity/enabled", "continuity/markers/"),
    *("config/audited-headers", "config/cors", "config/ui-headers", "config/versions"),
}
NEVER_STORED = {"shamir-kek", "_keyring"}  # the second is the file by which we recognize Vault's storage

MIXED_VIEWS = {
    "core/": {
        "node/strongroom_node/core/components.py",  # wrapping-key
        "node/strongroom_node/core/mounts/table.py",  # mounts/, auth/
        "node/strongroom_node/runtime/usage_service.py",  # usage-began
    },
    "core/audit/": {"node/strongroom_node/audit/table.py"},
    "core/config/": {"node/strongroom_node/core/settings.py"},
}
"""The views that hold both kinds of records, with the modules that open them."""


def find_in_source(pattern):
    for package in ("storage", "cluster", "node"):
        for file in (ROOT / package).rglob("*.py"):
            if {"takeover", "handback"} & set(file.relative_to(ROOT).parts):  # they name Vault's keys too
                continue
            for match in re.findall(pattern, file.read_text()):
                yield str(file.relative_to(ROOT)), match


@pytest.mark.parametrize("name", sorted(LOCAL | SHARED))
def test_storage_key_is_classified_as_site_local_or_replicated(name):
    assert is_replicated_key(b"core/" + name.encode()) == (name in SHARED)


def test_every_site_local_prefix_is_covered_by_the_expected_list():
    assert {prefix.decode().removeprefix("core/") for prefix in LOCAL_PREFIXES} <= LOCAL


@pytest.mark.integration
@pytest.mark.pinned_table
def test_every_core_key_in_the_source_is_classified_as_local_or_replicated():
    names = {name for _, name in find_in_source(r'"core/([^"{][^"]*)"') if f"core/{name}" not in MIXED_VIEWS}
    names |= {f"config/{name}" for _, name in find_in_source(r'settings\.(?:read|write|set)[(,] ?"([\w-]+)"')}
    assert names - LOCAL - SHARED - NEVER_STORED == set()
    views = {(view, file) for file, view in find_in_source(r'view\("(core/[^"]*)"\)') if view in MIXED_VIEWS}
    assert views == {(view, file) for view, files in MIXED_VIEWS.items() for file in files}


def test_merging_commands_keeps_the_last_operation_of_each_replicated_key():
    first = encode_write([(b"a", b"1"), (b"core/keyring", b"k"), (b"ns/x/core/drill", b"1"), build_request_tag("r", 3)])
    second = encode_write([(b"a", None), (b"b", b"2")])
    assert merge_replicated_operations([first, b"", second]) == [(b"a", None), (b"ns/x/core/drill", b"1"), (b"b", b"2")]
