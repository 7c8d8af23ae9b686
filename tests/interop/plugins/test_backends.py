"""Secrets engines and auth methods that are built with the Go SDK behave the same on Vault and on Strongroom."""

import secrets

import pytest
from support.harness.clusters.plugin_server import running_plugin_server
from support.harness.inline_auth import build_inline_headers
from support.harness.polling import wait_for
from support.servers.go_plugins import build_for_openbao, build_plugin

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(1200)]

ONLY_A = 'length = 8\nrule "charset" { charset = "a" }'
MOUNT_CONFIG = {
    "default_lease_ttl": "20m",
    "max_lease_ttl": "2h",
    "passthrough_request_headers": ["x-passed"],
    "allowed_response_headers": ["X-Allowed"],
}


@pytest.fixture(scope="module", params=["strongroom", pytest.param("vault", marks=pytest.mark.sweep)])
def server(request, tmp_path_factory):
    with running_plugin_server(request.param, tmp_path_factory.mktemp(request.param)) as server:
        server.write("sys/policies/password/only-a", policy=ONLY_A)
        for mode in ("multiplexed", "single"):
            server.register("secret", f"engine-{mode}", build_plugin("secrets"), args=[mode])
            server.register("auth", f"method-{mode}", build_plugin("auth"), args=[mode])
            server.write(f"sys/mounts/{mode}", type=f"engine-{mode}", config=MOUNT_CONFIG, options={"colour": "red"})
            server.write(f"sys/auth/{mode}", type=f"method-{mode}", config={"max_lease_ttl": "2h"})
        yield server


@pytest.fixture(params=["multiplexed", "single"])
def mount(request):
    return request.param


def create_token(server, path, *capabilities):
    name = secrets.token_hex(4)
    rule = f'path "{path}" {{ capabilities = {list(capabilities)} }}'.replace("'", '"')
    server.write(f"sys/policies/acl/{name}", policy=rule)
    return server.write("auth/token/create", policies=[name], display_name="tester").body["auth"]["client_token"]


def log_in(server, mount, name, password="correct"):
    return server.request("POST", f"auth/{mount}/login", "", name=name, password=password)


def test_plugin_writes_lists_and_deletes_storage_entries(server, mount):
    for name in ("a", "b/c"):
        server.write(f"{mount}/items/tree/{name}", value=f"é {name}")
    assert server.read(f"{mount}/items/tree/a") == {"value": "é a"}
    assert server.read(f"{mount}/items/tree", "LIST") == {"keys": ["a", "b/"]}
    assert server.read(f"{mount}/items/tree/b?list=true") == {"keys": ["c"]}
    patch = {"Content-Type": "application/merge-patch+json"}
    assert server.request("PATCH", f"{mount}/items/tree/a", None, patch, value="x").data == {"operation": "patch"}
    assert server.request("DELETE", f"{mount}/items/tree/b/c").status == 204
    for method, path in [("GET", "b/c"), ("LIST", "b")]:
        response = server.request(method, f"{mount}/items/tree/{path}")
        assert (response.status, response.body) == (404, {"errors": []})


def test_existence_check_selects_the_capability(server, mount):
    creator, updater = (create_token(server, f"{mount}/items/once", name) for name in ("create", "update"))
    responses = [server.request("PUT", f"{mount}/items/once", token, value="v") for token in (updater, creator) * 2]
    assert [response.status for response in responses] == [403, 200, 200, 403]
    assert [response.data["operation"] for response in responses[1:3]] == ["create", "update"]


@pytest.mark.guarantee(label="G61")
def test_request_reaches_the_plugin_without_the_token(server, mount):
    token, headers = create_token(server, f"{mount}/echo/*", "read", "update"), {"X-Passed": "1", "X-Other": "2"}
    response = server.request("POST", f"{mount}/echo/a/b", token, headers, value="v", extra=[1, 2.5, None])
    assert response.data == {
        "operation": "update",
        "path": "echo/a/b",
        "input": {"value": "v", "extra": [1, 2.5, None]},
        "headers": ["1"],
        "other_headers": None,
        "mount_point": f"{mount}/",
        "mount_type": f"engine-{mount}",
        "display_name": "token-tester",
        "address": "127.0.0.1",
        "has_raw_token": False,
    }
    assert response.body["warnings"] == ["Endpoint ignored these unrecognized parameters: [extra]"]
    assert server.read(f"{mount}/echo/a?value=1")["input"] == {"value": "1"}


def test_unauthenticated_paths_need_no_token_and_root_paths_need_sudo(server, mount):
    reader, admin = (create_token(server, f"{mount}/echo/*", "read", *more) for more in ([], ["sudo"]))
    paths = ["public", "x/opened", "public/x", "admin", "admin/x", "admins"]
    statuses = [
        [server.request("GET", f"{mount}/echo/{path}", token).status for path in paths] for token in ("", reader, admin)
    ]
    assert statuses == [[200, 200, 403, 403, 403, 403], [200, 200, 200, 403, 403, 200], [200] * 6]


@pytest.mark.parametrize(
    ("path", "status", "error"),
    [
        ("result/error-response", 400, "wrong input"),
        ("result/error", 500, "1 error occurred:\n\t* it broke\n\n"),
        ("result/coded", 418, "1 error occurred:\n\t* a teapot\n\n"),
        ("result/denied", 403, "1 error occurred:\n\t* permission denied\n\n"),
        ("result/denied-with-reason", 403, "not yours"),
        ("result/invalid", 400, "1 error occurred:\n\t* invalid request\n\n"),
        ("result/bad-request", 400, "1 error occurred:\n\t* bad\n\n"),
        ("nowhere", 404, "1 error occurred:\n\t* unsupported path\n\n"),
        ("background", 405, "1 error occurred:\n\t* unsupported operation\n\n"),
    ],
)
def test_error_has_vaults_status_and_text(server, path, status, error):
    response = server.request("GET", f"multiplexed/{path}")
    assert (response.status, response.body) == (status, {"errors": [error]})


def test_plugin_response_keeps_its_raw_body_warnings_headers_and_wrapping(server, mount):
    def read(name, headers=None):
        return server.request("GET", f"{mount}/result/{name}", None, headers)

    response = read("raw-bytes")
    assert (response.status, response.headers["Content-Type"], response.raw) == (201, "text/plain", b"\x00raw\n")
    assert read("raw-text").raw == b"plain text"
    assert (read("status").status, read("status").data) == (202, {"a": 1})
    assert (read("warning").data, read("warning").body["warnings"]) == (None, ["take care"])
    assert [read("headers").headers.get(name) for name in ("X-Allowed", "X-Other")] == ["yes", None]
    challenge = read("challenge")
    assert [challenge.status, *map(challenge.headers.get, ("X-Allowed", "X-Other"))] == [401, "yes", None]
    assert read("print").data == {"printed": True}
    if server.product == "vault":  # it loses the namespace of this callback
        assert "no namespace" in read("wrapped").errors
    else:
        token = read("wrapped").data["token"]
        assert server.request("POST", "sys/wrapping/unwrap", token).data == {"inside": "secret"}
    token = read("print", {"X-Vault-Wrap-TTL": "60"}).body["wrap_info"]["token"]
    assert server.request("POST", "sys/wrapping/unwrap", token).data == {"printed": True}


def test_lease_is_renewed_and_revoked_by_the_plugin(server, mount):
    lease = server.request("GET", f"{mount}/creds/ann").body
    assert (lease["data"], lease["lease_duration"], lease["renewable"]) == ({"password": "of ann"}, 600, True)
    assert lease["lease_id"].startswith(f"{mount}/creds/ann/")
    assert server.write("sys/leases/renew", lease_id=lease["lease_id"], increment=900).body["lease_duration"] == 900
    assert server.read(f"{mount}/items/accounts/ann")["value"] == "creds/ann map[password:of ann] 10m0s 15m0s true\n"
    assert server.write("sys/leases/renew", lease_id=lease["lease_id"], increment=9000).body["lease_duration"] <= 3600
    server.write("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
    assert server.request("GET", f"{mount}/items/accounts/ann").status == 404


def test_system_view_describes_the_mount_and_the_caller(server, mount):
    server.write(f"sys/policies/acl/system-{mount}", policy=f'path "{mount}/system" {{ capabilities = ["read"] }}')
    server.write(f"auth/{mount}/users/viewer", token_policies=[f"system-{mount}"])
    auth = log_in(server, mount, "viewer").body["auth"]
    server.write("identity/group", name=mount, member_entity_ids=[auth["entity_id"]], metadata={"floor": "3"})
    assert server.request("GET", f"{mount}/system", auth["client_token"]).data == {
        "default_ttl": 1200,
        "max_ttl": 7200,
        "tainted": False,
        "local": False,
        "password": "aaaaaaaa",
        "has_version": True,
        "option": "red",
        "initialized": True,
        "alias": ["viewer", f"method-{mount}", {"team": "blue"}],
        f"group {mount}": {"floor": "3"},
    }


def test_help_and_openapi_come_from_the_plugin(server, mount):
    assert "A test engine." in server.request("GET", f"{mount}/?help=1").body["help"]
    path_help = server.request("GET", f"{mount}/creds/a?help=1").body
    assert "The value." in path_help["help"]
    assert "/creds/{name}" in path_help["openapi"]["paths"]
    document = server.request("GET", "sys/internal/specs/openapi").body
    item = document["paths"][f"/{mount}/items/{{name}}"]
    assert item["x-vault-createSupported"]
    if server.product != "vault":  # it drops the references of an external plugin
        reference = item["post"]["requestBody"]["content"]["application/json"]["schema"]["$ref"]
        assert "value" in document["components"]["schemas"][reference.rpartition("/")[2]]["properties"]
    assert document["paths"][f"/auth/{mount}/login"]["x-vault-unauthenticated"]


def test_login_issues_a_token_that_the_plugin_renews(server, mount):
    group_id = server.write("identity/group", name=f"staff-{mount}", type="external", policies=["staff"]).data["id"]
    accessor = server.read("sys/auth")[f"{mount}/"]["accessor"]
    server.write("identity/group-alias", name="staff", mount_accessor=accessor, canonical_id=group_id)
    server.write(f"auth/{mount}/users/ann", token_policies=["one"], token_ttl="10m", groups=["staff"])
    auth = log_in(server, mount, "ann").body["auth"]
    assert (auth["policies"], auth["metadata"]) == (["default", "one", "staff"], {"user": "ann"})
    assert (auth["lease_duration"], auth["renewable"]) == (600, True)

    def look_up():
        return server.request("GET", "auth/token/lookup-self", auth["client_token"]).data

    assert look_up()["display_name"] == f"{mount}-ann"
    server.write(f"auth/{mount}/users/ann", token_policies=["one"], token_ttl="20m")
    assert server.request("POST", "auth/token/renew-self", auth["client_token"]).body["auth"]["lease_duration"] == 1200
    assert not look_up().get("identity_policies")
    server.write(f"auth/{mount}/users/ann", token_policies=["two"])
    response = server.request("POST", "auth/token/renew-self", auth["client_token"])
    assert response.status == 500
    assert "policies have changed" in response.errors


def test_inline_login_reads_a_secret_but_is_denied_a_leased_one(server, mount):
    if server.product == "vault":
        pytest.skip("not applicable: Vault has no inline authentication")
    server.write("sys/policies/acl/inline", policy='path "*" { capabilities = ["read"] }')
    server.write(f"auth/{mount}/users/job", token_policies=["inline"])
    headers = build_inline_headers(f"auth/{mount}/login", name="job", password="correct")
    assert server.request("GET", f"{mount}/echo/a", "", headers).data["display_name"] == f"{mount}-job"
    assert "cannot generate leases" in server.request("GET", f"{mount}/creds/job", "", headers).errors
    assert server.request("GET", f"{mount}/items/accounts/job").status == 404


@pytest.mark.guarantee(label="G61")
def test_plugin_login_is_capped_by_the_mount_ttl_and_cannot_create_root_tokens(server, mount):
    def log_in_with(**fields):
        server.write(f"auth/{mount}/users/bob", **fields)
        return log_in(server, mount, "bob")

    assert log_in_with(token_ttl="100h").body["auth"]["lease_duration"] == 7200
    assert log_in_with(fixed=True).body["auth"]["renewable"] is False
    assert log_in_with(token_type="batch").body["auth"]["token_type"] == "batch"
    assert log_in_with(token_no_default_policy=True, token_policies=["one"]).body["auth"]["policies"] == ["one"]
    token = log_in_with(token_bound_cidrs=["192.0.2.0/24"]).body["auth"]["client_token"]
    assert server.request("GET", "auth/token/lookup-self", token).status == 403
    failures = [
        log_in_with(token_policies=["root"]),
        log_in(server, mount, "bob", "wrong"),
        log_in(server, mount, "eve"),
    ]
    assert [(response.status, response.errors) for response in failures] == [
        (400, "auth methods cannot create root tokens"),
        (403, "permission denied"),
        (400, "unknown user"),
    ]


def test_mounts_share_a_process_only_with_multiplexing_and_never_their_storage(server, mount):
    server.write(f"sys/mounts/second-{mount}", type=f"engine-{mount}")
    server.write(f"second-{mount}/items/own", value="v")
    assert server.request("GET", f"{mount}/items/own").status == 404
    is_shared = server.read(f"{mount}/process") == server.read(f"second-{mount}/process")
    assert is_shared == (mount == "multiplexed")
    lease_id = server.request("GET", f"second-{mount}/creds/a").body["lease_id"]
    assert server.request("DELETE", f"sys/mounts/second-{mount}").status == 204
    assert server.request("POST", "sys/leases/lookup", lease_id=lease_id).status == 400
    assert server.read(f"{mount}/process")


def test_periodic_function_of_a_plugin_is_called(server, mount):
    wait_for(lambda: server.request("GET", f"{mount}/items/periodic").status == 200)


def test_plugin_built_with_the_sdk_of_openbao_runs(server):
    if server.product == "vault":
        pytest.skip("not applicable: Vault lacks the storage calls of OpenBao")
    server.register("secret", "openbao", build_for_openbao("secrets"))
    server.write("sys/mounts/openbao", type="openbao")
    lease_id = server.request("GET", "openbao/creds/ann").body["lease_id"]
    assert server.read("openbao/items/accounts", "LIST") == {"keys": ["ann"]}
    assert server.read("openbao/system")["initialized"]
    server.write("sys/leases/revoke", lease_id=lease_id, sync=True)
    assert server.request("GET", "openbao/items/accounts/ann").status == 404
