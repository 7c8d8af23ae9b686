"""secrets, auth, audit, policy, plugin, namespace and other small commands."""

import json
import time
from pathlib import Path

import pytest
from support.fakes.vault import FakeVault

MOUNTS = {
    "sys/": {"type": "system", "accessor": "system_1", "description": "system", "config": {}, "options": None},
    "secret/": {
        "type": "kv",
        "accessor": "kv_1",
        "description": "",
        "config": {"default_lease_ttl": 3600, "max_lease_ttl": 0, "force_no_cache": False, "listing_visibility": ""},
        "options": {"version": "2"},
        "uuid": "u",
        "local": False,
    },
}


def test_secrets_list_prints_table_detailed_and_json(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/mounts", {**MOUNTS, "request_id": "r", "data": MOUNTS})
    assert strongroom("secrets", "list").out == (
        "Path       Type      Accessor    Description\n"
        "----       ----      --------    -----------\n"
        "secret/    kv        kv_1        n/a\n"
        "sys/       system    system_1    system\n"
    )
    detailed = strongroom("secrets", "list", "-detailed").out.splitlines()
    assert detailed[2].split()[:5] == ["secret/", "kv", "kv_1", "3600", "system"]
    assert detailed[3].split()[:5] == ["sys/", "system", "system_1", "n/a", "n/a"]
    body = json.loads(strongroom("secrets", "list", "-format=json").out)
    assert list(body) == ["secret/", "sys/"]
    assert list(body["secret/"])[:5] == ["uuid", "type", "description", "accessor", "config"]
    assert body["sys/"]["deprecation_status"] == ""


@pytest.mark.parametrize(
    ("group", "prefix", "enabled", "tuned", "disabled"),
    [
        (
            "secrets",
            "sys/mounts/",
            "Success! Enabled the kv secrets engine at: x/",
            "secrets engine",
            "the secrets engine",
        ),
        ("auth", "sys/auth/", "Success! Enabled kv auth method at: x/", "auth method", "the auth method"),
    ],
)
def test_enable_tune_and_disable_send_the_mount_settings(
    strongroom, vault: FakeVault, group: str, prefix: str, enabled: str, tuned: str, disabled: str
) -> None:
    vault.add_response("POST", f"{prefix}x", status=204)
    vault.add_response("DELETE", f"{prefix}x", status=204)
    tune = "sys/mounts/x/tune" if group == "secrets" else "sys/mounts/auth/x/tune"
    vault.add_response("POST", tune, status=204)
    flags = ["-path=x/", "-version=2", "-default-lease-ttl=1h", "-description=d", "-options=a=b", "-local"]
    assert strongroom(group, "enable", *flags, "kv").out == enabled + "\n"
    assert vault.requests[0].json == {
        "type": "kv",
        "description": "d",
        "config": {"options": None, "default_lease_ttl": "1h0m0s", "max_lease_ttl": "0s", "force_no_cache": False},
        "local": True,
        "seal_wrap": False,
        "external_entropy_access": False,
        "options": {"a": "b", "version": "2"},
    }
    tune_flags = ["-max-lease-ttl=2h", "-default-lease-ttl=-1", "-audit-non-hmac-request-keys=k", "-description="]
    assert strongroom(group, "tune", *tune_flags, "x").out == f"Success! Tuned the {tuned} at: x/\n"
    assert vault.requests[1].json == {
        "default_lease_ttl": "system",
        "description": "",
        "max_lease_ttl": "2h0m0s",
        "force_no_cache": False,
        "audit_non_hmac_request_keys": ["k"],
    }
    assert strongroom(group, "disable", "/x").out == f"Success! Disabled {disabled} (if it existed) at: x/\n"


def test_auth_tune_sends_the_user_lockout_settings(strongroom, vault: FakeVault) -> None:
    vault.add_response("POST", "sys/mounts/auth/userpass/tune", status=204)
    flags = [
        "-user-lockout-threshold=3",
        "-user-lockout-duration=10m",
        "-user-lockout-disable=false",
        "-token-type=batch",
    ]
    strongroom("auth", "tune", *flags, "userpass")
    body = vault.requests[0].json
    assert body["user_lockout_config"] == {
        "lockout_threshold": "3",
        "lockout_duration": "10m0s",
        "lockout_disable": False,
    }
    assert body["token_type"] == "batch"


def test_auth_list_prints_a_table(strongroom, vault: FakeVault) -> None:
    vault.add_response(
        "GET", "sys/auth", {"token/": {"type": "token", "accessor": "a", "description": "d", "config": {}}}
    )
    assert strongroom("auth", "list").out == (
        "Path      Type     Accessor    Description    Version\n"
        "----      ----     --------    -----------    -------\n"
        "token/    token    a           d              n/a\n"
    )


def test_move_polls_the_migration_until_it_finishes(
    strongroom, vault: FakeVault, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("time.sleep", lambda _: None)
    vault.add_response("POST", "sys/remount", {"migration_id": "m"})
    vault.add_response("GET", "sys/remount/status/m", {"data": {"migration_info": {"status": "in-progress"}}})
    vault.add_response("GET", "sys/remount/status/m", {"data": {"migration_info": {"status": "success"}}})
    assert strongroom("secrets", "move", "a", "b/").out == (
        "Started moving secrets engine a/ to b/, with migration ID m\n"
        "Waiting for terminal status in migration of secrets engine a/ to b/, with migration ID m\n"
        "Success! Finished moving secrets engine a/ to b/, with migration ID m\n"
    )
    assert vault.requests[0].json == {"from": "a/", "to": "b/"}
    vault.responses.clear()
    vault.add_response("POST", "sys/remount", {"migration_id": "m"})
    vault.add_response("GET", "sys/remount/status/m", {"data": {"migration_info": {"status": "failure"}}})
    assert strongroom("auth", "move", "a", "b").code == 2
    assert vault.requests[-2].json == {"from": "auth/a/", "to": "auth/b/"}


def test_audit_commands_list_enable_and_disable_devices(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/audit", {"data": {}})
    outcome = strongroom("audit", "list")
    assert (outcome.code, outcome.out) == (2, "No audit devices are enabled.\n")
    device = {"type": "file", "description": "", "options": {"file_path": "/x"}, "local": False, "path": "file/"}
    vault.responses[("GET", "sys/audit")].clear()
    vault.add_response("GET", "sys/audit", {"data": {"file/": device}})
    assert strongroom("audit", "list").out == (
        "Path     Type    Description\n----     ----    -----------\nfile/    file    n/a\n"
    )
    assert "replicated     file_path=/x" in strongroom("audit", "list", "-detailed").out
    vault.add_response("PUT", "sys/audit/f", status=204)
    assert strongroom("audit", "enable", "-path=f", "file", "file_path=/x").out == (
        "Success! Enabled the file audit device at: f/\n"
    )
    assert vault.requests[-1].json == {
        "type": "file",
        "description": "",
        "options": {"file_path": "/x"},
        "local": False,
    }
    vault.add_response("DELETE", "sys/audit/f", status=204)
    assert strongroom("audit", "disable", "f").out == "Success! Disabled audit device (if it was enabled) at: f/\n"
    assert "audit type missing" in strongroom("audit", "enable").err


def test_policy_commands_write_read_list_and_delete_policies(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    path = tmp_path / "p.hcl"
    path.write_text('path "x" {}')
    vault.add_response("PUT", "sys/policies/acl/app", status=204)
    outcome = strongroom("policy", "write", "App", str(path))
    assert outcome.out == "Success! Uploaded policy: app\n"
    assert outcome.err == 'Policy name was converted from "App" to "app"\n'
    strongroom("policy", "write", "app", "-", stdin=b"rules")
    assert vault.requests[-1].json == {"policy": "rules"}
    assert strongroom("policy", "write", "app", "/nonexistent").err == (
        "Error opening policy file: open /nonexistent: no such file or directory\n"
    )
    vault.add_response("GET", "sys/policies/acl/app", {"data": {"name": "app", "policy": "\nrules\n"}})
    assert strongroom("policy", "read", "app").out == "rules\n"
    assert strongroom("policy", "read", "-format=json", "app").out == '{\n  "policy": "\\nrules\\n"\n}\n'
    outcome = strongroom("policy", "read", "nope")
    assert (outcome.code, outcome.err) == (2, "No policy named: nope\n")
    vault.add_response("GET", "sys/policies/acl?list=true", {"data": {"keys": ["default", "root"]}})
    assert strongroom("policy", "list").out == "default\nroot\n"
    vault.add_response("DELETE", "sys/policies/acl/app", status=204)
    assert strongroom("policy", "delete", "app").out == "Success! Deleted policy: app\n"


def test_path_help_prints_text_or_openapi(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "secret?help=1", {"help": "## DESCRIPTION\n\ntext\n", "openapi": {"b": 1, "a": 2}})
    assert strongroom("path-help", "secret/").out == "## DESCRIPTION\n\ntext\n"
    assert strongroom("path-help", "-format=json", "secret").out == '{"a":2,"b":1}\n'


def test_plugin_commands_list_describe_and_reload_plugins(strongroom, vault: FakeVault) -> None:
    detailed = [
        {"type": "secret", "name": "kv", "version": "v1"},
        {"type": "auth", "name": "userpass", "version": "v1"},
    ]
    vault.add_response(
        "GET", "sys/plugins/catalog", {"data": {"auth": ["userpass"], "secret": ["kv"], "detailed": detailed}}
    )
    assert strongroom("plugin", "list").out == (
        "Name        Type      Version\n----        ----      -------\nuserpass    auth      v1\nkv          secret    v1\n"
    )
    assert strongroom("plugin", "list", "auth").out == "Name        Version\n----        -------\nuserpass    v1\n"
    vault.add_response("GET", "sys/plugins/catalog/auth/userpass", {"data": {"args": None, "name": "userpass"}})
    assert "args                  []" in strongroom("plugin", "info", "auth", "userpass").out
    assert strongroom("plugin", "info", "x", "y").err == '"x" is not a supported plugin type\n'
    vault.add_response("PUT", "sys/plugins/reload/backend", status=204)
    assert strongroom("plugin", "reload", "-plugin=x").out == "Success! Reloaded plugin: x\n"


def test_namespace_commands_list_look_up_and_create_namespaces(strongroom, vault: FakeVault) -> None:
    outcome = strongroom("namespace", "list")
    assert (outcome.code, outcome.err) == (2, "No namespaces found\n")
    assert strongroom("namespace", "lookup", "a").err == "Namespace not found\n"
    vault.add_response("PUT", "sys/namespaces/a", {"data": {"id": "i", "path": "a/"}})
    assert "path    a/" in strongroom("namespace", "create", "a").out


def test_version_history_prints_a_table(strongroom, vault: FakeVault) -> None:
    info = {"1.15.2": {"timestamp_installed": "t", "build_date": "b"}}
    vault.add_response("GET", "sys/version-history?list=true", {"data": {"keys": ["1.15.2"], "key_info": info}})
    outcome = strongroom("version-history")
    assert (
        outcome.out
        == "Version  Installation Time  Build Date\n-------  -----------------  ----------\n1.15.2   t                  b\n"
    )
    assert "requires a server running Vault 1.10.0" in outcome.err


def test_monitor_streams_the_log_at_a_valid_level(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/monitor?log_format=standard&log_level=debug", b"one\ntwo\n")
    assert strongroom("monitor", "-log-level=debug").out == "one\ntwo\n"
    assert strongroom("monitor", "-log-level=loud").code == 1


@pytest.mark.parametrize(
    ("words", "path"),
    [
        (("secrets", "list"), "sys/mounts"),
        (("audit", "list"), "sys/audit"),
        (("policy", "read", "p"), "sys/policies/acl/p"),
        (("operator", "raft", "list-peers"), "sys/storage/raft/configuration"),
    ],
)
def test_wrapped_response_is_not_treated_as_empty(strongroom, vault: FakeVault, words, path: str) -> None:
    vault.add_response("GET", path, {"request_id": "", "data": None, "wrap_info": {"token": "hvs.w", "ttl": 300}})
    outcome = strongroom(*words, VAULT_WRAP_TTL="5m")
    assert (outcome.code, outcome.out) == (2, "")
    assert outcome.err.startswith("The response was wrapped because -wrap-ttl or VAULT_WRAP_TTL is set")


@pytest.mark.integration
def test_interrupted_log_stream_is_reported_by_monitor_and_debug(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    vault.add_response("GET", "sys/health", {"sealed": False})
    vault.add_response("GET", "sys/monitor", b"4\r\none\n\r\n9\r\ntw", Transfer_Encoding="chunked")
    outcome = strongroom("monitor")
    assert (outcome.code, outcome.out) == (2, "one\n")
    assert outcome.err == "The log stream was interrupted: the server's response is truncated\n"
    directory = tmp_path / "bundle"
    targets = ("-target=log", "-target=server-status")
    assert strongroom("debug", "-duration=1s", "-compress=false", f"-output={directory}", *targets).err == ""
    assert (directory / "vault.log").read_text() == "one\nthe server's response is truncated\n"


def test_debug_fails_before_sending_any_request_if_its_output_file_exists(
    strongroom, vault: FakeVault, tmp_path: Path
) -> None:
    (tmp_path / "bundle.tar.gz").write_text("earlier")
    outcome = strongroom("debug", "-duration=20ms", f"-output={tmp_path}/bundle")
    assert (outcome.code, vault.paths()) == (1, [])
    assert f"output already exists: {tmp_path}/bundle.tar.gz" in outcome.err


def test_debug_shows_its_progress_on_a_terminal(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    vault.add_response("GET", "sys/health", {"sealed": False})
    flags = ("-duration=20ms", f"-output={tmp_path}/bundle", "-target=server-status")
    assert "\rCollecting: " in strongroom("debug", *flags, is_terminal=True).err


def test_debug_writes_a_directory_or_a_private_archive(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    vault.add_response("GET", "sys/health", {"sealed": False})
    directory = tmp_path / "bundle"
    flags = ["-duration=0", "-compress=false", f"-output={directory}", "-target=server-status"]
    assert strongroom("debug", *flags).out == f"Success! Bundle written to: {directory}\n"
    assert json.loads((directory / "server_status.json").read_text())[0]["answer"] == {"sealed": False}
    assert strongroom("debug", *flags).code == 1
    packed = tmp_path / "packed"
    assert strongroom("debug", "-duration=0", f"-output={packed}", "-target=server-status").code == 0
    assert (tmp_path / "packed.tar.gz").stat().st_mode & 0o777 == 0o600
    assert not packed.exists()


@pytest.mark.parametrize(
    ("are_active", "has_warning"), [([True], False), ([False], False), ([False] * 4 + [True], True)]
)
def test_debug_warns_if_its_address_leads_to_several_nodes(strongroom, vault, tmp_path, are_active, has_warning):
    vault.add_response("GET", "sys/health", {"sealed": False})
    for is_active in are_active:
        vault.add_response("GET", "sys/leader", {"is_self": is_active})
    outcome = strongroom("debug", "-duration=0", f"-output={tmp_path}/bundle", "-target=server-status")
    assert (outcome.code, "several nodes" in outcome.err) == (0, has_warning)


def test_incomplete_debug_bundle_gets_a_warning(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    error_body = {"errors": ["1 error occurred:\n\t* permission denied\n\n"]}
    vault.add_response("GET", "sys/health", {"sealed": False})
    for path in ("sys/metrics", "sys/host-info", "sys/pprof/goroutine", "sys/pprof/heap", "sys/pprof/profile"):
        vault.add_response("GET", path, error_body, status=403)
    targets = [f"-target={name}" for name in ("server-status", "metrics", "host", "pprof")]
    outcome = strongroom("debug", "-duration=0", f"-output={tmp_path}/bundle", *targets)
    assert outcome.code == 0
    assert outcome.err == (
        "WARNING! The bundle is incomplete because these requests failed:\n\n  * metrics, host, pprof: permission denied\n"
    )


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, None])
def test_debug_bundle_keeps_data_collected_before_an_interruption(
    strongroom, vault: FakeVault, tmp_path: Path, monkeypatch, interruption: type[BaseException] | None
) -> None:
    """The interruption is Ctrl-C, or a server crash, which may be the very thing under investigation."""
    vault.add_response("GET", "sys/health", {"sealed": False})

    def sleep(_seconds: float) -> None:
        if interruption is not None:
            raise interruption
        vault.responses.clear()
        # a truncated response, as from a crashing server
        vault.add_response("GET", "sys/health", b"", Transfer_Encoding="chunked")

    monkeypatch.setattr(time, "sleep", sleep)
    directory = tmp_path / "bundle"
    flags = ["-duration=50ms", "-compress=false", f"-output={directory}", "-target=server-status"]
    assert strongroom("debug", *flags).code == 0
    first, *rest = json.loads((directory / "server_status.json").read_text())
    assert first["answer"] == {"sealed": False}
    assert {sample["errors"][0] for sample in rest} == (
        set() if interruption else {"the server's response is truncated"}
    )


@pytest.mark.integration
def test_default_debug_bundle_contains_every_target(strongroom, vault: FakeVault, tmp_path: Path) -> None:
    for path in ("config/state/sanitized", "host-info", "metrics", "ha-status", "in-flight-req", "health"):
        vault.add_response("GET", f"sys/{path}", {"path": path})
    vault.add_response("GET", "sys/monitor", b"one\ntwo\n")
    for name in ("goroutine", "heap", "profile"):
        vault.add_response("GET", f"sys/pprof/{name}", name.encode())
    directory = tmp_path / "bundle"
    outcome = strongroom("debug", "-duration=1s", "-compress=false", f"-output={directory}")
    assert (outcome.code, outcome.err) == (0, "")
    files = {file.name: file.read_bytes() for file in directory.iterdir()}
    assert files.pop("vault.log") == b"one\ntwo\n"
    assert {name: files.pop(f"{name}.prof") for name in ("goroutine", "heap", "profile")} == {
        "goroutine": b"goroutine", "heap": b"heap", "profile": b"profile",
    }  # fmt: skip
    assert len(files) == 6
    assert all("answer" in entry for content in files.values() for entry in json.loads(content))
    assert any("standbycode=200" in path for path in vault.paths())


@pytest.mark.parametrize(("prefix", "code"), [("auth/", 0), ("team/auth/", 0), ("oauth/", 2), ("", 2)])
def test_auth_move_also_accepts_full_paths(strongroom, vault: FakeVault, prefix: str, code: int) -> None:
    vault.add_response("POST", "sys/remount", {"errors": ["no matching mount"]}, status=400)
    vault.add_response("POST", "sys/remount", {"data": {}})
    assert strongroom("auth", "move", f"{prefix}a", f"{prefix}b").code == code
    retries = [request.json for request in vault.requests[1:]]
    assert retries == ([] if code else [{"from": f"{prefix}a/", "to": f"{prefix}b/"}])
