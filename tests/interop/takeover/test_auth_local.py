"""Passwords and secret IDs survive a takeover, with their limits."""

import pytest
from support.takeover.estates import estate
from support.takeover.logins import assert_converted, build_token_fields, log_in, renew, try_login, write_all
from support.takeover.servers import retry

pytestmark = pytest.mark.interop


@estate
def users(source):
    source.post("sys/auth/passwords", type="userpass")
    legacy = {"policies": "a", "ttl": 60, "max_ttl": 120, "bound_cidrs": "10.0.0.0/8"}
    bodies = {
        "users/ann": {"password": "secret", **build_token_fields(source)},
        "users/remote": {"password": "secret", **legacy},
    }
    return write_all(source, "auth/passwords", bodies), log_in(source, "auth/passwords/login/ann", password="secret")


def test_password_works_and_bound_cidrs_apply_after_the_takeover(server, users):
    reads, before = users
    assert_converted(server, reads)
    after = log_in(server, "auth/passwords/login/ann", password="secret")
    for name in ("policies", "metadata", "lease_duration", "num_uses", "entity_id"):
        assert after[name] == before[name]
    assert renew(server, before) == 200
    assert try_login(server, "auth/passwords/login/ann", password="wrong") == 400
    assert try_login(server, "auth/passwords/login/remote", password="secret") == 403


@estate
def moved_method(source):
    source.post("sys/auth/unmoved", type="userpass")
    source.post("auth/unmoved/users/ann", password="secret")
    source.post("sys/remount", **{"from": "auth/unmoved", "to": "auth/moved"})
    retry(lambda: source.get("auth/moved/users/ann"))


def test_userpass_login_on_a_remounted_auth_method_works_after_the_takeover(server, moved_method):
    assert try_login(server, "auth/moved/login/ann", password="secret") == 200


@estate
def approles(source):
    source.post("sys/auth/apps", type="approle")
    limits = {"secret_id_bound_cidrs": ["127.0.0.0/8"], "secret_id_num_uses": 5, "secret_id_ttl": 7200}
    bodies = {
        "role/web": {"role_id": "web", **limits, **build_token_fields(source)},
        "role/local": {"role_id": "local", "local_secret_ids": True, "policies": "a", "period": 600},
        "role/open": {"role_id": "open", "bind_secret_id": False, "secret_id_bound_cidrs": ["127.0.0.1/32"]},
    }
    reads = write_all(source, "auth/apps", bodies)
    restricted = {"metadata": '{"a":"b"}', "cidr_list": "127.0.0.1/32", "token_bound_cidrs": "127.0.0.1/32"}
    secret_ids = {
        "twice": ("web", {"num_uses": 2, "ttl": 3600, **restricted}),
        "remote": ("web", {"cidr_list": "127.0.0.2/32"}),
        "destroyed": ("web", {}),
        "local": ("local", {}),
    }
    for name, (role, body) in secret_ids.items():
        source.post(f"auth/apps/role/{role}/custom-secret-id", secret_id=name, **body)
    source.post("auth/apps/role/web/secret-id/destroy", secret_id="destroyed")
    auth = log_in(source, "auth/apps/login", role_id="web", secret_id="twice")
    return reads, source.post("auth/apps/role/web/secret-id/lookup", secret_id="twice")["data"], auth


def test_secret_id_keeps_its_accessor_expiry_and_remaining_uses(server, approles):
    reads, before, auth = approles
    assert_converted(server, reads)
    path = "auth/apps/role/web/secret-id-accessor/lookup"
    after = server.post(path, secret_id_accessor=before["secret_id_accessor"])["data"]
    for name, value in before.items():
        assert after[name][:19] == value[:19] if name.endswith("_time") else after[name] == value
    again = log_in(server, "auth/apps/login", role_id="web", secret_id="twice")
    assert (again["metadata"], again["entity_id"]) == (auth["metadata"], auth["entity_id"])
    assert renew(server, auth) == 200
    assert try_login(server, "auth/apps/login", role_id="web", secret_id="twice") == 400


@pytest.mark.parametrize(
    ("role_id", "secret_id", "status"),
    [
        ("local", "local", 200),
        ("open", "", 200),
        ("web", "local", 400),
        ("web", "remote", 400),
        ("web", "destroyed", 400),
    ],
)
def test_secret_id_keeps_its_restrictions_after_the_takeover(server, approles, role_id, secret_id, status):
    assert try_login(server, "auth/apps/login", role_id=role_id, secret_id=secret_id) == status


def test_approle_issues_new_secret_ids_and_rejects_duplicates_after_the_takeover(server, approles):
    secret_id = server.post("auth/apps/role/local/secret-id")["data"]["secret_id"]
    assert try_login(server, "auth/apps/login", role_id="local", secret_id=secret_id) == 200
    assert server.status("POST", "auth/apps/role/local/custom-secret-id", secret_id="local") in {400, 500}


@estate
def deletable_records(source):
    for method in ("approle", "userpass"):
        source.post(f"sys/auth/deletable-{method}", type=method)
    source.post("auth/deletable-approle/role/App", role_id="a", bind_secret_id=False, token_bound_cidrs="127.0.0.1")
    source.post("auth/deletable-userpass/users/Ann", password="secret")
    source.post("auth/token/roles/deletable", orphan=True, allowed_policies="a")
    return {
        "auth/deletable-approle/role/App": log_in(source, "auth/deletable-approle/login", role_id="a"),
        "auth/deletable-userpass/users/Ann": log_in(source, "auth/deletable-userpass/login/ANN", password="secret"),
        "auth/token/roles/deletable": source.post("auth/token/create/deletable")["auth"],
    }


def test_deleting_a_user_or_role_ends_a_token_from_before_the_takeover(server, deletable_records):
    for path, auth in deletable_records.items():
        client = server.with_token(auth["client_token"])
        assert client.status("GET", "auth/token/lookup-self") == 200
        assert server.status("DELETE", path) == 200
        assert client.status("GET", "auth/token/lookup-self") == (200 if server.is_reference else 403)
