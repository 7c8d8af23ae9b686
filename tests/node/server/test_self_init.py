"""Initialization from the configuration, on one node in this process. `tests/faults` has the clusters."""

import asyncio
import io
import json
import re
from contextlib import asynccontextmanager

import pytest
from support.fakes.scripted_http import ScriptedServer, respond
from support.harness.problems import read_summaries
from support.samples.self_init import ADMINISTRATOR, AUDIT, COMPUTED_VALUES, ENVIRONMENT, EXPECTED_VALUES, PASSWORD
from support.servers.server import free_port

from strongroom_node.audit.chain import verify_lines
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.core.ceremonies.bodies import InitBody
from strongroom_node.core.ceremonies.unseal import ShareUnsealer
from strongroom_node.engines.kv import v1 as kv_v1
from strongroom_node.ha.join.bootstrap_election import NodeReport, NodeState
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.runtime.gauges import collect_readings_without_scan
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.response import Response
from strongroom_node.server.diagnosis import CHECKS, diagnose
from strongroom_node.server.node import ServerNode
from strongroom_node.server.plan import build_log_settings, load_server_plan
from strongroom_node.server.self_init import follower, initializer, polling, staging
from strongroom_node.server.self_init.polling import poll_nodes, precheck_stanzas
from strongroom_node.server.self_init.requests import RequestFailed, send_request
from strongroom_node.telemetry.log import ServerLog
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.errors import BarrierInitialized, CommitUnknown

SEAL = f'seal "static" {{\n  current_key_id = "k"\n  current_key = "{"ab" * 32}"\n}}\n'


def format_request(path, operation="update", **data):
    fields = ", ".join(f"{name} = {json.dumps(value)}" for name, value in data.items())
    name = path.replace("/", "-")
    return f'initialize "{name}" {{\n request "r" {{\n operation = "{operation}"\n path = "{path}"\n data = {{ {fields} }}\n }}\n}}\n'


SOCKET_AUDIT = 'audit "socket" "main" {\n options { address = "127.0.0.1:PORT", skip_test = "true" }\n}\n'

# A login that needs no password hash, which would take most of a test's time.
TOKEN = format_request("auth/token/create-orphan", id="admin", policies=["root"])


def write_config(directory, stanzas, storage="file", seal=SEAL, storage_settings=""):
    path = directory / "server.hcl"
    path.write_text(
        f'{stanzas}\n{seal}storage "{storage}" {{\n path = "{directory}/data"\n{storage_settings}\n}}\n'
        f'listener "tcp" {{\n address = "127.0.0.1:{free_port()}"\n cluster_address = "127.0.0.1:{free_port()}"\n'
        " tls_disable = true\n}\ndisable_mlock = true\nworkers = 0\n"
    )
    return str(path)


@asynccontextmanager
async def running_node(path, environ=ENVIRONMENT, *, waits=True, stream=None, **flags):
    """Start a node, and wait until it is unsealed or has failed."""
    options = ServerOptions(config_paths=(path,), **flags)
    plan = load_server_plan(options, environ)
    evaluator = await precheck_stanzas(plan.config, environ) if plan.config.initialize else None
    stream = stream or io.StringIO()
    log = ServerLog(build_log_settings(plan.config), stream)
    node = ServerNode(options, plan, log, options.dev_root_token_id, evaluator)
    log.install()
    try:
        await node.start()
        if waits:
            await wait_until(lambda: node.core.active_duties.is_running or node.shutdown_requested.is_set())
        yield node
    finally:
        await node.stop()
        log.uninstall()
        log.close()
    assert PASSWORD not in stream.getvalue()
    assert "hvs." not in stream.getvalue()


async def wait_until(condition):
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.005)


def read_gauges(node):
    return [(reading.name, reading.value) for reading in collect_readings_without_scan(node.core)]


async def call(node, operation, path, token="admin", **data):
    return await send_request(node.core, {"operation": operation, "path": path, "token": token, "data": data})


@pytest.mark.integration
async def test_self_init_runs_and_audits_its_requests_and_leaves_no_root_token(tmp_path):
    (tmp_path / "number").write_text("42")
    stanzas = AUDIT.replace("FILE", f"{tmp_path}/audit.log") + ADMINISTRATOR
    stanzas += COMPUTED_VALUES.replace("NUMBER_FILE", f"{tmp_path}/number")
    async with running_node(write_config(tmp_path, stanzas)) as node:
        assert node.self_init_failure is None
        login = await call(node, "update", "auth/userpass/login/admin", "", password=PASSWORD)
        token = login["auth"]["client_token"]
        assert (await call(node, "read", "kv/values", token))["data"] == EXPECTED_VALUES
        assert "theirs/" in (await call(node, "read", "team/sys/mounts", token))["data"]
        for accessor in (await call(node, "list", "auth/token/accessors", token))["data"]["keys"]:
            entry = await call(node, "update", "auth/token/lookup-accessor", token, accessor=accessor)
            assert "root" not in entry["data"]["policies"]
    audit_log = (tmp_path / "audit.log").read_text()
    paths = [
        entry["request"]["path"] for entry in map(json.loads, audit_log.splitlines()) if entry["type"] == "request"
    ]
    assert paths[:3] == ["sys/policies/acl/admin", "sys/auth/userpass", "auth/userpass/users/admin"]
    assert paths.index("auth/token/revoke-self") < paths.index("auth/token/accessors/")
    assert PASSWORD not in audit_log
    assert not (tmp_path / "data" / staging.STAGING_DIRECTORY).exists()


@pytest.mark.integration
@pytest.mark.parametrize("storage", ["file", "raft"])
@pytest.mark.parametrize("is_restarted", [False, True])
async def test_node_continues_the_audit_chain_of_its_initialization(tmp_path, storage, is_restarted):
    log = tmp_path / "audit.log"
    config = write_config(tmp_path, AUDIT.replace("FILE", str(log)) + TOKEN, storage)
    if is_restarted:  # before the node's own first record
        async with running_node(config) as node:
            assert node.self_init_failure is None
    async with running_node(config) as node:
        (chain,) = (await call(node, "list", "sys/audit-chains"))["data"]["keys"]
        anchors = {anchor.number: anchor.hash for anchor in node.core.audit_manager.anchors.list_anchors(chain)}
    report = verify_lines(log.read_bytes().splitlines(keepends=True), lambda _chain: anchors)
    assert "sys/audit-chains" in log.read_text()
    assert (list(report.ranges), report.faults, report.warnings) == ([chain], [], [])


@pytest.mark.integration
async def test_initialize_stanza_can_configure_autopilot(tmp_path):
    stanzas = TOKEN + format_request("sys/storage/raft/autopilot/configuration", server_stabilization_time="7s")
    async with running_node(write_config(tmp_path, stanzas, "raft")) as node:
        settings = await call(node, "read", "sys/storage/raft/autopilot/configuration")
        assert settings["data"]["server_stabilization_time"] == "7s"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("stanzas", "message"),
    [
        (
            TOKEN + format_request("sys/mounts/x", type="odd"),
            'hcl:9:2: initialize "sys-mounts-x", request "r" failed: status 400',
        ),
        (format_request("sys/mounts/x", type="kv"), "no client could log in"),
        (format_request("auth/token/create", id="child"), "no client could log in"),
        (format_request("auth/token/create-orphan", policies=["root"]), "no client could log in"),
        (
            ADMINISTRATOR.replace('["admin"]', '["amdin"]'),
            "(auth/userpass/users/admin has the unknown policy amdin and default): give one a policy",
        ),
        (TOKEN + format_request("sys/seal"), "could not be revoked"),
        (TOKEN + SOCKET_AUDIT, "could not be audited: device main/"),
    ],
    ids=["request", "no login", "child token", "generated token", "misspelled policy", "sealed", "audit device"],
)
async def test_failed_self_init_stores_nothing_and_the_next_start_succeeds(tmp_path, monkeypatch, stanzas, message):
    monkeypatch.setattr(staging, "AUDIT_TIMEOUT_SECONDS", 0.05)
    async with running_node(write_config(tmp_path, stanzas.replace("PORT", str(free_port())))) as node:
        assert message in node.self_init_failure
        assert node.core.store.applied_index == 0
    async with running_node(write_config(tmp_path, TOKEN)) as node:
        assert "x/" not in (await call(node, "read", "sys/mounts"))["data"]


MISSPELLED = ADMINISTRATOR.replace("token_policies", "token_polices")


def diagnose_stanzas(path, environ=ENVIRONMENT):
    return [finding for finding in diagnose([path], environ, skipped=CHECKS) if finding.about == "initialize"]


APPROLE = (
    format_request("sys/policies/acl/admin", policy='path "*" { capabilities = ["update"] }')
    + format_request("sys/auth/a", type="approle")
    + format_request("auth/a/role/r", token_policies=["admin"])
)
ROLE_ID = format_request("auth/a/role/r/role-id", role_id="chosen-role-id")
SECRET_ID = format_request("auth/a/role/r/custom-secret-id", secret_id="chosen-secret-id")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("stanzas", "message"),
    [
        (APPROLE + ROLE_ID, "an AppRole role needs"),
        (APPROLE + SECRET_ID, "an AppRole role needs"),
        (APPROLE + ROLE_ID + SECRET_ID, None),
        (format_request("auth/token/create-orphan", id="admin\n", policies=["root"]), "id ends in a line break"),
        (format_request("auth/token/create-orphan", id="a\\b", policies=["root"]), None),
    ],
    ids=["no secret ID", "generated role ID", "both IDs", "token with a line break", "token with a backslash"],
)
async def test_self_init_needs_credentials_that_a_client_knows_and_can_send(tmp_path, stanzas, message):
    async with running_node(write_config(tmp_path, stanzas)) as node:
        assert message in (node.self_init_failure or "") if message else not node.self_init_failure


@pytest.mark.integration
@pytest.mark.parametrize(
    ("stanzas", "password", "message", "cause"),
    [
        (
            MISSPELLED,
            PASSWORD,
            "18:7: {}: unknown parameter token_polices; did you mean token_policies?",
            'unknown parameter "token_polices": did you mean "token_policies"?',
        ),
        (ADMINISTRATOR, PASSWORD + "\n", "17:7: {}: password ends in a line break", "ends in a line break"),
    ],
    ids=["unknown parameter", "line break"],
)
async def test_mistake_in_a_parameter_stops_self_init_and_diagnose_finds_it(
    tmp_path, stanzas, password, message, cause
):
    path = write_config(tmp_path, stanzas)
    environ = {"FIRST_PASSWORD": password}
    (finding,) = diagnose_stanzas(path, environ)
    assert finding.status == "failure"
    assert "server.hcl:" + message.format('initialize "people", request "admin"') in finding.text
    async with running_node(path, environ) as node:
        assert re.search(r'server.hcl:\d+:\d+: initialize "people", request "admin"', node.self_init_failure)
        assert cause in node.self_init_failure
        assert "(nothing was stored: correct" in node.self_init_failure
        assert node.core.store.applied_index == 0


@pytest.mark.integration
async def test_warnings_are_logged_even_if_the_response_has_no_body(tmp_path):
    stanzas = TOKEN + format_request("sys/auth/ldap", type="ldap")
    stanzas += format_request("auth/ldap/config", url="ldap://127.0.0.1", bindpass=PASSWORD + "\n")
    stanzas += format_request("auth/ldap/groups/a", acl="a")
    path = write_config(tmp_path, stanzas)
    assert [finding.status for finding in diagnose_stanzas(path)] == ["warning", "warning"]
    stream = io.StringIO()
    async with running_node(path, stream=stream) as node:
        assert node.self_init_failure is None
    assert "bindpass ends in a line break" in stream.getvalue()
    assert "Endpoint ignored these unrecognized parameters: [acl]" in stream.getvalue()


@pytest.mark.integration
async def test_parameter_that_only_the_engine_reports_as_unrecognized_stops_self_init(tmp_path, monkeypatch):
    """A Go plugin's paths accept any fields, and the plugin warns about those that it does not declare."""

    async def warn(_engine, _request):
        return Response(warnings=["Endpoint ignored these unrecognized parameters: [polices]"])

    monkeypatch.setattr(kv_v1, "PATHS", (Path("role", update=warn, accepts_any_fields=True),))
    stanzas = TOKEN + format_request("sys/mounts/x", type="kv") + format_request("x/role", polices="a")
    async with running_node(write_config(tmp_path, stanzas)) as node:
        assert "unknown parameter polices" in node.self_init_failure


def format_mount(path, mount_type, **data):
    return format_request(path, type=mount_type, **data)


DATABASE = format_mount("sys/mounts/db", "database")
TEAM = format_request("sys/namespaces/team") + format_mount("team/sys/auth/a", "approle")
IN_TEAM = ' headers = { X-Vault-Namespace = "team/" }\n data ='


@pytest.mark.parametrize(
    ("stanzas", "is_found"),
    [
        (format_request("auth/token/create", odd=1), True),
        (format_request("identity/group", odd=1), True),
        (format_mount("sys/mounts/x", "kv-v2") + format_request("x/data/a", odd=1), True),
        (format_mount("sys/mounts/x", "kv") + format_request("x/data/a", odd=1), False),
        (format_mount("sys/mounts/x", "external") + format_request("x/a", odd=1), False),
        (TEAM + format_request("team/auth/a/role/r", odd=1), True),
        (TEAM + format_request("auth/a/role/r", odd=1).replace(" data =", IN_TEAM), True),
        (DATABASE + format_request("db/config/a", plugin_name="postgresql-database-plugin", odd=1), True),
        (DATABASE + format_request("db/config/a", plugin_name="external", odd=1), False),
        (
            format_request("sys/plugins/catalog/auth/jwt")
            + format_mount("sys/auth/j", "jwt")
            + format_request("auth/j/config", odd=1),
            False,
        ),
        (format_request("identity/group", odd=1).replace(" data =", " when = false\n data ="), False),
        (format_request("sys/policies/acl", "list", limit=1), False),
        (format_mount("sys/auth/c", "ldap") + format_request("auth/c/config", client_tls_key="a\nb\n"), False),
    ],
)
def test_diagnose_checks_the_parameters_of_built_in_paths_only(tmp_path, stanzas, is_found):
    (finding,) = diagnose_stanzas(write_config(tmp_path, stanzas))
    assert (finding.status, "unknown parameter odd" in finding.text) == ("warning" if is_found else "success", is_found)


@pytest.mark.parametrize(
    ("path", "harmless", "fatal"),
    [
        (
            "auth/a/role/r",
            "comment token_plcs",
            "token_policy token_polici Token-TTL secret_id_bound_cidr Policies ttl max_ttl",
        ),
        ("auth/token/create", "url display_nam metadata", "tll tlt num_use renewible explicit_maxx_ttl"),
        ("auth/jwt/role/r", "oidc_scope", "bound_claim bound_audience allowed_redirect_urls"),
        ("pki/roles/r", "organisation", "alowed_domain enforce_hostname"),
    ],
)
def test_unknown_parameter_is_fatal_only_if_it_resembles_a_restriction(tmp_path, path, harmless, fatal):
    expected = dict.fromkeys(harmless.split(), "warning") | dict.fromkeys(fatal.split(), "failure")
    stanzas = format_mount("sys/auth/a", "approle") + format_mount("sys/auth/jwt", "jwt")
    stanzas += format_mount("sys/mounts/pki", "pki") + format_request(path, **dict.fromkeys(expected, 1))
    findings = diagnose_stanzas(write_config(tmp_path, stanzas))
    assert {re.search(r"unknown parameter (\S+);", each.text)[1]: each.status for each in findings} == expected


@pytest.mark.integration
@pytest.mark.parametrize("policies_field", ["token_policies", "acl"])
async def test_other_unknown_parameter_is_logged_and_fatal_only_without_an_administrator(tmp_path, policies_field):
    stanzas = APPROLE.replace("token_policies", policies_field) + ROLE_ID + SECRET_ID
    stanzas += format_request("auth/a/role/app", comment="a")
    stream = io.StringIO()
    async with running_node(write_config(tmp_path, stanzas), stream=stream) as node:
        assert (node.self_init_failure is None) == (policies_field == "token_policies")
    assert "unknown parameter comment" in stream.getvalue()


def test_diagnose_only_warns_of_a_line_break_in_a_password_that_no_one_types(tmp_path):
    stanzas = DATABASE + format_request("db/config/a", plugin_name="postgresql-database-plugin", password="a\n")
    assert [finding.status for finding in diagnose_stanzas(write_config(tmp_path, stanzas))] == ["warning"]


def test_diagnose_skips_a_request_whose_path_depends_on_a_response(tmp_path):
    path = '{ eval_type = "string", eval_source = "template", template = "{{ .responses.a.b.data.path }}" }'
    stanzas = format_request("computed", odd=1).replace('path = "computed"', f"path = {path}")
    assert [finding.status for finding in diagnose_stanzas(write_config(tmp_path, stanzas))] == ["success"]


def test_diagnose_finds_an_unknown_parameter_beside_values_that_it_cannot_compute(tmp_path):
    path = write_config(tmp_path, MISSPELLED + COMPUTED_VALUES.replace("NUMBER_FILE", "absent"))
    missing, unknown = diagnose_stanzas(path, {})
    assert "FIRST_PASSWORD is not set" in missing.text
    assert "unknown parameter token_polices" in unknown.text


@pytest.mark.integration
@pytest.mark.parametrize("is_applied", [False, True])
async def test_commit_with_an_unknown_outcome_does_not_rerun_the_initialize_requests(tmp_path, monkeypatch, is_applied):
    import_records = Barrier.import_records
    attempts = []

    async def lose_first_result(barrier, operations):
        attempts.append(operations)
        if is_applied or len(attempts) > 1:
            await import_records(barrier, operations)
        if len(attempts) == 1:
            raise CommitUnknown("timed out")

    monkeypatch.setattr(Barrier, "import_records", lose_first_result)
    monkeypatch.setattr(polling, "POLL_INTERVAL_SECONDS", 0)
    async with running_node(write_config(tmp_path, TOKEN)) as node:
        assert (await call(node, "read", "auth/token/lookup-self"))["data"]["id"] == "admin"
        assert attempts == [attempts[0]] * (1 if is_applied else 2)
        with pytest.raises(BarrierInitialized):
            await import_records(node.core.store.barrier, attempts[0])


@pytest.mark.integration
async def test_node_that_starts_joining_a_cluster_during_self_init_commits_nothing(tmp_path, monkeypatch):
    stage_records = initializer.stage_records
    reasons = []

    async def stage_and_get_invited(*arguments):
        records = await stage_records(*arguments)
        monkeypatch.setattr(ShareUnsealer, "is_invited", True)
        return records

    async def wait_forever(_initializer, reason):
        reasons.append(reason)
        await asyncio.Event().wait()

    monkeypatch.setattr(initializer, "stage_records", stage_and_get_invited)
    monkeypatch.setattr(initializer.SelfInitializer, "_wait_to_retry", wait_forever)
    async with running_node(write_config(tmp_path, TOKEN), waits=False) as node:
        key_store = node.core.seal_manager.key_store
        await wait_until(lambda: reasons or key_store.is_initialized)
        assert not key_store.is_initialized
        assert reasons == ["this node has started to join a cluster"]


@pytest.mark.parametrize(("is_initialized", "state"), [(True, NodeState.MEMBER), (False, NodeState.EMPTY)])
async def test_initialized_peer_counts_as_a_cluster_member_regardless_of_its_self_init_state(is_initialized, state):
    async with ScriptedServer() as peer:
        peer.script("sys/seal-status", respond(200, {"initialized": is_initialized, "self_init": {"state": "empty"}}))
        assert await poll_nodes([JoinTarget(peer.address)]) == {peer.address: NodeReport(state)}


@pytest.mark.integration
async def test_node_without_stanzas_defers_once_all_nodes_are_empty_and_remembers_that(tmp_path, monkeypatch):
    poll_results = {"peer": NodeReport(NodeState.EMPTY)}
    polls = []

    async def poll(*_arguments):
        polls.append(None)
        return dict(poll_results)

    monkeypatch.setattr(follower, "poll_nodes", poll)
    monkeypatch.setattr(polling, "POLL_INTERVAL_SECONDS", 0.005)
    retry_join = f'retry_join {{ leader_api_addr = "http://127.0.0.1:{free_port()}" }}'
    path = write_config(tmp_path, "", "raft", storage_settings=retry_join)
    async with running_node(path, waits=False) as node:
        await wait_until(lambda: len(polls) > 1)
        assert "self_init" not in node.core.seal_manager.get_seal_status()
        poll_results["peer"] = NodeReport(NodeState.EMPTY, requests_deferral=True)
        await wait_until(lambda: "self_init" in node.core.seal_manager.get_seal_status())
    poll_results["peer"] = "timeout"
    async with running_node(path, waits=False) as node:
        assert node.core.seal_manager.get_seal_status()["self_init"]["has_stanzas"] is False
        with pytest.raises(BadRequest, match="has an initialize stanza"):
            await node.core.seal_manager.initialize(InitBody())


def format_token_source(source):
    return f'initialize "a" {{\n request "b" {{\n operation = "read"\n path = "x"\n token = {{ eval_type = "int", {source} }}\n }}\n}}\n'


@pytest.mark.parametrize(
    ("stanzas", "seal", "message"),
    [
        (ADMINISTRATOR, SEAL, "17:24: the environment variable FIRST_PASSWORD is not set"),
        (ADMINISTRATOR, "", "3:3: initialize needs an auto-unseal seal"),
        (format_token_source('eval_source = "file", path = "absent"'), SEAL, "5:10: cannot read absent: No such file"),
        (
            format_token_source('eval_source = "env", env_var = "WORD"'),
            SEAL,
            "5:10: the value cannot be converted to int$",
        ),
        (format_token_source('eval_source = "template", template = "{{ odd }}"'), SEAL, "5:10: template: .*odd"),
        (
            format_token_source('eval_source = "cel", expression = "1"'),
            SEAL,
            '5:10: eval_source "cel" is not available',
        ),
    ],
    ids=["variable", "shamir", "file", "type", "template", "cel"],
)
async def test_invalid_initialize_stanza_aborts_startup_before_anything_is_written(tmp_path, stanzas, seal, message):
    path, environ = write_config(tmp_path, stanzas, seal=seal), {"WORD": "secret"}
    with pytest.raises(ConfigInvalid, match=f"server.hcl:{message}") as failure:
        async with running_node(path, environ):
            pass
    assert not (tmp_path / "data").exists()
    finding = diagnose([path], environ, skipped=CHECKS)[-1]
    assert (finding.about, finding.status, finding.text) == ("initialize", "failure", str(failure.value))


async def test_error_for_an_unset_environment_variable_explains_how_to_rejoin_if_no_peer_is_reachable(tmp_path):
    retry_join = f'retry_join {{ leader_api_addr = "http://127.0.0.1:{free_port()}" }}'
    with pytest.raises(ConfigInvalid, match=r"FIRST_PASSWORD is not set\. .*start one of its nodes first"):
        async with running_node(write_config(tmp_path, ADMINISTRATOR, "raft", storage_settings=retry_join), {}):
            pass


@pytest.mark.integration
async def test_initialized_node_ignores_initialize_stanzas_and_their_environment_variables(tmp_path):
    async with running_node(write_config(tmp_path, TOKEN)):
        pass
    async with running_node(write_config(tmp_path, MISSPELLED), {}) as node:
        assert "userpass/" not in (await call(node, "read", "sys/auth"))["data"]


@pytest.mark.integration
async def test_node_waits_for_an_unreachable_peer_logs_the_reason_and_rejects_init(tmp_path):
    peer = f"http://127.0.0.1:{free_port()}"
    path = write_config(tmp_path, TOKEN, "raft", storage_settings=f'retry_join {{ leader_api_addr = "{peer}" }}')
    async with running_node(path, waits=False) as node:
        manager = node.core.seal_manager
        await wait_until(lambda: manager.get_seal_status()["warnings"])
        assert f"a cluster may already exist on {peer}" in manager.get_seal_status()["warnings"][0]
        with pytest.raises(BadRequest, match="has an initialize stanza"):
            await manager.initialize(InitBody())
        assert not manager.is_initialized


@pytest.mark.integration
async def test_dev_server_runs_the_requests_of_initialize_stanzas(tmp_path):
    (tmp_path / "dev.hcl").write_text(format_request("sys/mounts/x", type="kv", odd=1) + "workers = 0")
    flags = {"dev": True, "dev_root_token_id": "root", "dev_listen_address": "127.0.0.1:0"}
    async with running_node(str(tmp_path / "dev.hcl"), **flags) as node:
        assert "x/" in (await call(node, "read", "sys/mounts", "root"))["data"]


@pytest.mark.integration
@pytest.mark.parametrize("ceremony", ["generate-root/attempt", "rekey/init", "rekey-recovery-key/init"])
async def test_rekey_and_root_generation_reject_key_shares_until_recovery_keys_exist(tmp_path, ceremony):
    plan = {"secret_shares": 1, "secret_threshold": 1} if "rekey" in ceremony else {}
    async with running_node(write_config(tmp_path, TOKEN)) as node:
        node.core.seal_manager.access.configure(["rekey", "generate-root"])
        attempt = await call(node, "update", f"sys/{ceremony}", "", **plan)
        for key in ("00" * 32, "01" * 33):
            with pytest.raises(RequestFailed, match="status 400"):
                await call(node, "update", f"sys/{ceremony.split('/')[0]}/update", "", key=key, nonce=attempt["nonce"])


@pytest.mark.integration
@pytest.mark.parametrize("require_verification", [False, True])
async def test_first_recovery_keys_need_sudo_and_are_created_once(tmp_path, require_verification):
    plan = {"secret_shares": 1, "secret_threshold": 1, "require_verification": require_verification}
    async with running_node(write_config(tmp_path, TOKEN)) as node:
        node.core.seal_manager.access.configure(["rekey", "generate-root"])
        await call(node, "update", "sys/policy/plain", policy='path "sys/*" { capabilities = ["update"] }')
        await call(node, "update", "auth/token/create", id="plain", policies=["plain"])
        for token in ("", "plain"):
            with pytest.raises(RequestFailed, match="status 403"):
                await call(node, "update", "sys/rotate/recovery/init", token, **plan)
        assert "keys" not in await call(node, "update", "sys/rekey-recovery-key/init", "", **plan)
        assert ("core.recovery_keys_missing", 1) in read_gauges(node)
        assert await read_summaries(node.core, "no_recovery_keys")
        first = await call(node, "update", "sys/rotate/recovery/init", **plan)
        (key,) = first["data"]["keys"]
        if require_verification:
            assert node.core.seal_manager.rekey_recovery.lacks_recovery_keys
            await call(node, "update", "sys/rotate/recovery/verify", key=key, nonce=first["verification_nonce"])
        assert ("core.recovery_keys_missing", 0) in read_gauges(node)
        assert not await read_summaries(node.core, "no_recovery_keys")
        assert "keys" not in await call(node, "update", "sys/rotate/recovery/init", **plan)
        attempt = await call(node, "update", "sys/generate-root/attempt", "")
        assert (await call(node, "update", "sys/generate-root/update", "", key=key, nonce=attempt["nonce"]))["complete"]


@pytest.mark.integration
async def test_wait_for_other_nodes_is_a_warning_only_if_it_persists(tmp_path, monkeypatch):
    peer = f"http://127.0.0.1:{free_port()}"
    path = write_config(tmp_path, TOKEN, "raft", storage_settings=f'retry_join {{ leader_api_addr = "{peer}" }}')
    stream = io.StringIO()

    def list_lines():
        return [line for line in stream.getvalue().splitlines() if "waiting to initialize" in line]

    monkeypatch.setattr(initializer, "STARTUP_SECONDS_MAX", float("inf"))
    async with running_node(path, waits=False, stream=stream):
        await wait_until(list_lines)
        assert "warn" not in list_lines()[0].lower()
        monkeypatch.setattr(initializer, "STARTUP_SECONDS_MAX", 0)
        await wait_until(lambda: list_lines()[1:])
        assert "warn" in list_lines()[1].lower()
        assert peer in list_lines()[1]
