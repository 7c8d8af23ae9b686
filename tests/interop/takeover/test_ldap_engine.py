"""The roles, library sets and leases of an LDAP mount survive a takeover, with a real OpenLDAP server."""

import asyncio
from types import SimpleNamespace

import pytest
from support.servers.managed_directory import MANAGER_PASSWORD, create_managed_tree
from support.servers.slapd import running_slapd
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = [pytest.mark.interop, pytest.mark.slow]


def accepts(tree, name, password):
    return asyncio.run(tree.accepts(name, password))


@estate(products=("vault",))  # the packaged OpenBao has no LDAP engine
def directory(source):
    slapd = source.enter(running_slapd())
    tree = asyncio.run(create_managed_tree(slapd))
    source.post("sys/mounts/dir", type="openldap")
    settings = {"request_timeout": 20, "connection_timeout": 9, "dereference_aliases": "always", "length": 40}
    source.post("dir/config", **tree.config | {"url": slapd.url}, starttls=True, schema="openldap", **settings)
    source.post("dir/rotate-root")
    ttls = {"default_ttl": "1h", "max_ttl": "9h"}
    rollback = tree.role["deletion_ldif"]
    source.post("dir/role/app", **tree.role, rollback_ldif=rollback, username_template="old-{{random 8}}", **ttls)
    source.post("dir/static-role/app", username="app", dn=tree.dn("app"), rotation_period="24h")
    source.post("dir/rotate-role/app")
    source.post("dir/library/desks", service_account_names="desk1,desk2", ttl="1h", max_ttl="9h")
    source.post("sys/policies/acl/borrower", policy='path "dir/library/desks/*" { capabilities = ["update"] }')
    tokens = [source.post("auth/token/create", policies=["borrower"])["auth"]["client_token"] for _ in range(2)]
    stale = source.post("dir/library/desks/check-out")
    source.post("dir/library/desks/check-in")
    loans = [source.with_token(token).post("dir/library/desks/check-out") for token in tokens]
    paths = ("dir/config", "dir/role/app", "dir/static-role/app", "dir/static-cred/app", "dir/library/desks")
    reads = {path: source.get(path) for path in paths}
    lease = source.call("GET", "dir/creds/app")
    return SimpleNamespace(tree=tree, reads=reads, lease=lease, tokens=tokens, loans=loans, stale=stale)


def test_static_role_keeps_its_password_and_schedule(server, directory):
    assert_same_reads(server, directory.reads, ignored={"ttl"})
    assert server.list_omitted("dir/") == {}
    credentials = server.get("dir/static-cred/app")
    assert 0 <= directory.reads["dir/static-cred/app"]["ttl"] - credentials["ttl"] < 3600
    assert accepts(directory.tree, "app", credentials["password"])


def test_accounts_are_created_with_the_bind_password_that_vault_rotated(server, directory):
    assert not accepts(directory.tree, "vault", MANAGER_PASSWORD)
    credentials = server.get("dir/creds/app")
    assert len(credentials["password"]) == 40
    assert accepts(directory.tree, credentials["username"], credentials["password"])


def test_lease_renews_and_its_revocation_deletes_the_account(server, directory):
    lease = directory.lease
    assert server.post("sys/leases/renew", lease_id=lease["lease_id"], increment="2h")["lease_duration"] == 7200
    assert accepts(directory.tree, lease["data"]["username"], lease["data"]["password"])
    server.post("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
    assert lease["data"]["username"] not in asyncio.run(directory.tree.read_entries())


def test_library_account_is_checked_in_only_by_its_borrower_or_by_revoking_its_current_lease(server, directory):
    def list_valid():
        loans = (loan["data"] for loan in directory.loans)
        return [accepts(directory.tree, loan["service_account_name"], loan["password"]) for loan in loans]

    assert server.status("POST", "dir/library/desks/check-out") == 400
    if not server.is_reference:  # Vault ends the current check-out
        server.post("sys/leases/revoke", lease_id=directory.stale["lease_id"], sync=True)
    first, second = (server.with_token(token) for token in directory.tokens)
    assert second.status("POST", "dir/library/desks/check-in", service_account_names="desk1") == 400
    assert list_valid() == [True, True]
    assert first.post("dir/library/desks/check-in")["data"]["check_ins"] == ["desk1"]
    server.post("sys/leases/renew", lease_id=directory.loans[1]["lease_id"])
    assert list_valid() == [False, True]
    server.post("sys/leases/revoke", lease_id=directory.loans[1]["lease_id"], sync=True)
    assert list_valid() == [False, False]
