"""token and lease commands."""

import pytest
from support.fakes.vault import FakeVault


def test_token_create_sends_its_flags(strongroom, vault: FakeVault) -> None:
    vault.add_response("POST", "auth/token/create", {"auth": {"client_token": "hvs.c"}})
    flags = ["-policy=a", "-policy=b", "-ttl=1h", "-metadata=k=v", "-orphan", "-use-limit=5", "-display-name=ci"]
    assert strongroom("token", "create", *flags, "-renewable=false", "-field=token").out == "hvs.c"
    assert vault.requests[0].json == {
        "policies": ["a", "b"],
        "meta": {"k": "v"},
        "ttl": "1h0m0s",
        "explicit_max_ttl": "0s",
        "period": "0s",
        "no_parent": True,
        "display_name": "ci",
        "num_uses": 5,
        "renewable": False,
        "type": "service",
        "entity_alias": "",
    }
    strongroom("token", "create", "-role=ci")
    assert vault.paths()[-1] == "POST auth/token/create/ci"


def test_token_create_rejects_an_empty_role(strongroom, vault: FakeVault) -> None:
    vault.add_response("POST", "auth/token/create", {"auth": {"client_token": "hvs.c"}})
    assert "-role is empty" in strongroom("token", "create", "-role=").err
    assert not vault.requests


@pytest.mark.parametrize(
    ("words", "expected_request", "body"),
    [
        (["lookup"], "GET auth/token/lookup-self", None),
        (["lookup", "t"], "POST auth/token/lookup", {"token": "t"}),
        (["lookup", "-accessor", "a"], "POST auth/token/lookup-accessor", {"accessor": "a"}),
        (["renew"], "PUT auth/token/renew-self", {"increment": 0}),
        (["renew", "-increment=1h", "t"], "PUT auth/token/renew", {"increment": 3600, "token": "t"}),
        (["renew", "a", "-accessor"], "POST auth/token/renew-accessor", {"accessor": "a", "increment": 0}),
        (["revoke", "t"], "PUT auth/token/revoke", {"token": "t"}),
        (["revoke", "-self"], "PUT auth/token/revoke-self", None),
        (["revoke", "-accessor", "a"], "POST auth/token/revoke-accessor", {"accessor": "a"}),
        (["revoke", "-mode=orphan", "t"], "PUT auth/token/revoke-orphan", {"token": "t"}),
        (["revoke", "-mode=path", "p"], "PUT sys/leases/revoke-prefix/p", None),
    ],
)
def test_token_lookup_renew_and_revoke_select_the_api_path(
    strongroom, vault: FakeVault, words: list[str], expected_request: str, body: object
) -> None:
    method, path = expected_request.split()
    vault.add_response(method, path, {"data": {}})
    assert strongroom("token", *words).code == 0
    assert vault.paths() == [expected_request]
    assert vault.requests[0].json == body


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ([], "Not enough arguments (expected 1 or -self, got 0)"),
        (["-self", "t"], "Too many arguments with -self (expected 0, got 1)"),
        (["a", "b"], "Too many arguments (expected 1 or -self, got 2)"),
        (["-mode=foo", "t"], "Invalid mode: foo"),
        (["-self", "-accessor"], "Cannot use -self with -accessor"),
        (["-accessor", "-mode=path", "t"], "Cannot use -accessor with -mode=path"),
    ],
)
def test_token_revoke_rejects_invalid_flag_combinations(
    strongroom, vault: FakeVault, words: list[str], message: str
) -> None:
    outcome = strongroom("token", "revoke", *words)
    usage = "Usage: vault token revoke [options] [TOKEN | ACCESSOR]\n" if "arguments" in message else ""
    assert (outcome.code, outcome.err) == (1, f"{message}\n{usage}")
    assert vault.requests == []


def test_token_lookup_prints_a_table(strongroom, vault: FakeVault) -> None:
    vault.add_response(
        "GET", "auth/token/lookup-self", {"data": {"creation_ttl": 3600, "meta": None, "policies": ["root"], "ttl": 0}}
    )
    assert strongroom("token", "lookup").out == (
        "Key             Value\n---             -----\ncreation_ttl    1h\nmeta            <nil>\n"
        "policies        [root]\nttl             0s\n"
    )


def test_token_capabilities_prints_sorted_capabilities(strongroom, vault: FakeVault) -> None:
    vault.add_response("POST", "sys/capabilities-self", {"data": {"capabilities": ["update", "read"]}})
    vault.add_response("POST", "sys/capabilities", {"capabilities": ["deny"]})
    assert strongroom("token", "capabilities", "x").out == "read, update\n"
    assert strongroom("token", "capabilities", "-format=json", "x").out == '[\n  "read",\n  "update"\n]\n'
    assert strongroom("token", "capabilities", "t", "x").out == "deny\n"
    assert vault.requests[-1].json == {"token": "t", "path": "x"}


@pytest.mark.parametrize(
    ("words", "expected_request", "body", "message"),
    [
        (["l"], "PUT sys/leases/revoke/l", {"sync": False}, "All revocation operations queued successfully!"),
        (["-sync", "l"], "PUT sys/leases/revoke/l", {"sync": True}, "Success! Revoked lease: l"),
        (
            ["-prefix", "p"],
            "PUT sys/leases/revoke-prefix/p",
            {"sync": False},
            "All revocation operations queued successfully!",
        ),
        (
            ["-prefix", "-sync", "p"],
            "PUT sys/leases/revoke-prefix/p",
            {"sync": True},
            "Success! Revoked any leases with prefix: p",
        ),
        (
            ["-prefix", "-f", "p"],
            "PUT sys/leases/revoke-force/p",
            None,
            "Success! Force revoked any leases with prefix: p",
        ),
    ],
)
def test_lease_revoke_flags_select_the_api_path(
    strongroom, vault: FakeVault, words: list[str], expected_request: str, body: object, message: str
) -> None:
    vault.add_response(*expected_request.split(), status=204)
    outcome = strongroom("lease", "revoke", *words)
    assert (outcome.code, outcome.out) == (0, message + "\n")
    assert vault.requests[0].json == body


def test_lease_lookup_and_renew_print_the_ttl(strongroom, vault: FakeVault) -> None:
    vault.add_response("PUT", "sys/leases/lookup", {"data": {"id": "l", "ttl": 60}})
    vault.add_response(
        "PUT", "sys/leases/renew", {"lease_id": "l", "lease_duration": 60, "renewable": True, "data": None}
    )
    assert strongroom("lease", "lookup", "l").out.endswith("ttl    1m\n")
    assert "lease_duration     1m" in strongroom("lease", "renew", "-increment=1m", "l").out
    assert vault.requests[-1].json == {"increment": 60, "lease_id": "l"}
    strongroom("renew", "l", "30")
    assert vault.requests[-1].json == {"increment": 30, "lease_id": "l"}
    assert strongroom("lease", "lookup").err == "Missing ID!\n"
    assert strongroom("lease", "revoke", "-force", "l").err == "Specifying -force requires also specifying -prefix\n"
