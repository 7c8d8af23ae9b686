"""The kv commands, both versions of the engine."""

import pytest
from support.fakes.vault import FakeVault

METADATA = {
    "created_time": "2026-11-23T19:34:06Z",
    "custom_metadata": None,
    "deletion_time": "",
    "destroyed": False,
    "version": 2,
}
METADATA_TABLE = (
    "======= Metadata =======\n"
    "Key                Value\n"
    "---                -----\n"
    "created_time       2026-11-23T19:34:06Z\n"
    "custom_metadata    <nil>\n"
    "deletion_time      n/a\n"
    "destroyed          false\n"
    "version            2\n"
)
PREFLIGHT = "sys/internal/ui/mounts/"


@pytest.fixture
def v2(vault: FakeVault) -> FakeVault:
    for path in ("secret/shared/app", "secret", "secret/b"):
        vault.add_response("GET", PREFLIGHT + path, {"data": {"path": "secret/", "options": {"version": "2"}}})
    return vault


@pytest.fixture
def v1(vault: FakeVault) -> FakeVault:
    for path in ("kv/a", "kv"):
        vault.add_response("GET", PREFLIGHT + path, {"data": {"path": "kv/", "options": None}})
    return vault


def test_kv_get_prints_path_metadata_and_data(strongroom, v2: FakeVault) -> None:
    v2.add_response("GET", "secret/data/shared/app", {"data": {"data": {"k": "v2"}, "metadata": METADATA}})
    expected = (
        "===== Secret Path =====\nsecret/data/shared/app\n\n"
        + METADATA_TABLE
        + "\n== Data ==\nKey    Value\n---    -----\nk      v2\n"
    )
    assert strongroom("kv", "get", "secret/shared/app").out == expected
    assert strongroom("kv", "get", "-mount=secret", "shared/app").out == expected
    assert strongroom("kv", "get", "-field=k", "secret/shared/app").out == "v2"
    assert strongroom("kv", "get", "-field=version", "secret/shared/app").code == 1
    strongroom("kv", "get", "-version=1", "secret/shared/app")
    assert v2.paths()[-1] == "GET secret/data/shared/app?version=1"


def test_kv_get_of_a_deleted_version_prints_only_its_metadata(strongroom, v2: FakeVault) -> None:
    v2.add_response("GET", "secret/data/b", {"data": {"data": None, "metadata": METADATA}}, status=404)
    outcome = strongroom("kv", "get", "secret/b")
    assert (outcome.code, outcome.out) == (0, "== Secret Path ==\nsecret/data/b\n\n" + METADATA_TABLE + "\n")


def test_kv_get_of_a_missing_secret_exits_with_2(strongroom, v2: FakeVault) -> None:
    outcome = strongroom("kv", "get", "secret/b")
    assert (outcome.code, outcome.err) == (2, "No value found at secret/data/b\n")


def test_kv_v1_supports_basic_commands_and_rejects_versioned_ones(strongroom, v1: FakeVault) -> None:
    v1.add_response("GET", "kv/a", {"data": {"b": "c"}})
    v1.add_response("PUT", "kv/a", status=204)
    v1.add_response("DELETE", "kv/a", status=204)
    v1.add_response("GET", "kv?list=true", {"data": {"keys": ["a"]}})
    assert strongroom("kv", "get", "kv/a").out == "== Data ==\nKey    Value\n---    -----\nb      c\n"
    assert strongroom("kv", "put", "kv/a", "b=c").out == "Success! Data written to: kv/a\n"
    assert strongroom("kv", "delete", "kv/a").out == "Success! Data deleted (if it existed) at: kv/a\n"
    assert strongroom("kv", "list", "kv").out == "Keys\n----\na\n"
    for words in (["undelete", "-versions=1"], ["destroy", "-versions=1"]):
        outcome = strongroom("kv", *words, "kv/a")
        assert (outcome.code, outcome.err) == (1, f"{words[0].capitalize()} not supported on KV Version 1\n")
    assert strongroom("kv", "patch", "kv/a", "b=c").code == 2
    assert strongroom("kv", "rollback", "-version=1", "kv/a").code == 2
    assert strongroom("kv", "metadata", "get", "kv/a").code == 1


def test_kv_put_sends_data_and_cas(strongroom, v2: FakeVault) -> None:
    v2.add_response("PUT", "secret/data/b", {"data": METADATA})
    assert strongroom("kv", "put", "secret/b", "x=1").out == "== Secret Path ==\nsecret/data/b\n\n" + METADATA_TABLE
    assert v2.requests[-1].json == {"data": {"x": "1"}, "options": {}}
    strongroom("kv", "put", "-cas=0", "secret/b", "x=1")
    assert v2.requests[-1].json == {"data": {"x": "1"}, "options": {"cas": 0}}
    assert strongroom("kv", "put", "-field=version", "secret/b", "x=1").out == "2"
    assert strongroom("kv", "put", "secret/b").err == "Must supply data\n"


def test_preflight_ignores_wrapping_and_output_curl_string(strongroom, v2: FakeVault) -> None:
    outcome = strongroom("kv", "put", "-output-curl-string", "-wrap-ttl=1m", "secret/b", "x=1")
    assert v2.paths() == [f"GET {PREFLIGHT}secret/b"]
    assert "X-Vault-Wrap-TTL" not in v2.requests[0].headers
    assert outcome.out.startswith("curl -X PUT ")
    assert "/v1/secret/data/b" in outcome.out


def test_denied_preflight_fails_the_command(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", PREFLIGHT + "x/y", {"errors": ["preflight capability check returned 403"]}, status=403)
    outcome = strongroom("kv", "get", "x/y")
    assert outcome.code == 2
    assert outcome.err.startswith("Error making API request.\n\nURL: GET ")


def test_server_without_preflight_is_treated_as_kv_v1(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", "old/a", {"data": {"b": "c"}})
    assert strongroom("kv", "get", "-field=b", "old/a").out == "c"


def test_kv_patch_sends_changes_removals_and_cas(strongroom, v2: FakeVault) -> None:
    v2.add_response("PATCH", "secret/data/b", {"data": METADATA})
    assert strongroom("kv", "patch", "-cas=2", "-remove-data=y", "secret/b", "x=1").code == 0
    assert v2.requests[-1].json == {"data": {"x": "1", "y": None}, "options": {"cas": 2}}


@pytest.mark.parametrize("body", [{"errors": []}, {"request_id": "r", "data": METADATA, "warnings": None}])
def test_kv_patch_of_a_missing_or_deleted_secret_exits_with_2(
    strongroom, v2: FakeVault, body: dict[str, object]
) -> None:
    for path, words in (("data", ["patch", "x=1"]), ("metadata", ["metadata", "patch", "-max-versions=3"])):
        v2.add_response("PATCH", f"secret/{path}/b", body, status=404)
        outcome = strongroom("kv", *words[:-1], "secret/b", words[-1])
        assert (outcome.code, outcome.err) == (2, f"No value found at secret/{path}/b\n")


def test_denied_kv_patch_falls_back_to_a_read_and_a_cas_write(strongroom, v2: FakeVault) -> None:
    v2.add_response("PATCH", "secret/data/b", {"errors": ["permission denied"]}, status=403)
    v2.add_response("GET", "secret/data/b", {"data": {"data": {"a": "1", "x": "0"}, "metadata": METADATA}})
    v2.add_response("PUT", "secret/data/b", {"data": METADATA})
    assert strongroom("kv", "patch", "secret/b", "x=1").code == 0
    assert v2.requests[-1].json == {"data": {"a": "1", "x": "1"}, "options": {"cas": 2}}
    assert strongroom("kv", "patch", "-method=patch", "secret/b", "x=1").code == 2
    assert strongroom("kv", "patch", "-method=rw", "-remove-data=a", "secret/b").code == 0
    assert v2.requests[-1].json["data"] == {"x": "0"}
    assert strongroom("kv", "patch", "-method=other", "secret/b", "x=1").code == 2


def test_kv_delete_undelete_and_destroy_send_the_versions(strongroom, v2: FakeVault) -> None:
    for verb in ("delete", "undelete", "destroy"):
        v2.add_response("PUT", f"secret/{verb}/b", status=204)
        outcome = strongroom("kv", verb, "-versions=1,2", "-versions", "3", "secret/b")
        assert outcome.code == 0
        assert v2.requests[-1].json == {"versions": ["1", "2", "3"]}
    assert strongroom("kv", "undelete", "secret/b").err.startswith("No versions provided")
    v2.add_response("DELETE", "secret/data/b", status=204)
    assert strongroom("kv", "delete", "secret/b").out == "Success! Data deleted (if it existed) at: secret/data/b\n"


def test_kv_rollback_writes_the_old_data_with_cas(strongroom, v2: FakeVault) -> None:
    v2.add_response("GET", "secret/data/b?version=1", {"data": {"data": {"a": "1"}, "metadata": {"version": 1}}})
    v2.add_response("GET", "secret/data/b", {"data": {"data": None, "metadata": METADATA}}, status=404)
    v2.add_response("PUT", "secret/data/b", {"data": {"version": 3}})
    assert strongroom("kv", "rollback", "-version=1", "secret/b").code == 0
    assert v2.requests[-1].json == {"data": {"a": "1"}, "options": {"cas": 2}}
    assert strongroom("kv", "rollback", "secret/b").err == "Version flag must be specified\n"
    assert strongroom("kv", "rollback", "-version=0", "secret/b").code == 1


@pytest.mark.parametrize(("key", "word"), [("destroyed", "destroyed"), ("deletion_time", "deleted")])
def test_kv_rollback_to_a_deleted_or_destroyed_version_fails(strongroom, v2: FakeVault, key: str, word: str) -> None:
    v2.add_response(
        "GET", "secret/data/b?version=1", {"data": {"data": None, "metadata": {"version": 1, key: "x"}}}, status=404
    )
    v2.add_response("GET", "secret/data/b", {"data": {"data": {}, "metadata": METADATA}})
    outcome = strongroom("kv", "rollback", "-version=1", "secret/b")
    assert (outcome.code, outcome.err) == (2, f"Cannot roll back to a version that has been {word}\n")


def test_kv_metadata_commands_get_put_patch_and_delete_metadata(strongroom, v2: FakeVault) -> None:
    versions = {str(number): {"created_time": "t", "deletion_time": "", "destroyed": False} for number in (10, 9)}
    v2.add_response(
        "GET", "secret/metadata/b", {"data": {"max_versions": 0, "current_metadata_version": 0, "versions": versions}}
    )
    out = strongroom("kv", "metadata", "get", "secret/b").out
    assert out.startswith(
        "== Metadata Path ==\nsecret/metadata/b\n\n============ Metadata ============\nKey                         Value\n",
    )
    assert out.index("====== Version 9 ======") < out.index("===== Version 10 =====")
    assert "deletion_time    n/a\n" in out
    v2.add_response("PUT", "secret/metadata/b", status=204)
    flags = ["-max-versions=3", "-cas-required=false", "-delete-version-after=3h", "-custom-metadata=a=b"]
    assert (
        strongroom("kv", "metadata", "put", *flags, "secret/b").out == "Success! Data written to: secret/metadata/b\n"
    )
    assert v2.requests[-1].json == {
        "cas_required": False,
        "custom_metadata": {"a": "b"},
        "delete_version_after": "3h0m0s",
        "max_versions": 3,
    }
    v2.add_response("PATCH", "secret/metadata/b", status=204)
    strongroom("kv", "metadata", "patch", "-remove-custom-metadata=a", "-custom-metadata=c=d", "secret/b")
    assert v2.requests[-1].json == {"custom_metadata": {"c": "d", "a": None}}
    v2.add_response("DELETE", "secret/metadata/b", status=204)
    assert strongroom("kv", "metadata", "delete", "secret/b").code == 0


def test_kv_list_accepts_every_spelling_of_the_mount(strongroom, v2: FakeVault) -> None:
    v2.add_response("GET", "secret/metadata?list=true", {"data": {"keys": ["a"]}})
    for words in (["secret"], ["secret/"], ["-mount=secret"], ["-mount=secret", ""]):
        assert strongroom("kv", "list", *words).out == "Keys\n----\na\n"
    assert strongroom("kv", "list").code == 1


def test_enable_versioning_tunes_the_mount_to_version_2(strongroom, vault: FakeVault) -> None:
    vault.add_response("POST", "sys/mounts/kv/tune", status=204)
    assert strongroom("kv", "enable-versioning", "kv").out == "Success! Tuned the secrets engine at: kv/\n"
    assert vault.requests[0].json == {"options": {"version": "2"}}


@pytest.mark.parametrize(
    "words", [["delete", "-versions=1", "kv/a"], ["get", "-version=7", "kv/a"], ["put", "-cas=0", "kv/a", "b=c"]]
)
def test_version_flags_are_rejected_on_kv_v1(strongroom, v1: FakeVault, words: list[str]) -> None:
    outcome = strongroom("kv", *words)
    assert (outcome.code, outcome.out) == (1, "")
    assert outcome.err.startswith("kv/ is a KV version 1 mount, which is unversioned: ")
    assert v1.paths() == ["GET " + PREFLIGHT + "kv/a"]


def test_spaces_in_paths_are_preserved(strongroom, vault: FakeVault) -> None:
    vault.add_response("GET", PREFLIGHT + "secret/sp ", {"data": {"path": "secret/", "options": {"version": "2"}}})
    vault.add_response("GET", PREFLIGHT + "secret/1 ", {"data": {"path": "secret/", "options": {"version": "2"}}})
    strongroom("kv", "metadata", "delete", "secret/sp ")
    assert vault.paths()[-1] == "DELETE secret/metadata/sp "
    strongroom("kv", "list", "secret/1 /")
    assert vault.paths()[-1] == "GET secret/metadata/1 ?list=true"
    for words, expected_request in (
        (["read", "x/ a "], "GET x/ a "),
        (["write", "x/a ", "b=c"], "PUT x/a "),
        (["delete", "/x/a "], "DELETE x/a "),
        (["list", "x/a /"], "GET x/a ?list=true"),
        (["secrets", "disable", "x /"], "DELETE sys/mounts/x "),
        (["policy", "delete", "x "], "DELETE sys/policies/acl/x "),
    ):
        strongroom(*words)
        assert vault.paths()[-1] == expected_request


def test_kv_get_with_field_data_prints_all_keys_of_the_secret(strongroom, v2: FakeVault) -> None:
    v2.add_response("GET", "secret/data/b", {"data": {"data": {"k": "v"}, "metadata": METADATA}, "warnings": ["old"]})
    outcome = strongroom("kv", "get", "-field=data", "-format=json", "secret/b")
    assert outcome.out == '{\n  "k": "v"\n}'
    assert "* old" in outcome.err
    assert strongroom("kv", "get", "-field=data", "secret/b").out == "map[k:v]"
    v2.responses.pop(("GET", "secret/data/b"))
    v2.add_response("GET", "secret/data/b", {"data": {"data": {"data": "own"}, "metadata": METADATA}})
    assert strongroom("kv", "get", "-field=data", "secret/b").out == "own"


@pytest.mark.parametrize(
    ("path", "engines", "hint"),
    [
        ("team/db", {"secret/": "kv", "cubbyhole/": "cubbyhole"}, "at team/. Did you mean secret/team/db?"),
        ("secrets/db", {"secret/": "kv", "kv/": "kv"}, "at secrets/. Did you mean secret/db?"),
        ("x/db", {"secret/": "kv", "kv/": "kv"}, "at x/. K/V engines are at secret/, kv/."),
        ("x/db", {"sys/": "system"}, "at x/. If there is none, enable one: vault secrets enable -path=x kv-v2"),
        ("secret/db", {"secret/": "kv"}, ""),
    ],
)
def test_error_for_a_path_that_matches_no_mount_suggests_the_kv_mounts(
    strongroom, vault: FakeVault, path: str, engines: dict, hint: str
) -> None:
    vault.add_response("GET", PREFLIGHT + path, {"errors": ["preflight capability check returned 403"]}, status=403)
    mounts = {mount: {"type": kind} for mount, kind in engines.items()}
    vault.add_response("GET", "sys/internal/ui/mounts", {"data": {"secret": mounts}})
    outcome = strongroom("kv", "get", path)
    assert outcome.code == 2
    assert "* preflight capability check returned 403" in outcome.err
    assert (
        (f"No secrets engine visible to this token is mounted {hint}" in outcome.err)
        if hint
        else "mounted" not in outcome.err
    )
    assert ("-output-policy" in outcome.err) == (not hint)


def test_rejection_by_a_dr_secondary_suggests_replication_status(strongroom, vault: FakeVault) -> None:
    rejection = {"errors": ["path disabled in replication DR secondary mode"]}
    vault.add_response("GET", "sys/internal/ui/mounts/secret/a", rejection, status=400)
    assert strongroom("kv", "get", "secret/a").err.endswith('"vault replication status"\n')


def test_denied_login_hint_mentions_credentials_and_not_policies(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "auth/userpass/login/ann", {"errors": ["permission denied"]}, status=403)
    message = strongroom("login", "-method=userpass", "username=ann", "password=p").err
    assert "Check the credentials and the second factor" in message
    assert "policy" not in message


@pytest.mark.parametrize("operation", ["list", "scan"])
def test_denied_list_or_scan_suggests_policy_explain_for_the_same_operation(
    strongroom, vault: FakeVault, operation
) -> None:
    vault.add_response("GET", f"sys/namespaces?{operation}=true", {"errors": ["permission denied"]}, status=403)
    assert f"\nTo see why: vault policy explain {operation} sys/namespaces\n" in strongroom("namespace", operation).err


def test_permission_denied_prints_diagnostic_hints(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "auth/userpass/users/cy", {"errors": ["permission denied"]}, status=403)
    outcome = strongroom("write", "auth/userpass/users/cy", "password=p4ss")
    assert 'To print the required policy: "vault write -output-policy auth/userpass/users/cy ..."' in outcome.err
    assert "\nTo see why: vault policy explain write auth/userpass/users/cy\n" in outcome.err
    assert outcome.err.endswith('"vault token lookup"\n')
    assert "p4ss" not in outcome.err
    outcome = strongroom("write", "auth/userpass/users/cy", "password=p4ss", VAULT_TOKEN="")
    assert outcome.err.endswith('\nNo token was sent. To log in: "vault login"\n')


def test_missing_version_and_cas_mismatch_get_version_hints(strongroom, v2: FakeVault) -> None:
    outcome = strongroom("kv", "get", "-version=99", "secret/b")
    assert outcome.code == 2
    assert outcome.err == (
        'No value found at secret/data/b\nVersion 99 was requested. To list the versions: "vault kv metadata get secret/b"\n'
    )
    v2.add_response("GET", "secret/data/b?version=99", {"errors": []}, status=404)
    v2.add_response("GET", "secret/data/b", {"data": {"data": {}, "metadata": METADATA}})
    assert strongroom("kv", "rollback", "-version=99", "secret/b").err == outcome.err
    error_body = {"errors": ["check-and-set parameter did not match the current version"]}
    v2.add_response("PUT", "secret/data/b", error_body, status=400)
    v2.add_response("PATCH", "secret/data/b", error_body, status=400)
    for words in (["put", "-cas=1"], ["patch", "-cas=1"]):
        assert "The current version" not in strongroom("kv", *words, "secret/b", "a=b").err
    v2.add_response("GET", "secret/metadata/b", {"data": {"current_version": 3}})
    for words in (["put", "-cas=1"], ["patch", "-cas=1"]):
        outcome = strongroom("kv", *words, "secret/b", "a=b")
        assert outcome.code == 2
        assert outcome.err.endswith("did not match the current version\n\nThe current version is 3.\n")


def test_rollback_and_patch_preserve_untouched_values(strongroom, v2: FakeVault) -> None:
    """Numbers keep their exact digits, and null fields are preserved."""
    data = b'{"big":12345678901234567890.10,"empty":null,"gone":1,"rate":1E5}'
    v2.add_response("GET", "secret/data/b", b'{"data":{"data":' + data + b',"metadata":{"version":2}}}')
    v2.add_response("PUT", "secret/data/b", {"data": METADATA})
    strongroom("kv", "rollback", "-version=1", "secret/b")
    assert v2.requests[-1].body == b'{"data":' + data + b',"options":{"cas":2}}'
    strongroom("kv", "patch", "-method=rw", "-remove-data=gone", "secret/b", "new=x")
    patched = data.replace(b'"gone":1,', b"").replace(b"}", b',"new":"x"}')
    assert v2.requests[-1].body == b'{"data":' + patched + b',"options":{"cas":2}}'
