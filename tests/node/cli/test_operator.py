"""init, rekey, generate-root, rotate, raft."""

import base64
import errno
import io
import json
from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

from strongroom_node.cli.commands import new_keys
from strongroom_node.cli.commands.generate_root import decode_token
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import OutputFailed, Streams

INIT = {"keys": ["aa", "bb"], "keys_base64": ["qg==", "uw=="], "root_token": "hvs.root"}
INIT_TEXT = """\
Unseal Key 1: qg==
Unseal Key 2: uw==

Initial Root Token: hvs.root

Vault initialized with 2 key shares and a key threshold of 2. Please securely
distribute the key shares printed above. When the Vault is re-sealed,
restarted, or stopped, you must supply at least 2 of these keys to unseal it
before it can start servicing requests.

Vault does not store the generated root key. Without at least 2 keys to
reconstruct the root key, Vault will remain permanently sealed!

It is possible to generate new unseal keys, provided you have a quorum of
existing unseal keys shares. See "vault operator rekey" for more information.
"""


def test_init_prints_the_unseal_keys_and_root_token(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {"recovery_seal": False})
    vault.add_response("PUT", "sys/init", INIT)
    outcome = strongroom("operator", "init", "-key-shares=2", "-t", "2", VAULT_TOKEN="")
    assert (outcome.code, outcome.out) == (0, INIT_TEXT)
    assert vault.requests[1].json == {
        "secret_shares": 2,
        "secret_threshold": 2,
        "pgp_keys": None,
        "recovery_shares": 0,
        "recovery_threshold": 0,
        "recovery_pgp_keys": None,
        "root_token_pgp_key": "",
    }
    body = json.loads(strongroom("operator", "init", "-n=2", "-t=2", "-format=json").out)
    assert body == {
        "unseal_keys_b64": ["qg==", "uw=="],
        "unseal_keys_hex": ["aa", "bb"],
        "unseal_shares": 2,
        "unseal_threshold": 2,
        "recovery_keys_b64": [],
        "recovery_keys_hex": [],
        "recovery_keys_shares": 0,
        "recovery_keys_threshold": 0,
        "root_token": "hvs.root",
    }


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


class FullDiskStream(io.StringIO):
    def flush(self) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")


@pytest.mark.parametrize(("stderr", "expected"), [(Terminal, INIT_TEXT), (io.StringIO, "")])
def test_keys_are_printed_to_the_terminal_if_stdout_is_a_full_disk(
    vault: FakeVault, stderr: type[io.StringIO], expected: str
) -> None:
    vault.add_response("GET", "sys/seal-status", {"recovery_seal": False})
    vault.add_response("PUT", "sys/init", INIT)
    streams = Streams(io.BytesIO(), FullDiskStream(), stderr())
    with pytest.raises(OutputFailed, match="no space left on device"):
        run(["operator", "init", "-n=2", "-t=2"], {"VAULT_ADDR": vault.address}, streams, "vault")
    assert streams.stderr.getvalue().partition("\n\n")[2] == expected


def test_init_with_auto_unseal_requests_recovery_keys(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {"recovery_seal": True, "type": "static"})
    vault.add_response("PUT", "sys/init", {"recovery_keys_base64": ["qg=="], "root_token": "hvs.root", "keys": []})
    out = strongroom("operator", "init").out
    assert vault.requests[1].json["secret_shares"] == 0
    assert vault.requests[1].json["recovery_shares"] == 5
    assert out == (
        "Recovery Key 1: qg==\n\nInitial Root Token: hvs.root\n\nSuccess! Vault is initialized\n\n"
        "Recovery key initialized with 5 key shares and a key threshold of 3. Please\n"
        "securely distribute the key shares printed above.\n"
    )
    strongroom("operator", "init", "-key-shares=3")
    assert vault.requests[3].json["secret_shares"] == vault.requests[3].json["recovery_shares"] == 3


@pytest.mark.parametrize("output_format", ["table", "json"])
def test_init_prints_the_key_shares_and_fails_if_the_response_has_no_root_token(
    strongroom, vault: FakeVault, output_format
) -> None:
    vault.add_response("GET", "sys/seal-status", {"type": "shamir"})
    vault.add_response("PUT", "sys/init", INIT | {"root_token": "", "warnings": ["disk full"]})
    result = strongroom("operator", "init", f"-format={output_format}")
    assert result.code == 2
    assert "qg==" in result.out
    assert "Initial Root Token" not in result.out
    assert "disk full" in result.err
    assert "generate-root" in result.err


def test_init_status_sets_the_exit_code(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/init", {"initialized": False})
    vault.add_response("GET", "sys/init", {"initialized": True})
    assert strongroom("operator", "init", "-status").code == 2
    outcome = strongroom("operator", "init", "-status")
    assert (outcome.code, outcome.out) == (0, "Vault is initialized\n")
    assert strongroom("operator", "init", "-status", "-format=json").out == '{\n  "Initialized": true\n}\n'


def test_init_reads_binary_base64_and_armored_pgp_keys(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    vault.add_response("GET", "sys/seal-status", {"recovery_seal": False})
    vault.add_response("PUT", "sys/init", INIT)
    raw = bytes([0x99, 1, 2, 3])
    binary, text, armored = tmp_path / "binary", tmp_path / "text", tmp_path / "armored"
    binary.write_bytes(raw)
    text.write_text(base64.b64encode(raw).decode() + "\n")
    encoded = base64.b64encode(raw).decode()
    armored.write_text(
        f"-----BEGIN PGP PUBLIC KEY BLOCK-----\nComment: x\n\n{encoded}\n=abcd\n-----END PGP PUBLIC KEY BLOCK-----\n",
    )
    strongroom("operator", "init", "-n=3", f"-pgp-keys={binary},@{text}", "-pgp-keys", str(armored))
    assert vault.requests[1].json["pgp_keys"] == [encoded] * 3
    outcome = strongroom("operator", "init", "-pgp-keys=/nonexistent")
    assert (outcome.code, outcome.err) == (
        1,
        'invalid value "/nonexistent" for flag -pgp-keys: open /nonexistent: no such file or directory\n',
    )


def test_key_status_and_rotate_print_the_key_term(strongroom, vault: FakeVault) -> None:
    status = {"term": 2, "install_time": "2026-11-23T19:34:03.093147384Z", "encryptions": 1}
    vault.add_response("GET", "sys/key-status", {"data": status})
    vault.add_response("PUT", "sys/rotate", status=204)
    table = "Key Term            2\nInstall Time        23 Nov 26 19:34 UTC\nEncryption Count    1\n"
    assert strongroom("operator", "key-status").out == table
    assert strongroom("operator", "rotate").out == "Success! Rotated key\n\n" + table
    assert json.loads(strongroom("operator", "rotate", "-format=json").out) == status


def test_rekey_prints_its_progress_and_the_new_keys(strongroom, vault: FakeVault) -> None:
    status = {"nonce": "n1", "started": True, "t": 2, "n": 3, "progress": 0, "required": 2}
    status |= {"pgp_fingerprints": None, "backup": False, "verification_required": False}
    vault.add_response("GET", "sys/seal-status", {"recovery_seal": False})
    vault.add_response("PUT", "sys/rekey/init", status)
    vault.add_response("GET", "sys/rekey/init", status)
    outcome = strongroom("operator", "rekey", "-init", "-key-shares=3", "-key-threshold=2")
    assert outcome.err == ""
    assert outcome.out == (
        "Key                      Value\n"
        "---                      -----\n"
        "Nonce                    n1\n"
        "Started                  true\n"
        "Progress                 0/2\n"
        "New Shares               3\n"
        "New Threshold            2\n"
        "Verification Required    false\n"
    )
    assert strongroom("operator", "rekey", "a2V5").err == "Missing nonce value: specify it via the -nonce flag\n"
    vault.add_response(
        "PUT", "sys/rekey/update", {"complete": True, "nonce": "n1", "keys": ["aa"], "keys_base64": ["qg=="]}
    )
    assert strongroom("operator", "rekey", "-nonce=n1", "-", stdin=b"a2V5\n").out == (
        "\nKey 1: qg==\n\nOperation nonce: n1\n\n"
        "Vault unseal keys rekeyed to 3 key shares and a key threshold of 2. Please\n"
        "securely distribute the key shares printed above. When Vault is re-sealed,\n"
        "restarted, or stopped, you must supply at least 2 of these keys to unseal it\n"
        "before it can start servicing requests.\n"
    )
    assert vault.requests[-1].json == {"key": "a2V5", "nonce": "n1", "auto_verify": True}


@pytest.mark.parametrize(
    ("flags", "is_auto_unseal", "enabled_fields"),
    [
        ("", False, {"require_verification", "auto_verify"}),
        ("-target=recovery", True, {"require_verification", "auto_verify"}),
        ("", True, set()),
        ("-verify", False, {"require_verification"}),
        ("-pgp-keys={}", False, {"backup"}),
        ("-pgp-keys={} -backup=false -verify", False, {"require_verification"}),
    ],
)
def test_rekey_requests_verification_or_a_backup(strongroom, vault, tmp_path, flags, is_auto_unseal, enabled_fields):
    (tmp_path / "key").write_bytes(b"\x99\x01key")
    vault.add_response("GET", "sys/seal-status", {"recovery_seal": is_auto_unseal})
    strongroom("operator", "rekey", "-init", *flags.format(tmp_path / "key").split())
    assert {name for name, value in vault.requests[-1].json.items() if value is True} == enabled_fields


@pytest.mark.parametrize(("fields", "added"), [("pgp_keys=a", {"backup"}), ("require_verification=true", set())])
def test_first_recovery_keys_that_the_command_must_not_verify(strongroom, vault, fields, added):
    strongroom("write", "sys/rotate/recovery/init", fields)
    assert {name for name, value in vault.requests[-1].json.items() if value is True} == added


@pytest.mark.parametrize(("field", "code", "request_count"), [("keys_base64", 0, 2), ("nonce", 1, 1)])
def test_first_recovery_keys_are_verified_only_if_the_field_has_them(strongroom, vault, field, code, request_count):
    created = {"complete": True, "nonce": "n1", "keys_base64": ["qg=="], "verification_required": True}
    vault.add_response("PUT", "sys/rotate/recovery/init", {"data": created})
    vault.add_response("PUT", "sys/rotate/recovery/init", {"complete": True})
    outcome = strongroom("write", f"-field={field}", "sys/rotate/recovery/init", "secret_shares=1")
    assert (outcome.code, vault.paths().count("PUT sys/rotate/recovery/init")) == (code, request_count)


def test_rekey_warns_if_the_server_does_not_record_the_verify_flag(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/rekey/init", {"started": True})
    vault.add_response("PUT", "sys/rekey/init", {"started": True, "manual_verification": True})
    assert ["-verify" in strongroom("operator", "rekey", "-init", "-verify").err for _ in range(2)] == [True, False]


@pytest.mark.parametrize(
    ("later_status", "http_status", "code", "ending"),
    [
        ({"nonce": "n1"}, 400, 2, "* failed\n"),
        ({"nonce": "n1"}, 504, 3, "prints the new shares.\n"),
        ({"nonce": ""}, 400, 3, "prints the new shares.\n"),
        ({"nonce": "n2", "verification_nonce": "v1"}, 400, 3, "prints the new shares.\n"),
        ({"nonce": "n1", "verification_nonce": "v1"}, 400, 2, '-cancel -nonce=n1", and start again.\n'),
    ],
)
def test_failed_share_says_whether_keys_may_have_changed(strongroom, vault, later_status, http_status, code, ending):
    vault.add_response("GET", "sys/rekey/init", {"nonce": "n1", "started": True, "backup": True})
    vault.add_response("GET", "sys/rekey/init", later_status)
    vault.add_response("PUT", "sys/rekey/update", {"errors": ["failed"]}, http_status)
    outcome = strongroom("operator", "rekey", "-nonce=n1", "a2V5")
    assert (outcome.code, outcome.err[-len(ending) :]) == (code, ending)


@pytest.mark.parametrize(
    ("statuses", "current_nonce", "code", "is_canceled"),
    [([403], "n1", 2, True), ([403], "n2", 2, False), ([200], "n1", 2, True), ([502, 403], "n1", 3, False)],
)
def test_failed_verification_says_which_keys_are_valid(
    strongroom, vault, monkeypatch, statuses, current_nonce, code, is_canceled
):
    monkeypatch.setattr(new_keys, "DELAY_SECONDS_MIN", 0)
    for nonce in ("n1", current_nonce):
        vault.add_response("GET", "sys/rekey/init", {"nonce": nonce, "started": True})
    completed = {"complete": True, "nonce": "n1", "keys_base64": ["qg=="], "verification_required": True}
    vault.add_response("PUT", "sys/rekey/update", completed)
    for status in statuses:
        vault.add_response("PUT", "sys/rekey/verify", {}, status)
    outcome = strongroom("operator", "rekey", "-nonce=n1", "a2V5")
    assert (outcome.code, "NOT in effect" in outcome.err) == (code, code == 2)
    assert ("DELETE sys/rekey/init" in vault.paths()) == is_canceled


def test_rekey_does_not_verify_encrypted_keys(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/rekey/init", {"nonce": "n1", "started": True})
    completed = {"complete": True, "keys_base64": ["qg=="], "verification_required": True, "pgp_fingerprints": ["f"]}
    vault.add_response("PUT", "sys/rekey/update", completed)
    assert "_not_ valid" in strongroom("operator", "rekey", "-nonce=n1", "a2V5").out


@pytest.mark.parametrize(
    ("was_initialized", "status", "is_explained"), [(False, 502, True), (False, 400, False), (True, 502, False)]
)
def test_init_explains_a_lost_response_only_for_a_new_server(strongroom, vault, was_initialized, status, is_explained):
    vault.add_response("GET", "sys/seal-status", {"initialized": was_initialized})
    vault.add_response("PUT", "sys/init", {"errors": ["failed"]}, status)
    assert ("empty its storage" in strongroom("operator", "init").err) == is_explained


def test_rekey_prints_the_servers_warnings(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {})
    vault.add_response(
        "PUT", "sys/rekey/init", {"nonce": "n1", "started": True, "warnings": ["Links keep their keys."]}
    )
    assert "* Links keep their keys." in strongroom("operator", "rekey", "-init").err


def test_rekey_with_auto_unseal_explains_that_no_unseal_keys_are_generated(strongroom, vault: FakeVault) -> None:
    status = {"nonce": "n1", "started": True, "t": 1, "n": 1, "progress": 0, "required": 1}
    vault.add_response("GET", "sys/seal-status", {"recovery_seal": True})
    vault.add_response("PUT", "sys/rekey/init", status)
    vault.add_response("GET", "sys/rekey/init", status)
    vault.add_response("PUT", "sys/rekey/update", {"complete": True, "nonce": "n1", "keys": [], "keys_base64": []})
    stderr = strongroom("operator", "rekey", "-init", "-key-shares=5", "-key-threshold=3").err
    assert "so no unseal keys are generated" in " ".join(stderr.split())
    assert "-target=recovery" in stderr
    stdout = strongroom("operator", "rekey", "-nonce=n1", "a2V5").out
    assert "The root key was replaced" in stdout
    assert "printed above" not in stdout


def test_recovery_rekey_does_not_describe_the_keys_as_unseal_keys(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/rekey-recovery-key/init", {"nonce": "n1", "started": True, "t": 2, "n": 3})
    completed = {"complete": True, "nonce": "n1", "keys_base64": ["qg=="], "verification_required": True}
    vault.add_response("PUT", "sys/rekey-recovery-key/verify", {"complete": True})
    for body in (completed, {**completed, "verification_required": False}):
        vault.add_response("PUT", "sys/rekey-recovery-key/update", body)
    for _ in range(2):
        out = strongroom("operator", "rekey", "-target=recovery", "-nonce=n1", "a2V5").out
        assert "key shares printed above." in " ".join(out.split())
        assert "to unseal it" not in " ".join(out.split())


def test_rekey_flags_select_the_api_path(strongroom, vault: FakeVault) -> None:
    for words, expected_request in (
        (["-cancel"], "DELETE sys/rekey/init"),
        (["-cancel", "-verify"], "DELETE sys/rekey/verify"),
        (["-cancel", "-target=recovery"], "DELETE sys/rekey-recovery-key/init"),
        (["-backup-delete"], "DELETE sys/rekey/backup"),
        (["-backup-retrieve"], "GET sys/rekey/backup"),
        (["-backup-retrieve", "-target=recovery"], "GET sys/rekey/recovery-key-backup"),
        (["-backup-delete", "-target=recovery"], "DELETE sys/rekey/recovery-key-backup"),
        (["-status", "-verify"], "GET sys/rekey/verify"),
    ):
        strongroom("operator", "rekey", *words)
        assert vault.paths()[-1] == expected_request
    assert strongroom("operator", "rekey", "-init", "-target=foo").err == "Unknown target: foo\n"
    vault.add_response("GET", "sys/rekey/init", {"started": False})
    outcome = strongroom("operator", "rekey", "-nonce=x", "a2V5")
    assert (outcome.code, outcome.err.startswith("No rekey is in progress.")) == (1, True)


def test_generate_root_prints_the_otp_and_the_encoded_token(strongroom, vault: FakeVault) -> None:
    status = {"nonce": "n1", "started": True, "progress": 0, "required": 3, "complete": False, "otp_length": 28}
    vault.add_response("PUT", "sys/generate-root/attempt", {**status, "otp": "O" * 28})
    vault.add_response("GET", "sys/generate-root/attempt", status)
    outcome = strongroom("operator", "generate-root", "-init")
    assert outcome.err.startswith("A One-Time-Password has been generated for you and is shown in the OTP field.\n")
    assert outcome.out == (
        "Nonce         n1\nStarted       true\nProgress      0/3\nComplete      false\n"
        f"OTP           {'O' * 28}\nOTP Length    28\n"
    )
    completed = {**status, "progress": 3, "complete": True, "encoded_token": "abc", "encoded_root_token": "abc"}
    vault.add_response("PUT", "sys/generate-root/update", completed)
    out = strongroom("operator", "generate-root", "-nonce=n1", "a2V5").out
    assert "Progress         3/3\nComplete         true\nEncoded Token    abc\n" in out
    assert "Root Token" not in out
    assert len(strongroom("operator", "generate-root", "-generate-otp").out) == 28
    vault.add_response("DELETE", "sys/generate-root/attempt", status=204)
    assert strongroom("operator", "generate-root", "-cancel").code == 0


def test_generate_root_without_an_attempt_suggests_init(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/generate-root/attempt", {"started": False, "otp_length": 28})
    outcome = strongroom("operator", "generate-root", "a2V5")
    assert outcome.code == 1
    assert 'running "vault\noperator generate-root -init"' in outcome.err
    assert "28 characters" in outcome.err


def test_decode_token_xors_with_the_otp_and_rejects_invalid_input() -> None:
    token, otp = "hvs.abcdefghijklmnopqrstuvwx", "0123456789ABCDEFGHIJKLMNOPQR"
    masked = base64.b64encode(bytes(a ^ b for a, b in zip(token.encode(), otp.encode(), strict=True))).decode()
    assert decode_token(masked.rstrip("="), otp) == token
    for encoded, key in (("abc", "abc"), ("!!!", "abc"), ("", "a")):
        with pytest.raises(ValueError, match="error"):
            decode_token(encoded, key)


def test_generate_root_decode_validates_its_arguments(strongroom) -> None:
    outcome = strongroom("operator", "generate-root", "-decode=xx", "-otp=yy")
    assert (
        outcome.err
        == "Error decoding root token: error xoring token: length of byte slices is not equivalent: 1 != 2\n"
    )
    assert strongroom("operator", "generate-root", "-decode=xx").err == "Missing otp: use -otp to supply it\n"
    assert strongroom("operator", "generate-root", "-decode=-", "-otp=a", stdin=b"AA\n").out == "a\n"


def test_members_prints_the_same_table_as_vault(strongroom, vault: FakeVault) -> None:
    node = {"hostname": "vm", "api_address": "http://a", "cluster_address": "https://a", "active_node": True}
    vault.add_response("GET", "sys/ha-status", {"nodes": [{**node, "version": "1.15.2", "last_echo": None}]})
    assert strongroom("operator", "members").out == (
        "Host Name    API Address    Cluster Address    Active Node    Version    Upgrade Version    Last Echo\n"
        "---------    -----------    ---------------    -----------    -------    ---------------    ---------\n"
        "vm           http://a       https://a          true           1.15.2     n/a                n/a\n"
    )


@pytest.mark.parametrize(
    ("version", "rollback"), [("2", "possible to the older version"), ("1", "not possible"), ("", "not possible")]
)
def test_members_reports_rollback_while_the_active_node_is_older(strongroom, vault, version, rollback) -> None:
    nodes = [
        {"node_id": "a", "safe_to_stop": True, "version": "1", "active_node": True},
        {"node_id": "b", "safe_to_stop": True, "version": version},
    ]
    storage_format = {"current": 8, "latest": 8, "waiting_for": [], "rollback_possible": False}
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes, "storage_format": storage_format})
    assert f"Rollback: {rollback} (" in strongroom("operator", "members", is_terminal=True).out


@pytest.mark.parametrize(("current", "rollback"), [(8, "possible to 0.9.0"), (9, "not possible")])
def test_members_reports_rollback_and_nodes_that_can_stop(strongroom, vault: FakeVault, current, rollback) -> None:
    nodes = [{"node_id": name, "safe_to_stop": name == "b"} for name in "ab"]
    storage_format = {"current": current, "latest": current, "waiting_for": []}
    storage_format |= {"rollback_possible": current == 8, "rollback_version": "0.9.0"}
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes, "storage_format": storage_format})
    assert strongroom("operator", "members", is_terminal=True).out.splitlines()[-2:] == [
        f"Rollback: {rollback} (storage format {current})",
        "Safe to stop now, one at a time: b",
    ]
    rows = strongroom("operator", "members").out.splitlines()[2:]
    assert [row.removesuffix(rollback).split()[-1] for row in rows] == ["false", "true"]
    del vault.responses["GET", "sys/ha-status"]
    nodes[0]["restart_blockers"] = ["reload_failed"]
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes, "storage_format": storage_format})
    assert "a may not return after a restart: reload_failed" in strongroom("operator", "members", is_terminal=True).out


@pytest.mark.parametrize(
    ("reasons", "line"),
    [
        ([], 'Next step: "vault operator finalize-upgrade", after which no rollback is possible'),
        (["the node b"], "Format 9 waits for: the node b"),
    ],
)
def test_members_names_the_next_step_of_an_upgrade(strongroom, vault: FakeVault, reasons, line) -> None:
    storage_format = {"current": 8, "latest": 9, "rollback_possible": True, "rollback_version": "0.9.0"}
    body = {"nodes": [], "storage_format": storage_format | {"waiting_for": reasons}}
    vault.add_response("GET", "sys/ha-status", body)
    assert strongroom("operator", "members", is_terminal=True).out.endswith(f"(storage format 8)\n{line}\n")


def test_members_names_no_next_step_at_the_latest_format(strongroom, vault: FakeVault) -> None:
    storage_format = {"current": 8, "latest": 8, "rollback_possible": True, "rollback_version": "0.9.0"}
    vault.add_response("GET", "sys/ha-status", {"nodes": [], "storage_format": storage_format | {"waiting_for": []}})
    output = strongroom("operator", "members", is_terminal=True).out
    assert output.endswith("Rollback: possible to 0.9.0 (storage format 8)\n")
    assert "Rollback:" not in strongroom("operator", "members").out


def test_members_shows_conditions(strongroom, vault: FakeVault) -> None:
    nodes = [{"node_id": "a", "conditions": ["audit_failing", "disk_low"]}, {"node_id": "b", "conditions": []}]
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes})
    assert "standby, audit_failing, disk_low" in strongroom("operator", "members", is_terminal=True).out
    rows = strongroom("operator", "members").out.splitlines()
    assert [row.split()[-1] for row in (rows[0], *rows[2:])] == ["Conditions", "audit_failing,disk_low", "n/a"]


def test_members_lists_leader_changes(strongroom, vault: FakeVault) -> None:
    change = {"time": "2030-01-02T03:04:05.678Z", "node_id": "n1", "previous_node_id": "n0"}
    vault.add_response("GET", "sys/ha-status", {"nodes": [], "leader_changes": [change]})
    output = strongroom("operator", "members", "-leader-changes").out
    assert output.splitlines()[2].split() == ["2030-01-02T03:04:05Z", "n1", "n0"]


def test_members_reports_a_server_that_does_not_record_leader_changes(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/ha-status", {"nodes": []})
    assert "does not record" in strongroom("operator", "members", "-leader-changes").err


def test_members_table_fits_the_terminal_width(strongroom, vault: FakeVault) -> None:
    node = {"node_id": "node-1", "hostname": "vm", "api_address": "https://10.0.0.1:8200", "active_node": True}
    node |= {"version": "1.21.0+strongroom.0.2.20261226143648.g64e7ff18.ent", "disk_status": "ok"}
    node |= {"disk_free_bytes": 12_300_000_000, "lag_entries": 0, "lag_seconds": 0}
    standby = {**node, "node_id": "node-2", "active_node": False, "last_echo": "2999-01-01T00:00:00.123456789Z"}
    standby["version"] = "1.21.0+strongroom.0.2.20261226180742.srcd00c3452.ent"
    vault.add_response("GET", "sys/ha-status", {"nodes": [node, standby]})
    assert strongroom("operator", "members", is_terminal=True).out.splitlines() == [
        "Node      State      API Address      Version           Disk       Lag    Seen",
        "----      -----      -----------      -------           ----       ---    ----",
        "node-1    active     10.0.0.1:8200    0.2 g64e7ff1      12.3 GB    0s     n/a",
        "node-2    standby    10.0.0.1:8200    0.2 srcd00c345    12.3 GB    0s     1s",
    ]


def test_raft_commands_list_remove_promote_demote_and_join_peers(strongroom, vault: FakeVault) -> None:
    server = {"node_id": "n1", "address": "127.0.0.1:8201", "leader": True, "voter": True}
    vault.add_response("GET", "sys/storage/raft/configuration", {"data": {"config": {"servers": [server]}}})
    assert strongroom("operator", "raft", "list-peers").out == (
        "Node    Address           State     Voter\n"
        "----    -------           -----     -----\n"
        "n1      127.0.0.1:8201    leader    true\n"
    )
    for verb in ("remove-peer", "promote", "demote"):
        vault.add_response("PUT", f"sys/storage/raft/{verb}", status=204)
        assert "successfully!" in strongroom("operator", "raft", verb, "n1").out
        assert vault.requests[-1].json == {"server_id": "n1"}
    vault.add_response("PUT", "sys/storage/raft/remove-peer", status=204, X_Strongroom_Warning="no node was removed")
    vault.responses["PUT", "sys/storage/raft/remove-peer"].pop(0)
    outcome = strongroom("operator", "raft", "remove-peer", "n9")
    assert (outcome.code, outcome.out) == (0, "")
    assert "no node was removed" in outcome.err
    assert strongroom("operator", "raft", "promote").err.startswith("Incorrect arguments (expected 1, got 0)\nUsage: ")
    vault.add_response("POST", "sys/storage/raft/join", {"joined": True})
    assert strongroom("operator", "raft", "join", "http://a").out.endswith("Joined    true\n")
    vault.add_response("POST", "sys/storage/raft/join", {"joined": True}, X_Strongroom_Warning="it stays where it is")
    vault.responses["POST", "sys/storage/raft/join"].pop(0)
    assert "it stays where it is" in strongroom("operator", "raft", "join", "provider=aws tag=x").err
    assert vault.requests[-1].json["auto_join"] == "provider=aws tag=x"


def test_list_peers_fails_without_raft_storage(strongroom, vault: FakeVault) -> None:
    outcome = strongroom("operator", "raft", "list-peers")
    assert (outcome.code, outcome.err) == (2, "No raft cluster configuration found\n")
    without_raft = strongroom("operator", "raft", "autopilot", "state")
    assert (without_raft.code, without_raft.out) == (0, "")
    assert "operator members" in without_raft.err


def test_autopilot_commands_print_the_state_and_set_the_config(strongroom, vault: FakeVault) -> None:
    server = {"id": "n1", "name": "n1", "address": "a:1", "status": "leader", "node_status": "alive", "healthy": True}
    state = {"healthy": True, "failure_tolerance": 0, "leader": "n1", "voters": ["n1"], "servers": {"n1": server}}
    vault.add_response("GET", "sys/storage/raft/autopilot/state", {"data": state})
    out = strongroom("operator", "raft", "autopilot", "state").out
    assert out.startswith("Healthy:                         true\nFailure Tolerance:               0\n")
    assert "Servers:\n   n1\n      Name:              n1\n      Address:           a:1\n" in out
    assert strongroom("operator", "raft", "autopilot", "state", "-format=pretty").out == out
    body = json.loads(strongroom("operator", "raft", "autopilot", "state", "-format=json").out)
    assert body["FailureTolerance"] == 0
    assert body["Servers"]["n1"]["ID"] == "n1"
    vault.add_response("PUT", "sys/storage/raft/autopilot/configuration", status=204)
    flags = ["-cleanup-dead-servers=false", "-min-quorum=3", "-last-contact-threshold=10s"]
    strongroom("operator", "raft", "autopilot", "set-config", *flags)
    assert vault.requests[-1].json == {"min_quorum": 3, "last_contact_threshold": "10s", "cleanup_dead_servers": False}


def test_diagnose_needs_a_configuration(strongroom) -> None:
    assert "/no.hcl" in strongroom("operator", "diagnose", VAULT_CONFIG_PATH="/no.hcl").out
    outcome = strongroom("operator", "diagnose")
    assert (outcome.code, outcome.err) == (3, "Must specify a configuration file using -config.\n")


SEAL = {"type": "shamir", "initialized": True, "sealed": True, "t": 2, "n": 3, "nonce": "x", "version": "1"}


def test_duplicate_unseal_share_gets_a_warning(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**SEAL, "progress": 0})
    vault.add_response("GET", "sys/seal-status", {**SEAL, "progress": 1})
    vault.add_response("PUT", "sys/unseal", {**SEAL, "progress": 1})
    assert strongroom("operator", "unseal", "a").err == ""
    outcome = strongroom("operator", "unseal", "a")
    assert outcome.code == 0
    assert outcome.err == "This share was already submitted and counts only once: the progress is still 1/2.\n"
    assert "PUT -H" not in strongroom("operator", "unseal", "-output-curl-string", "a").out.split("sys/unseal")[1]


def test_unseal_with_the_last_share_from_stdin_reports_that_the_node_is_joining(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**SEAL, "progress": 1})
    vault.add_response("PUT", "sys/unseal", {**SEAL, "progress": 0})
    outcome = strongroom("operator", "unseal", "-", stdin=b"share\n")
    assert (outcome.code, vault.requests[1].json["key"]) == (0, "share")
    assert "this node is joining its cluster" in outcome.err


def test_unseal_of_an_uninitialized_node_advises_against_init(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**SEAL, "initialized": False, "progress": 0})
    vault.add_response("PUT", "sys/unseal", {"errors": ["Vault is not initialized"]}, status=400)
    outcome = strongroom("operator", "unseal", "a")
    assert outcome.code == 2
    assert "do not initialize it" in outcome.err


def test_mismatched_unseal_shares_get_a_hint(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/seal-status", {**SEAL, "progress": 1})
    vault.add_response("GET", "sys/seal-status", {**SEAL, "progress": 0})
    vault.add_response("PUT", "sys/unseal", {"errors": ["all parts must be the same length"]}, status=400)
    outcome = strongroom("operator", "unseal", "a")
    assert outcome.code == 2
    assert "* all parts must be the same length\n\nThese shares do not reconstruct" in outcome.err
    assert "enter them all again" in outcome.err.replace("\n", " ")


@pytest.mark.parametrize(
    ("address", "flags", "tls_error", "hint"),
    [
        ("https://a:8200", [], "unable to get local issuer certificate", "-leader-ca-cert=@ca.pem"),
        ("https://a:8201", [], "self-signed certificate in certificate chain", "the leader's API address"),
        ("https://a:1", ["-leader-ca-cert=-----BEGIN"], "self-signed certificate", "the leader's API address"),
    ],
)
def test_join_certificate_error_gets_a_hint(
    strongroom, vault: FakeVault, address: str, flags: list[str], tls_error: str, hint: str
) -> None:
    reason = f"failed to join raft cluster: [SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed: {tls_error}"
    vault.add_response("POST", "sys/storage/raft/join", {"errors": [reason]}, status=400)
    outcome = strongroom("operator", "raft", "join", *flags, address)
    assert outcome.code == 2
    assert hint in " ".join(outcome.err.split())


def test_join_rejects_a_path_in_place_of_pem(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    for flag in ("leader-ca-cert", "leader-client-cert", "leader-client-key"):
        outcome = strongroom("operator", "raft", "join", f"-{flag}=ca.pem", "https://a")
        assert (outcome.code, outcome.out) == (1, "")
        assert outcome.err.endswith(f"write -{flag}=@PATH\n")
    path = tmp_path / "ca.pem"
    path.write_bytes("-----BEGIN CERTIFICATE-----\n".encode("utf-8-sig"))
    vault.add_response("POST", "sys/storage/raft/join", {"joined": True})
    strongroom("operator", "raft", "join", f"-leader-ca-cert=@{path}", "https://a")
    assert [request.json["leader_ca_cert"] for request in vault.requests] == ["-----BEGIN CERTIFICATE-----\n"]


@pytest.mark.parametrize(
    ("arguments", "path", "family"),
    [
        (["generate-root"], "generate-root/attempt", "generate-root"),
        (
            ["generate-root", "-dr-token"],
            "replication/dr/secondary/generate-operation-token/attempt",
            "generate-operation-token",
        ),
        (["rekey"], "rekey/init", "rekey"),
    ],
)
@pytest.mark.parametrize("token", ["", "hvs.gone"])
def test_denied_ceremony_names_the_setting_that_allows_it(strongroom, vault, arguments, path, family, token) -> None:
    for method in ("GET", "PUT"):
        vault.add_response(method, f"sys/{path}", {"errors": ["permission denied"]}, status=403)
    outcome = strongroom("operator", *arguments, "-status", VAULT_TOKEN=token)
    assert f'add "{family}" to enable_unauthenticated_access' in outcome.err
