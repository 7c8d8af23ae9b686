"""The exact output of `read`, `write`, `delete`, `list`, `patch` and `unwrap`."""

import json

import pytest
from support.fakes.vault import FakeVault

from strongroom_client.response import RESPONSE_DEPTH_MAX

ENVELOPE = {"request_id": "r1", "lease_id": "", "lease_duration": 0, "renewable": False, "warnings": None}


def test_read_prints_a_table(strongroom, vault: FakeVault) -> None:
    vault.add_response(
        "GET", "kv/foo", {**ENVELOPE, "lease_duration": 2764800, "data": {"b": None, "a": ["x", 1], "c": ""}}
    )
    outcome = strongroom("read", "kv/foo")
    assert outcome == type(outcome)(
        0,
        "Key                 Value\n"
        "---                 -----\n"
        "refresh_interval    768h\n"
        "a                   [x 1]\n"
        "b                   <nil>\n"
        "c                   n/a\n",
        "",
    )


def test_read_of_a_leased_secret_prints_the_lease(strongroom, vault: FakeVault) -> None:
    body = {
        **ENVELOPE,
        "lease_id": "db/creds/ro/1",
        "lease_duration": 3600,
        "renewable": True,
        "data": {"username": "u"},
    }
    vault.add_response("GET", "db/creds/ro", body)
    assert strongroom("read", "db/creds/ro").out == (
        "Key                Value\n"
        "---                -----\n"
        "lease_id           db/creds/ro/1\n"
        "lease_duration     1h\n"
        "lease_renewable    true\n"
        "username           u\n"
    )


def test_read_prints_json_and_yaml(strongroom, vault: FakeVault) -> None:
    vault.add_response(
        "GET", "x", {**ENVELOPE, "data": {"b": "<é>", "a": {"z": 1, "y": "1"}}, "auth": None, "wrap_info": None}
    )
    assert strongroom("read", "-format=json", "x").out == (
        '{\n  "request_id": "r1",\n  "lease_id": "",\n  "lease_duration": 0,\n  "renewable": false,\n'
        '  "data": {\n    "a": {\n      "y": "1",\n      "z": 1\n    },\n    "b": "\\u003cé\\u003e"\n  },\n'
        '  "warnings": null\n}\n'
    )
    assert strongroom("read", "x", VAULT_FORMAT="yaml").out == (
        'data:\n  a:\n    "y": "1"\n    z: 1\n  b: <é>\nlease_duration: 0\nlease_id: ""\nrenewable: false\n'
        "request_id: r1\nwarnings: null\n"
    )


@pytest.mark.parametrize(
    ("words", "out"),
    [
        (["-field=k"], "v"),
        (["-field=n"], "3600"),
        (["-field=l"], "[a map[b:<nil>]]"),
        (["-field=t"], "true"),
        (["-field=empty"], ""),
        (["-field=k", "-format=json"], '"v"'),
        (["-field=request_id"], "r1"),
        (["-field=refresh_interval"], "60"),
    ],
)
def test_field_flag_prints_only_the_value(strongroom, vault: FakeVault, words: list[str], out: str) -> None:
    data = {"k": "v", "n": 3600, "l": ["a", {"b": None}], "t": True, "empty": ""}
    vault.add_response("GET", "x", {**ENVELOPE, "lease_duration": 60, "data": data})
    outcome = strongroom("read", *words, "x")
    assert (outcome.code, outcome.out, outcome.err) == (0, out, "")


def test_missing_field_is_an_error(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "x", {**ENVELOPE, "data": {"k": None}})
    for name in ("k", "nope"):
        outcome = strongroom("read", f"-field={name}", "x")
        assert (outcome.code, outcome.err) == (1, f'Field "{name}" not present in secret\n')


def test_read_accepts_the_raw_format_and_rejects_pretty(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "x", b'{"data": {"a":1}}\n')
    assert strongroom("read", "-format=raw", "x").out == '{"data": {"a":1}}\n'
    assert strongroom("read", "-format=pretty", "x").code == 1


def test_read_sends_arguments_as_query_parameters(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "x", {**ENVELOPE, "data": {}})
    strongroom("read", "x", "b=2", "a=1", "a=3")
    assert vault.paths() == ["GET x?a=1&a=3&b=2"]


def test_read_prints_a_response_without_an_envelope(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "sys/health", {"sealed": False, "version": "1"})
    assert strongroom("read", "sys/health").out.endswith("sealed     false\nversion    1\n")


@pytest.mark.parametrize("errors", [[], ["no handler for route"]])
def test_read_of_a_missing_path_exits_with_2(strongroom, vault: FakeVault, errors: list[str]) -> None:
    vault.add_response("GET", "x", {"errors": errors}, status=404)
    outcome = strongroom("read", "/x/")
    assert (outcome.code, outcome.out, outcome.err) == (2, "", "No value found at x\n")


def test_warnings_are_wrapped_on_standard_error(strongroom, vault: FakeVault) -> None:
    text = "word " * 20
    vault.add_response("GET", "x", {"warnings": [text], "data": None}, status=404)
    outcome = strongroom("read", "x")
    assert outcome.code == 0
    assert outcome.err == (
        "WARNING! The following warnings were returned from Vault:\n\n"
        "  * word word word word word word word word word word word word word word word\n"
        "  word word word word word\n\n"
    )


def test_api_error_is_printed_with_url_and_status(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "x", {"errors": ["bad"]}, status=400)
    outcome = strongroom("write", "x", "a=b")
    assert (outcome.code, outcome.out) == (2, "")
    assert outcome.err == (
        f"Error writing data to x: Error making API request.\n\nURL: PUT {vault.address}/v1/x\n"
        "Code: 400. Errors:\n\n* bad\n"
    )


def test_write_sends_key_value_pairs_as_json(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "x", status=204)
    assert strongroom("write", "x", "a=b", "a=c", "d=-", stdin=b"in").out == "Success! Data written to: x\n"
    assert vault.requests[0].json == {"a": ["b", "c"], "d": "in"}
    assert strongroom("write", "-format=json", "x", "a=b").out == ""
    assert strongroom("write", "-f", "x").code == 0
    assert vault.requests[2].body == b""


@pytest.mark.parametrize("flags", [[], ["-disable-redirects"]])
def test_write_fails_on_an_unfollowed_redirect(strongroom, vault: FakeVault, flags: list[str]) -> None:
    """During an election, each node may redirect to another one."""
    vault.add_response("PUT", "kv/a", status=307, Location="/v1/kv/a")
    outcome = strongroom("write", *flags, "kv/a", "b=c")
    assert (outcome.code, outcome.out) == (2, "")
    assert "the request was not processed" in outcome.err


def test_write_prints_the_auth_response(strongroom, vault: FakeVault) -> None:
    auth = {"client_token": "hvs.1", "accessor": "acc", "policies": ["a", "root"], "token_policies": ["a"]}
    auth |= {"identity_policies": None, "metadata": {"u": "x"}, "lease_duration": 0, "renewable": False}
    vault.add_response("PUT", "login", {"auth": auth})
    assert strongroom("write", "-f", "login").out == (
        "Key                  Value\n"
        "---                  -----\n"
        "token                hvs.1\n"
        "token_accessor       acc\n"
        "token_duration       ∞\n"
        "token_renewable      false\n"
        'token_policies       ["a"]\n'
        "identity_policies    []\n"
        'policies             ["a" "root"]\n'
        "token_meta_u         x\n"
    )
    assert strongroom("write", "-f", "-field=token", "login").out == "hvs.1"


def test_wrapped_response_prints_the_wrapping_token(strongroom, vault: FakeVault) -> None:
    wrap = {"token": "hvs.w", "accessor": "acc", "ttl": 300, "creation_path": "x"}
    wrap["creation_time"] = "2026-11-23T19:34:08.997777793Z"
    vault.add_response("GET", "x", {"wrap_info": wrap})
    assert strongroom("read", "-wrap-ttl=5m", "x").out == (
        "Key                              Value\n"
        "---                              -----\n"
        "wrapping_token:                  hvs.w\n"
        "wrapping_accessor:               acc\n"
        "wrapping_token_ttl:              5m\n"
        "wrapping_token_creation_time:    2026-11-23 19:34:08.997777793 +0000 UTC\n"
        "wrapping_token_creation_path:    x\n"
    )
    assert vault.requests[0].headers["X-Vault-Wrap-TTL"] == "5m0s"
    assert strongroom("read", "-wrap-ttl=300", "-field=wrapping_token", "x").out == "hvs.w"


def test_delete_prints_success_only_in_table_format(strongroom, vault: FakeVault) -> None:
    vault.add_response("DELETE", "x", status=204)
    assert strongroom("delete", "x").out == "Success! Data deleted (if it existed) at: x\n"
    assert strongroom("delete", "-format=json", "x").out == ""


def test_list_prints_keys_and_sends_pagination_flags(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "x?list=true", {"data": {"keys": ["a", "b/"]}})
    assert strongroom("list", "x/").out == "Keys\n----\na\nb/\n"
    assert strongroom("list", "-format=json", "x").out == '[\n  "a",\n  "b/"\n]\n'
    assert strongroom("list", "-format=yaml", "x").out == "- a\n- b/\n"
    strongroom("list", "-after=a", "-limit=5", "x")
    assert vault.paths()[-1] == "GET x?after=a&limit=5&list=true"


def test_list_of_a_missing_path_exits_with_2(strongroom, vault: FakeVault) -> None:
    outcome = strongroom("list", "x")
    assert (outcome.code, outcome.err) == (2, "No value found at x\n")
    outcome = strongroom("list", "-format=json", "x")
    assert (outcome.code, outcome.out) == (2, "{}\n")


def test_detailed_list_prints_key_info(strongroom, vault: FakeVault) -> None:
    info = {"a": {"name": "n", "t": None}, "b": {"name": "m"}}
    vault.add_response("GET", "x?list=true", {"data": {"keys": ["a", "b"], "key_info": info}})
    assert (
        strongroom("list", "-detailed", "x").out
        == "Keys    name    t\n----    ----    -\na       n       <nil>\nb       m       <nil>\n"
    )


def test_patch_sends_a_json_merge_patch(strongroom, vault: FakeVault) -> None:
    vault.add_response("PATCH", "x", status=204)
    assert strongroom("patch", "x", "a=b").out == "Success! Data written to: x\n"
    assert vault.requests[0].headers["Content-Type"] == "application/merge-patch+json"


def test_unwrap_sends_the_wrapping_token_in_the_body_or_as_the_client_token(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/wrapping/unwrap", {**ENVELOPE, "data": {"a": "b"}})
    assert strongroom("unwrap", "hvs.w", "-field=a").out == "b"
    assert vault.requests[0].json == {"token": "hvs.w"}
    strongroom("unwrap", "hvs.w", VAULT_TOKEN="")
    assert vault.requests[1].body == b""
    assert vault.requests[1].headers["X-Vault-Token"] == "hvs.w"
    strongroom("unwrap", VAULT_WRAP_TTL="1m")
    assert "X-Vault-Wrap-TTL" not in vault.requests[2].headers


def test_output_policy_prints_the_required_capabilities(strongroom) -> None:
    assert (
        strongroom("read", "-output-policy", "sys/audit").out
        == 'path "sys/audit" {\n  capabilities = ["read", "sudo"]\n}\n'
    )
    assert '["list"]' in strongroom("list", "-output-policy", "x").out
    assert '["scan"]' in strongroom("namespace", "scan", "-output-policy").out
    assert '["create", "update"]' in strongroom("write", "-output-policy", "x", "a=b").out
    assert '["patch"]' in strongroom("patch", "-output-policy", "x", "a=b").out
    assert '["delete"]' in strongroom("delete", "-output-policy", "x").out
    assert strongroom("read", "-output-policy", 'a"b').out.startswith('path "a\\"b" {')


def test_client_flags_set_the_request_headers_and_address(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "x", {"data": {"a": "b"}})
    flags = ["-ns=team", "-mfa=m:1", "-header=Foo=1", "-policy-override", "-unlock-key=u", "-non-interactive"]
    strongroom("read", *flags, "x", VAULT_ADDR="http://127.0.0.1:1", VAULT_AGENT_ADDR=vault.address)
    headers = vault.requests[0].headers
    assert headers["X-Vault-Namespace"] == "team/"
    assert headers["X-Vault-MFA"] == "m:1"
    assert headers["X-Vault-Policy-Override"] == "true"
    assert headers["Foo"] == "1"
    assert strongroom("read", f"-address={vault.address}", "-field=a", "x", VAULT_ADDR="http://127.0.0.1:1").out == "b"
    assert strongroom("read", "-header=X-Vault-Foo=1", "x").code == 2
    assert strongroom("read", "-wrap-ttl=soon", "x").code == 1


def test_token_with_control_characters_is_not_sent(strongroom, vault: FakeVault) -> None:
    outcome = strongroom("read", "x", VAULT_TOKEN="a\nb")
    assert outcome.code == 2
    assert "non-printable" in outcome.err
    assert vault.requests == []


WARNED = {"data": {"k": "v"}, "auth": None, "warnings": ["TTL was capped"]}


@pytest.mark.parametrize("words", [["read", "x"], ["write", "x", "a=b"], ["kv", "get", "x"], ["unwrap"]])
def test_warnings_are_printed_with_the_field_flag(strongroom, vault: FakeVault, words: list[str]) -> None:
    vault.add_response("GET", "sys/internal/ui/mounts/x", {"data": {"path": "x/", "options": None}})
    for method, path in (("GET", "x"), ("PUT", "x"), ("PUT", "sys/wrapping/unwrap")):
        vault.add_response(method, path, WARNED)
    outcome = strongroom(*words[:1], *words[1:2], "-field=k", *words[2:])
    assert outcome.out == "v"
    assert "* TTL was capped" in outcome.err


def test_warning_about_an_unrecognized_parameter_is_printed(strongroom, vault: FakeVault) -> None:
    warning = "Endpoint ignored these unrecognized parameters: [polices]; did you mean policies?"
    vault.add_response("PUT", "auth/userpass/users/cy", status=204, X_Strongroom_Warning=warning)
    outcome = strongroom("write", "auth/userpass/users/cy", "polices=team")
    assert outcome.out == "Success! Data written to: auth/userpass/users/cy\n"
    assert "did you mean" in outcome.err
    assert "[polices]" in outcome.err


def test_unwrapped_list_response_is_printed_as_a_list(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/wrapping/unwrap", {"data": {"keys": ["web"]}})
    assert strongroom("unwrap", "hvs.w").out == "Keys\n----\nweb\n"
    assert strongroom("unwrap", "-format=json", "hvs.w").out == '[\n  "web"\n]\n'
    assert strongroom("unwrap", "-field=keys", "hvs.w").out == "[web]"


def test_unsupported_path_with_a_non_ascii_name_gets_a_hint(strongroom, vault: FakeVault) -> None:
    error_body = {"errors": ["1 error occurred:\n\t* unsupported path\n\n"]}
    vault.add_response("PUT", "auth/userpass/users/jürgen", error_body, status=404)
    vault.add_response("PUT", "auth/userpass/users/ada", error_body, status=404)
    reason = "Many names, such as user and role names, allow ASCII letters"
    assert reason in strongroom("write", "auth/userpass/users/jürgen", "password=x").err
    assert reason not in strongroom("write", "auth/userpass/users/ada", "password=x").err


@pytest.mark.parametrize(
    ("reason", "expected_hint"),
    [
        ("Vault is sealed", '"vault operator unseal"'),
        ("this node cannot reach a majority of the cluster and cannot serve requests", '"vault status -address='),
        ("this node cannot confirm its state with its database and cannot serve requests", '"vault operator health"'),
        ("no active Vault instance found", '"vault status -address='),
        ("no node is active to restore the snapshot; nothing was changed", '"vault status -address='),
        ("no space left on the cluster's disks for writes; nothing was written", ""),
    ],
)
def test_503_error_is_printed_with_a_hint_for_its_cause(
    strongroom, vault: FakeVault, reason: str, expected_hint: str
) -> None:
    vault.add_response("GET", "cubbyhole/a", {"errors": [reason]}, status=503)
    hint = strongroom("read", "cubbyhole/a").err.partition(f"* {reason}")[2]
    assert expected_hint in hint
    assert bool(hint.strip()) == bool(expected_hint)


@pytest.mark.parametrize("flag", ["-format=table", "-format=json", "-format=yaml", "-field=a"])
def test_response_beyond_the_depth_limit_is_an_error_instead_of_a_traceback(strongroom, vault, flag) -> None:
    value = json.loads("[" * (RESPONSE_DEPTH_MAX - 2) + "]" * (RESPONSE_DEPTH_MAX - 2))
    vault.add_response("GET", "kv/at-limit", {**ENVELOPE, "data": {"a": value}})
    vault.add_response("GET", "kv/beyond", {**ENVELOPE, "data": {"a": [value]}})
    assert strongroom("read", flag, "kv/at-limit").code == 0
    outcome = strongroom("read", flag, "kv/beyond")
    assert (outcome.code, "nested more than" in outcome.err) == (2, True)
