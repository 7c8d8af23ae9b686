"""Records of the core that old versions of Vault wrote, and that no upgrade rewrites or deletes."""

import json

import pytest
from support.takeover.storage import SourceStorage, list_reasons, plan, taken_over

from strongroom_node.takeover.fields import JSONFields

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("value", "is_set"),
    [
        ({"ttl": 0, "cache": False, "nested": {"names": [], "at": "0001-01-01T00:00:00Z"}}, False),
        ([{"a": None}, ""], False),
        ({"ttl": 0, "nested": [{"a": 1}]}, True),
    ],
)
def test_unread_container_counts_as_set_only_if_a_member_is(value, is_set):
    assert list(JSONFields({"config": value}).iter_unread_fields()) == ["config"] * is_set


def test_audit_device_of_vault_1_1_is_carried(tmp_path):
    storage = SourceStorage()
    config = {"default_lease_ttl": 0, "max_lease_ttl": 0, "force_no_cache": False, "token_type": 0}
    entry = {"path": "file/", "uuid": "a", "type": "file", "options": {"file_path": "stdout"}, "config": config}
    storage.put("core/audit", {"entries": [entry]})
    report = plan(storage, tmp_path)
    assert (list_reasons(report), report["items"]["audit_devices"]) == ({}, 1)


async def test_backup_of_a_rekey_is_carried(tmp_path):
    storage = SourceStorage()
    storage.records["core/unseal-keys-backup"] = json.dumps({"Nonce": "n", "Keys": {"f": ["c1c0"]}}).encode()
    storage.records["core/recovery-keys-backup"] = b'{"Keys": {"f": ["not hex"]}}'
    storage.records["core/seal-gen-info"] = b"{}"
    async with taken_over(storage, tmp_path) as node:
        backup = (await node.request("read", "sys/rekey/backup")).data
    assert (backup["nonce"], backup["keys"]) == ("n", {"f": ["c1c0"]})
    assert list_reasons(node.report) == {"sys/rekey/recovery-key-backup": "the backup of the key shares is corrupt"}


@pytest.mark.parametrize(
    ("version", "paths"),
    [("1.10.3", ["auth/userpass/mfa_config", "ssh/keys"]), ("1.12.0", ["ssh/keys"]), ("2.0.1", [])],
)
def test_records_of_a_removed_feature_are_obsolete_unless_the_source_still_has_it(tmp_path, version, paths):
    storage = SourceStorage()
    storage.put(f"core/versions/{version}", {"TimestampInstalled": "2024-01-01T00:00:00Z"})
    storage.mount("ssh/", "ssh").put("keys/shared", {"key": "x"})
    userpass = storage.mount("auth/userpass/", "userpass")
    userpass.put("mfa_config", {"type": "duo"})
    userpass.put("duo/access", {"host": "x"})
    reasons = list_reasons(plan(storage, tmp_path))
    assert list(reasons) == paths
    assert "unrecognized storage record" not in reasons.values()
