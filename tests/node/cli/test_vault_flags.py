"""Flags that scripts written for Vault 2.0 pass."""

import json
from types import SimpleNamespace

import pytest
from support.fakes.vault import FakeVault

from strongroom_node.cli.commands import debug


@pytest.mark.parametrize(
    "words",
    [
        ["read", "-snapshot-id=1", "secret/a"],
        ["list", "-snapshot-id=1", "secret/"],
        ["operator", "init", "-consul-auto"],
        ["namespace", "create", "-seal=seal.hcl", "team"],
        ["namespace", "create", "-key-shares=3", "team"],
        ["plugin", "register", "-oci", "secret", "x"],
    ],
)
def test_unsupported_flag_fails_the_command_and_is_named_in_the_error(strongroom, vault: FakeVault, words):
    outcome = strongroom(*words)
    flag = next(word for word in words if word.startswith("-")).partition("=")[0]
    assert (outcome.code, vault.requests) == (1, [])
    assert outcome.err.startswith(f"{flag} is not supported. ")
    assert "hvs.secret" not in outcome.err


def test_empty_unsupported_flag_is_accepted_and_an_ignored_flag_warns(strongroom, vault: FakeVault):
    vault.add_response("PUT", "sys/storage/raft/autopilot/configuration", status=204)
    outcome = strongroom("operator", "raft", "autopilot", "set-config", "-dr-token=", "-disable-upgrade-migration")
    assert outcome.code == 0
    assert outcome.err.startswith("WARNING! -disable-upgrade-migration has no effect.")


def test_dr_token_replaces_the_token_of_a_raft_command(strongroom, vault: FakeVault):
    vault.add_response("PUT", "sys/storage/raft/remove-peer", status=204)
    assert strongroom("operator", "raft", "remove-peer", "-dr-token=hvs.operation", "n1").code == 0
    assert vault.requests[-1].headers["X-Vault-Token"] == "hvs.operation"


def test_command_that_needs_no_server_accepts_connection_flags(strongroom, tmp_path):
    (tmp_path / "p.hcl").write_text('path "a" { capabilities = ["read"] }')
    assert strongroom("policy", "fmt", "-address=https://vault:8200", "-tls-skip-verify", f"{tmp_path}/p.hcl").code == 0
    assert "-address" not in strongroom("policy", "fmt", "-help").out


def test_token_capabilities_accepts_an_accessor(strongroom, vault: FakeVault):
    vault.add_response("POST", "sys/capabilities-accessor", {"data": {"capabilities": ["read", "list"]}})
    assert strongroom("token", "capabilities", "-accessor", "abc", "secret/a").out == "list, read\n"
    assert vault.requests[0].json == {"accessor": "abc", "path": "secret/a"}
    assert strongroom("token", "capabilities", "-accessor", "secret/a").code == 1


@pytest.mark.parametrize(("increment", "code"), [("1h", 0), ("61m", 1)])
def test_capped_renewal_fails_only_with_fail_if_not_fulfilled(strongroom, vault: FakeVault, increment, code):
    vault.add_response("PUT", "auth/token/renew-self", {"auth": {"client_token": "t", "lease_duration": 3600}})
    assert strongroom("token", "renew", f"-increment={increment}", "-fail-if-not-fulfilled").code == code
    assert strongroom("token", "renew", f"-increment={increment}").code == 0


def test_mount_settings_are_sent_and_the_servers_warning_is_shown(strongroom, vault: FakeVault):
    flags = ["-identity-token-key=k", "-delegated-auth-accessors=a", "-override-pinned-version"]
    expected = {"identity_token_key": "k", "delegated_auth_accessors": ["a"], "override_pinned_version": True}
    vault.add_response("POST", "sys/mounts/kv", status=204, X_Strongroom_Warning="the key has no effect")
    outcome = strongroom("secrets", "enable", *flags, "-trim-request-trailing-slashes", "-plugin-name=kv", "plugin")
    assert "the key has no effect" in outcome.err
    assert vault.requests[-1].json["config"].items() >= (expected | {"trim_request_trailing_slashes": True}).items()
    vault.add_response("POST", "sys/mounts/auth/userpass/tune", {"warnings": ["tuned with a warning"]})
    assert "tuned with a warning" in strongroom("auth", "tune", "-trim-request-trailing-slashes=false", "userpass").err
    assert vault.requests[-1].json["trim_request_trailing_slashes"] is False


def test_a_plugin_is_reloaded_by_type(strongroom, vault: FakeVault):
    vault.add_response("PUT", "sys/plugins/reload/secret/kv", {"data": {}})
    assert strongroom("plugin", "reload", "-type=secret", "-plugin=kv").out == "Success! Reloaded plugin: kv\n"
    assert strongroom("plugin", "reload", "-type=secret", "-mounts=kv").err == "Cannot specify -type with -mounts\n"


def test_plugin_register_sends_the_plugin_type_in_the_path_and_not_in_the_body(strongroom, vault: FakeVault):
    strongroom("plugin", "register", "-sha256=ab", "secret", "x")
    assert vault.requests[0].path == "sys/plugins/catalog/secret/x"
    assert vault.requests[0].json == {"command": "x", "sha256": "ab"}


def test_container_settings_of_a_plugin_are_sent(strongroom, vault: FakeVault):
    strongroom("plugin", "register", "-oci_image=image", "-runtime=runsc", "-download", "secret", "x")
    assert vault.requests[0].json.items() >= {"oci_image": "image", "runtime": "runsc", "download": True}.items()


def test_debug_collects_metrics_at_their_own_interval(strongroom, tmp_path, monkeypatch):
    sleeps = []
    monkeypatch.setattr(debug, "time", SimpleNamespace(monotonic=lambda: sum(sleeps), sleep=sleeps.append))
    flags = ["-duration=60s", "-interval=30s", "-metrics-interval=15s", "-target=host,metrics", "-compress=false"]
    assert strongroom("debug", *flags, f"-output={tmp_path}/bundle").code == 0
    counts = [len(json.loads((tmp_path / "bundle" / name).read_text())) for name in ("host.json", "metrics.json")]
    assert counts == [3, 5]


@pytest.mark.parametrize("field", ["a", "data"])
def test_field_of_a_deleted_version_exits_with_2(strongroom, vault: FakeVault, field):
    mount = {"path": "secret/", "type": "kv", "options": {"version": "2"}}
    vault.add_response("GET", "sys/internal/ui/mounts/secret/a", {"data": mount})
    vault.add_response("GET", "secret/data/a", {"data": {"data": None, "metadata": {"version": 1}}}, status=404)
    outcome = strongroom("kv", "get", f"-field={field}", "secret/a")
    assert (outcome.code, outcome.out, outcome.err) == (2, "", "No data found at secret/data/a\n")


def test_json_of_a_wrapped_response_has_an_empty_wrapped_accessor(strongroom, vault: FakeVault):
    vault.add_response("GET", "x", {"wrap_info": {"token": "t", "ttl": 300}})
    assert (
        json.loads(strongroom("read", "-wrap-ttl=5m", "-format=json", "x").out)["wrap_info"]["wrapped_accessor"] == ""
    )


def test_plugin_output_has_vaults_container_fields(strongroom, vault: FakeVault):
    plugin = {"type": "auth", "name": "a", "version": "v1", "deprecation_status": "supported", "args": None}
    vault.add_response("GET", "sys/plugins/catalog", {"data": {"detailed": [plugin, plugin | {"oci_image": "i"}]}})
    header, _, *rows = (line.split() for line in strongroom("plugin", "list", "-detailed").out.splitlines())
    assert header[3] == "Container"
    assert [row[3:] for row in rows] == [["false", "supported"], ["true", "supported"]]
    vault.add_response("GET", "sys/plugins/catalog/auth/a", {"data": plugin})
    info = json.loads(strongroom("plugin", "info", "-format=json", "auth", "a").out)
    assert (info["args"], info["oci_image"], info["runtime"]) == (None, "", "")


def test_status_and_token_lookup_print_one_field(strongroom, vault: FakeVault):
    vault.add_response("GET", "sys/seal-status", {"sealed": True, "t": 3})
    vault.add_response("GET", "sys/leader", {"ha_enabled": False})
    outcome = strongroom("status", "-field=sealed")
    assert (outcome.code, outcome.out) == (2, "true")
    vault.add_response("GET", "auth/token/lookup-self", {"data": {"accessor": "abc"}})
    assert strongroom("token", "lookup", "-field=accessor").out == "abc"
