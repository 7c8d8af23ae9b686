"""`operator import`: the requests sent to each server, and its failures.

The tests with real sources are in `compat`.
"""

import asyncio
import io
import json
import re
import ssl
import time

import pytest
from cryptography import x509
from support.fakes.scripted_http import ScriptedServer, fail, respond
from support.samples.certificates import SERVER, SampleCA

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

SOURCE_TOKEN, TARGET_TOKEN, MARKED = "source-token-1", "target-token-2", "marked-s3cret-value"
MOUNTS = {"kv/": {"type": "kv", "accessor": "kv_1"}}
SUPPORT = {"auth_types": ["approle"], "secret_types": ["kv", "ssh"], "default_policy": "", "fingerprint_key": "00"}
RESTRICTED_POLICIES = (
    'path "a" {\n capabilities = ["read"]\n control_group = { ttl = "1h" }\n}',
    'path "b" {}\npath "a" {\n capabilities = ["read"]\n control_group { factor "ops" {} }\n}',
    '{"path": {"a": {"capabilities": ["read"], "mfa_\\u006dethods": ["totp"]}}}',
)


class Terminal(io.StringIO):
    def isatty(self):
        return True


def respond_with_data(value):
    return respond(200, {"data": value})


def respond_with_health(cluster_id):
    return respond(429, {"sealed": False, "cluster_id": cluster_id})  # as a standby responds


def script_source(server):
    server.script("sys/health", respond_with_health("old"))
    server.script("sys/mounts", respond_with_data(MOUNTS))
    server.script("kv", respond_with_data({"keys": ["a"]}))
    server.script("kv/a", respond_with_data({MARKED: MARKED}))


@pytest.fixture
async def source():
    async with ScriptedServer() as server:
        script_source(server)
        yield server


@pytest.fixture
async def target():
    async with ScriptedServer() as server:
        server.script("sys/health", respond_with_health("new"))
        server.script("sys/import", respond_with_data(SUPPORT))
        for name in ("p", "broad"):
            server.script(f"sys/import/check-policy/{name}", respond(204, b""))
        server.script("sys/mounts", respond_with_data(MOUNTS))
        server.script("kv/a", fail(404), respond(204, b""), respond_with_data({MARKED: MARKED}))
        yield server


@pytest.fixture
def strongroom(source, target, tmp_path):
    async def run_import(*flags, stderr=None, **variables):
        out, err = io.StringIO(), stderr or io.StringIO()
        words = ["operator", "import", f"-from={source.address}", "-from-token-file=-"]
        words += [f"-state={tmp_path}/import.state", f"-report={tmp_path}/import.report", *flags]
        environment = {"VAULT_ADDR": target.address, "VAULT_TOKEN": TARGET_TOKEN, "HOME": str(tmp_path), **variables}
        code = await asyncio.to_thread(run, words, environment, Streams(io.BytesIO(SOURCE_TOKEN.encode()), out, err))
        text = out.getvalue() + err.getvalue()
        files = "".join(path.read_text() for path in tmp_path.glob("import.*"))
        assert not [secret for secret in (SOURCE_TOKEN, TARGET_TOKEN, MARKED) if secret in text + files]
        assert TARGET_TOKEN not in repr(source.requests)
        assert SOURCE_TOKEN not in repr(target.requests)
        assert {request.method for request in source.requests} <= {"GET"}
        return code, text

    return run_import


async def test_import_without_the_yes_flag_prints_the_plan_writes_nothing_and_exits_with_2(
    strongroom, target, tmp_path
):
    code, text = await strongroom()
    assert (code, {request.method for request in target.requests}) == (2, {"GET"})
    assert "  create    kv/a\n" in (tmp_path / "import.report").read_text()
    assert " 1  to create in kv/  [kv/a]\n" in text
    assert "To import, add -yes" in text
    assert "\r" not in text


async def test_the_targets_namespace_and_credentials_do_not_reach_the_source(strongroom, source, target):
    flags = ("-yes", "-from-namespace=old-team", "-header=X-Proxy=proxy-key")
    assert (await strongroom(*flags, VAULT_NAMESPACE="new-team", VAULT_MFA="totp:123"))[0] == 0
    assert source.sent_to("kv/a")[0].get_header("X-Vault-Namespace") == "old-team/"
    assert target.sent_to("kv/a")[1].get_header("X-Vault-Namespace") == "new-team/"
    assert not [text for text in ("proxy-key", "totp:123", "new-team") if text in repr(source.requests)]


async def test_import_shows_a_progress_bar_on_a_terminal(strongroom):
    _, text = await strongroom("-yes", stderr=Terminal())
    assert "\rStep 1 of 2: Copying secrets: 0%, 0 of 1 items [" in text
    assert "\rStep 2 of 2: Comparing secrets: 0%, 0 of 1 items [" in text


def list_writes(server):
    paths = (request.target.removeprefix("/v1/") for request in server.requests if request.method != "GET")
    return [path for path in paths if not path.startswith("sys/import/check-policy/")]


def script_policy(server, *texts):
    server.script("sys/policies/acl", respond_with_data({"keys": ["p"]}))
    server.script("sys/policies/acl/p", *(respond_with_data({"policy": text}) if text else fail(404) for text in texts))


@pytest.mark.parametrize("policy", RESTRICTED_POLICIES)
async def test_policy_with_a_control_group_or_mfa_fails_unless_the_target_enforces_them(
    strongroom, source, target, policy
):
    script_policy(source, policy)
    code, text = await strongroom("-yes")
    assert (code, {request.method for request in target.sent_to("sys/policies/acl/p")}) == (1, {"GET"})
    assert re.search(r"1  failed: (control_group|mfa_methods) is not .*\[sys/policies/acl/p\]", text)
    assert not list_writes(target)


@pytest.mark.parametrize("policy", RESTRICTED_POLICIES)
async def test_policy_with_a_control_group_or_mfa_is_imported_and_only_its_mfa_methods_are_reported(
    strongroom, source, target, policy
):
    target.script("sys/import", respond_with_data(SUPPORT | {"enforced_policy_keys": ["control_group", "mfa_methods"]}))
    script_policy(source, policy)
    listing = r"Cannot be imported:\n +1  the methods in mfa_methods: .* are denied  \[sys/policies/acl/p\]"
    has_methods = "control_group" not in policy
    assert bool(re.search(listing, (await strongroom())[1])) == has_methods
    script_policy(target, None, None, policy)
    code, text = await strongroom("-yes")
    writes = [json.loads(sent.body) for sent in target.sent_to("sys/policies/acl/p") if sent.method == "POST"]
    assert (code, writes) == (0, [{"policy": policy}])
    assert bool(re.search(listing, text)) == has_methods


@pytest.mark.parametrize("enforced_keys", [["expiration"], []])
async def test_expiring_policy_is_imported_with_its_expiry_only_if_the_target_enforces_that(
    strongroom, source, target, enforced_keys
):
    target.script("sys/import", respond_with_data(SUPPORT | {"enforced_policy_keys": enforced_keys}))
    source.script("sys/policies/acl", respond_with_data({"keys": ["p"]}))
    policy = {"policy": 'path "a" { capabilities = ["read"] }'}
    source.script(
        "sys/policies/acl/p", respond_with_data(policy | {"expiration": "2100-01-01T02:00:00.123456789+02:00"})
    )
    stored = respond_with_data(policy | {"expiration": "2100-01-01T00:00:00Z"})
    target.script("sys/policies/acl/p", fail(404), fail(404), stored if enforced_keys else fail(404))
    code, text = await strongroom("-yes")
    writes = [json.loads(sent.body) for sent in target.sent_to("sys/policies/acl/p") if sent.method == "POST"]
    expected = [policy | {"expiration": "2100-01-01T00:00:00+00:00"}] if enforced_keys else []
    assert (code, writes) == (0 if enforced_keys else 1, expected)
    assert ("would not expire on the target" in text) == (not enforced_keys)


async def test_import_reports_no_restriction_for_null_mfa_methods(strongroom, source):
    script_policy(source, '{"path": {"a": {"capabilities": ["read"], "mfa_methods": null}}}')
    assert "mfa_methods" not in (await strongroom())[1]


async def test_import_fails_if_the_target_has_a_stale_copy_of_a_policy_that_now_needs_approval(
    strongroom, source, target
):
    plain = '# no control_group\npath "control_group" { mfa_methods = [] }'
    script_policy(source, plain)
    script_policy(target, None, None, plain)
    assert (await strongroom("-yes"))[0] == 0
    script_policy(source, RESTRICTED_POLICIES[0])
    code, text = await strongroom("-yes")
    assert (code, "failed: the target keeps an outdated copy" in text) == (1, True)
    script_policy(target, "# the operator's replacement")
    assert (await strongroom("-yes"))[0] == 0


async def test_policy_with_an_unenforced_control_group_is_reported_if_the_target_already_has_a_copy(
    strongroom, source, target
):
    for server in (source, target):
        script_policy(server, RESTRICTED_POLICIES[0])
    assert "the target's copy may allow access without it" in (await strongroom("-yes"))[1]


def script_items(server, prefix, **items):
    server.script(prefix, respond_with_data({"keys": list(items)}))
    for name, item in items.items():
        server.script(f"{prefix}/{name}", respond_with_data(item))


async def test_no_policy_or_secret_is_written_if_the_target_rejects_one_policy(strongroom, source, target):
    script_items(source, "sys/policies/acl", broad={"policy": "# grants"}, limits={"policy": "# denies"})
    target.script("sys/import/check-policy/limits", fail(400, "restricts nothing"))
    target.script("kv/a", fail(404))
    for flags in ((), ("-yes",)):
        code, text = await strongroom(*flags)
        assert (code, list_writes(target)) == (1, [])
        assert re.search(r"correct it on the source.*restricts nothing.*\[sys/policies/acl/limits\]", text)
    assert re.search(r"2  failed: withheld until sys/policies/acl/limits .*\[kv/a, sys/policies/acl/broad\]", text)


@pytest.mark.parametrize(
    ("path", "response"),
    [
        ("sys/import/check-policy/p", fail(403)),
        ("sys/policies/acl/p", lambda request: fail(404 if request.method == "GET" else 400)),
        ("sys/policies/acl/p", respond_with_data({"policy": "# a conflict"})),
    ],
)
async def test_no_secret_is_written_if_a_policy_is_not_copied(strongroom, source, target, path, response):
    script_policy(source, "# denies")
    target.script("kv/a", fail(404))
    target.script(path, response)
    assert (await strongroom("-yes"))[0] == 1
    assert "kv/a" not in list_writes(target)


@pytest.mark.parametrize(
    ("prefix", "fields", "is_restriction"),
    [
        ("sys/policies/acl", None, True),
        ("identity/entity/id", None, True),
        ("identity/entity/id", {"disabled": True}, True),
        ("identity/entity/id", {"policies": ["limits"]}, True),
        ("identity/group/id", {"type": "internal", "policies": ["limits"]}, True),
        ("identity/group/id", {"type": "internal", "member_entity_ids": ["e"]}, True),
        ("auth/ldap/groups", {"policies": ["limits"]}, True),
        ("auth/ldap/users", {"policies": ["limits"]}, True),
        ("identity/entity/id", {"name": "ann"}, False),
        ("sys/policies/password", {"policy": "length = 1"}, False),
    ],
)
async def test_secret_is_withheld_only_for_an_item_that_may_restrict_access(
    strongroom, source, target, prefix, fields, is_restriction
):
    for server in (source, target):
        server.script("sys/auth", respond_with_data({"ldap/": {"type": "ldap", "accessor": "ldap_1"}}))
    script_items(source, prefix, a={"id": "a", **(fields or {})})
    if fields is None:
        source.script(prefix, fail(403))
    assert (await strongroom("-yes"))[0] == 1
    assert ("kv/a" not in list_writes(target)) == is_restriction


async def test_missing_restriction_withholds_the_deletion_of_a_policy_but_not_of_a_secret(strongroom, source, target):
    for server in (source, target):
        script_policy(server, "# denies")
    assert (await strongroom("-yes"))[0] == 0
    script_items(source, "sys/policies/acl", renamed={"policy": "# denies"})
    for path in ("sys/policies/acl/p", "kv", "kv/a"):
        source.script(path, fail(404))
    target.script("sys/import/check-policy/renamed", fail(400))
    await strongroom("-yes")
    assert {request.target for request in target.requests if request.method == "DELETE"} == {"/v1/kv/a"}


async def test_the_targets_warnings_are_shown(strongroom, target, tmp_path):
    target.script(
        "kv/a", fail(404), respond(200, {"warnings": ["x has no effect"]}), respond_with_data({MARKED: MARKED})
    )
    code, text = await strongroom("-yes")
    assert (code, "Warnings from the target:\n        1  x has no effect  [kv/a]\n" in text) == (0, True)
    assert "kv/a  x has no effect" in (tmp_path / "import.report").read_text()


async def test_summary_groups_omissions_by_reason_and_lists_audit_devices_and_keys_first(strongroom, source):
    roles = [f"r{number:02}" for number in range(25)]
    source.script("sys/auth", respond_with_data({"approle/": {"type": "approle", "accessor": "auth_1"}}))
    source.script("sys/mounts", respond_with_data(MOUNTS | {"ssh/": {"type": "ssh", "accessor": "ssh_1"}}))
    source.script("auth/approle/role", respond_with_data({"keys": roles}))
    for role in roles:
        source.script(f"auth/approle/role/{role}", respond_with_data({"bind_secret_id": True}))
    pending, _, omitted = (await strongroom())[1].partition("Cannot be imported:\n")
    examples = "[auth/approle/role/r00, auth/approle/role/r01, auth/approle/role/r02, ...]"
    assert f" 25  to create in auth/approle/  {examples}\n" in pending
    assert [line.split(":")[0].strip() for line in omitted.splitlines()[:3]] == [
        "1  audit devices",
        "1  the CA's private key",
        "25  secret IDs",
    ]


@pytest.mark.parametrize("stored", [None, {"token_policies": ["admin"], "token_ttl": 60, "token_bound_cidrs": None}])
async def test_null_field_from_the_source_is_not_sent_to_the_target(strongroom, source, target, stored):
    fields = {"token_policies": "stringlist", "token_ttl": "duration", "token_bound_cidrs": "stringlist"}
    for server in (source, target):
        server.script("sys/auth", respond_with_data({"approle/": {"type": "approle", "accessor": "auth_1"}}))
    source.script("auth/approle/role", respond_with_data({"keys": ["a"]}))
    target.script("sys/import/fields/auth/approle/role/a", respond_with_data({"fields": fields}))
    if stored:
        for server in (source, target):
            server.script("auth/approle/role/a", respond_with_data(stored))
        await strongroom("-yes")
    source.script("auth/approle/role/a", respond_with_data(dict.fromkeys(fields)))
    await strongroom("-yes")
    writes = [request for request in target.sent_to("auth/approle/role/a") if request.method == "POST"]
    assert json.loads(writes[0].body) == ({"token_policies": [], "token_ttl": 0} if stored else {})


@pytest.mark.parametrize("redirecting", ["source", "target"])
async def test_a_redirect_to_the_other_server_is_not_followed(strongroom, source, target, redirecting):
    server, other = (source, target) if redirecting == "source" else (target, source)
    server.script("sys/mounts", respond(307, Location=f"{other.address}/v1/sys/mounts"))
    code, text = await strongroom()
    assert (code, "was not followed" in text.partition("the redirect to ")[2]) == (1, True)


async def test_no_token_is_sent_if_both_addresses_lead_to_one_cluster(strongroom, source, target):
    target.script("sys/health", respond_with_health("old"))
    code, text = await strongroom("-yes")
    assert (code, "are the same cluster" in text) == (1, True)
    assert not [request for request in source.requests + target.requests if request.get_header("X-Vault-Token")]


async def test_no_token_is_sent_if_the_source_address_points_to_another_cluster_during_the_import(strongroom, source):
    source.script("sys/health", respond_with_health("old"), respond_with_health("old"), respond_with_health("new"))
    code, text = await strongroom("-yes")
    assert (code, "no longer points to the" in text) == (1, True)
    assert source.requests[-1].target == "/v1/sys/health"


@pytest.mark.parametrize(
    ("listing", "order"),
    [(fail(404), "write read"), (fail(403), "read write"), (respond_with_data({"keys": ["b"]}), "read write")],
)
async def test_secret_is_read_on_the_target_before_its_first_write_unless_the_mount_is_empty(
    strongroom, source, target, listing, order
):
    time_text = "2026-01-01T00:00:00Z"
    metadata = {"current_version": 0, "oldest_version": 0, "max_versions": 0, "cas_required": False}
    metadata |= {"created_time": time_text, "updated_time": time_text}
    for server in (source, target):
        server.script(
            "sys/mounts", respond_with_data({"v2/": {"type": "kv", "accessor": "kv_2", "options": {"version": "2"}}})
        )
    source.script("v2/metadata", respond_with_data({"keys": ["a"]}))
    source.script("v2/metadata/a", respond_with_data(metadata))
    target.script("v2/metadata", listing)
    target.script("sys/import/secret/v2/a", fail(400))  # as if a client had just created the secret
    await strongroom("-yes")
    sent = [request for request in target.requests if request.target.endswith(("v2/a", "v2/metadata/a"))]
    assert ["read" if request.method == "GET" else "write" for request in sent[:2]] == order.split()
    assert json.loads(target.sent_to("sys/import/secret/v2/a")[0].body)["cas"] == ""


async def test_conflict_is_reported_without_the_keys_or_values_of_the_secret(strongroom, target):
    target.script("kv/a", respond_with_data({"other": "value"}))
    code, text = await strongroom("-yes", "-format=json")
    assert (code, [entry["status"] for entry in json.loads(text)["problems"]]) == (1, ["conflict"])
    assert {request.method for request in target.requests} == {"GET"}


async def test_error_response_that_echoes_the_request_body_is_not_printed(strongroom, target):
    target.script("kv/a", lambda request: fail(404) if request.method == "GET" else respond(400, request.body + b"!"))
    code, text = await strongroom("-yes")
    assert (code, "POST kv/a: status 400" in text) == (1, True)


async def test_names_from_the_source_cannot_escape_their_mount_or_inject_terminal_escapes(strongroom, source, target):
    source.script("kv", respond_with_data({"keys": ["../sys/x", "b\x1b[2J"]}))
    source.script("kv/b%1B%5B2J", respond_with_data({"k": "v"}))
    code, text = await strongroom()
    assert (code, "\x1b" in text, "kv/b\\x1b[2J" in text) == (1, False, True)
    assert "sys/x" not in repr(target.requests)


@pytest.mark.parametrize(
    "response",
    [
        respond(404, b"404 page not found"),
        respond(404, {"message": "no route"}),
        respond(200, b""),
        respond(200, {"data": None, "wrap_info": {"ttl": 60}}),
    ],
    ids=["text", "json", "empty", "wrapped"],
)
async def test_unexpected_response_from_a_proxy_is_not_treated_as_a_deleted_secret(
    strongroom, source, target, response
):
    assert (await strongroom("-yes"))[0] == 0
    source.script("kv", response)
    source.script("kv/a", response)
    code, _ = await strongroom("-yes")
    assert (code, [request for request in target.requests if request.method == "DELETE"]) == (1, [])


@pytest.mark.parametrize(("name", "path"), [("b", "kv/b"), ("/", "kv//"), ("", "kv//")])
async def test_listed_name_that_cannot_be_read_is_reported_as_a_problem(strongroom, source, name, path):
    source.script("kv", respond_with_data({"keys": ["a", name]}))
    code, text = await strongroom("-yes", "-format=json")
    assert (code, [entry["path"] for entry in json.loads(text)["problems"]]) == (1, [path])


async def test_a_secret_that_is_deleted_between_list_and_read_is_deleted_on_the_target(strongroom, source, target):
    await strongroom("-yes")
    source.script("kv", respond_with_data({"keys": ["a"]}), fail(404))
    source.script("kv/a", fail(404))
    target.script("kv/a", respond_with_data({MARKED: MARKED}), respond(204, b""), fail(404))
    code, text = await strongroom("-yes", "-format=json")
    assert (code, json.loads(text)["counts"]["secrets"]["deleted"]) == (0, 1)


async def test_import_reports_login_mfa_if_listing_the_sources_login_enforcements_fails(strongroom, source):
    source.script("identity/mfa/login-enforcement", respond(404, b"no backend"))
    assert "login MFA" in (await strongroom())[1]


async def test_a_kubernetes_configuration_that_may_have_a_reviewer_token_is_not_copied(strongroom, source, target):
    for server in (source, target):
        server.script("sys/auth", respond_with_data({"k8s/": {"type": "kubernetes", "accessor": "auth_1"}}))
    # older servers do not report whether it is set
    source.script("auth/k8s/config", respond_with_data({"kubernetes_host": "https://k8s"}))
    target.script("sys/import/fields/auth/k8s/config", respond_with_data({"fields": {"kubernetes_host": "text"}}))
    assert "does not return token_reviewer_jwt" in (await strongroom())[1]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["-follow"], "-follow requires -yes"),
        (["-interval=1s"], "-interval requires -follow"),
        (["-from="], "-from is required"),
        (["-from=old:8200"], "http:// or https:// is missing"),
        (["-output-policy"], "does not apply"),
        (["-state=same", "-report=same"], "three different files"),
        (["-report=missing-folder/report"], "Cannot write the report"),
        ([f"-from-token-file={SOURCE_TOKEN}"], "does not name a readable text file"),
    ],
)
async def test_invalid_flag_is_reported_before_any_request(strongroom, source, target, flags, message):
    code, text = await strongroom(*flags)
    assert (code, message in text, source.requests + target.requests) == (1, True, [])


@pytest.mark.parametrize(
    ("status", "message", "code"),
    [
        (400, "access credentials for the backend itself haven't been configured; please configure them", 0),
        (400, "something else", 1),
        (403, "haven't been configured", 1),
    ],
)
async def test_an_unconfigured_consul_mount_has_no_configuration_to_copy(
    strongroom, source, target, status, message, code
):
    for server in (source, target):
        server.script("sys/mounts", respond_with_data({"consul/": {"type": "consul", "accessor": "consul_1"}}))
    source.script("consul/config/access", respond(status, {"errors": [message]}))
    assert (await strongroom("-yes"))[0] == code


async def test_spaces_around_the_sources_address_are_ignored(strongroom, source):
    assert (await strongroom(f"-from= {source.address} "))[0] == 2


async def test_ui_url_as_source_address_is_rejected_and_the_base_url_is_suggested(strongroom, source):
    source.script("sys/health", respond(200, b"<!doctype html>"))
    code, text = await strongroom(f"-from={source.address}/ui/vault/dashboard")
    assert (code, text.endswith(f"must have no path, as in {source.address}\n")) == (1, True)


async def test_tls_error_from_a_plain_http_source_suggests_an_http_address_in_the_from_flag(strongroom, monkeypatch):
    monkeypatch.setattr("strongroom_node.cli.importer.servers.RETRIES_MAX", 0)

    async def reject(reader, writer):
        await reader.read(1)
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(reject, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        code, text = await strongroom(f"-from=https://127.0.0.1:{port}")
    assert (code, f"-from=http://127.0.0.1:{port}" in text, "VAULT_ADDR" in text) == (1, True, False)


@pytest.mark.integration
async def test_from_tls_flags_configure_the_connection_to_the_source(strongroom, tmp_path):
    ca = SampleCA(now=time.time() - 60)
    leaf, client = ca.issue("old", names=[x509.DNSName("old.example")], usages=(SERVER,)), ca.issue("import")
    files = {"ca": ca.pem, "server": leaf.pem + leaf.key_pem, "cert": client.pem, "key": client.key_pem}
    for name, content in files.items():
        (tmp_path / name).write_text(content)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tmp_path / "ca")
    context.load_cert_chain(tmp_path / "server")
    context.verify_mode, context.verify_flags = ssl.CERT_REQUIRED, ssl.VERIFY_DEFAULT
    async with ScriptedServer(ssl=context) as server:
        script_source(server)
        flags = [f"-from={server.address.replace('http', 'https')}", "-from-tls-server-name=old.example"]
        flags += [f"-from-client-cert={tmp_path}/cert", f"-from-client-key={tmp_path}/key"]
        code, text = await strongroom(*flags, VAULT_SKIP_VERIFY="true", VAULT_CACERT=f"{tmp_path}/ca")
        assert (code, "; set -from-ca-cert=FILE" in text, server.requests) == (1, True, [])
        assert (await strongroom(*flags, f"-from-ca-cert={tmp_path}/ca"))[0] == 2
