"""Tokens, their roles and cubbyholes, and wrapped responses survive a takeover."""

import re

import pytest
from support.takeover.estates import estate
from support.takeover.servers import retry

pytestmark = pytest.mark.interop

POLICY = 'path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }'
REDIRECT_URI = "https://app.example/callback"
ROLE = {
    "allowed_policies": "tokens-all",
    "disallowed_policies": "other",
    "allowed_policies_glob": "tokens-*",
    "disallowed_policies_glob": "z*",
    "allowed_entity_aliases": "tokens-alias",
    "period": "1h",
    "token_explicit_max_ttl": "3h",
    "bound_cidrs": "127.0.0.1",
    "path_suffix": "suffix",
    "token_num_uses": 5,
    "token_no_default_policy": True,
    "token_type": "service",
}


def create_token(api, path="create", **fields):
    return api.post(f"auth/token/{path}", **{"policies": ["tokens-all"], **fields})["auth"]["client_token"]


def describe(api, token):
    """Return a lookup with whole seconds, and without the fields that count down or that only Vault's lease has."""
    data = api.post("auth/token/lookup", token=token)["data"]
    data = {name: value for name, value in data.items() if name not in {"ttl", "issue_time", "last_renewal"}}
    return data | {"expire_time": re.sub(r"\.\d+Z", "Z", data["expire_time"] or "")}


def is_valid(api, token):
    return api.with_token(token).status("GET", "auth/token/lookup-self") == 200


def create_every_kind(source):
    held = {
        "plain": create_token(source, ttl="1h", meta={"a": "b"}, display_name="app"),
        "renewed": create_token(source, ttl="1h"),
        "limited": create_token(source, ttl="1h", explicit_max_ttl="2h"),
        "periodic": create_token(source, period="1h"),
        "fixed": create_token(source, renewable=False, no_default_policy=True),
        "two_uses": create_token(source, num_uses=3),
        "orphan": create_token(source, "create-orphan"),
        "role": create_token(source, "create/tokens-role"),
        "remote": create_token(source, "create/tokens-remote"),
        "batch": create_token(source, type="batch", ttl="1h", meta={"a": "b"}),
        "remote_batch": create_token(source, "create/tokens-remote", type="batch"),
        "login": source.post("auth/tokens-users/login/ann", password="x")["auth"]["client_token"],
    }
    if not source.namespace:
        held["root"] = create_token(source, policies=["root"])
    source.post("auth/token/renew", token=held["renewed"], increment="2h")
    source.with_token(held["two_uses"]).get("auth/token/lookup-self")
    return held


@estate
def tokens(source):
    source.post("sys/policies/acl/tokens-all", policy=POLICY)
    source.post("auth/token/roles/tokens-role", **ROLE)
    source.post("auth/token/roles/tokens-remote", token_bound_cidrs="192.0.2.0/24", orphan=True)
    source.post("sys/auth/tokens-users", type="userpass")
    source.post("auth/tokens-users/users/ann", password="x", token_ttl="1h", token_max_ttl="2h")
    held = create_every_kind(source)
    if not source.namespace:
        held |= {"chosen": create_token(source, id="tokens-chosen"), "first_root": source.token}
    lookups = {kind: describe(source, token) for kind, token in held.items()}
    role = source.get("auth/token/roles/tokens-role")
    return {"held": held, "lookups": lookups, "role": role, "spare": create_every_kind(source)}


@estate
def cubbyholes(source):
    source.post("sys/policies/acl/tokens-all", policy=POLICY)
    root = source.with_token(source.token, "")
    root.post("sys/policies/acl/tokens-all", policy=POLICY)
    held = [create_token(source), create_token(root), create_token(root, id="tokens-chosen-cubbyhole")]
    for number, token in enumerate(held):
        source.with_token(token).post("cubbyhole/a/b", number=number)
    return held


@estate
def token_trees(source):
    source.post("sys/policies/acl/tokens-all", policy=POLICY)
    root = source.with_token(source.token, "")
    root.post("sys/policies/acl/tokens-all", policy=POLICY)
    source.post("sys/mounts/tokens-ssh", type="ssh")
    source.post("tokens-ssh/roles/otp", key_type="otp", default_user="ann", cidr_list="192.0.2.0/24")
    parent = create_token(root)
    child = create_token(source.with_token(parent))
    batch = create_token(source.with_token(child), type="batch", ttl="1h")
    descendants = [
        child,
        batch,
        create_token(source.with_token(child)),
        create_token(source.with_token(parent), type="batch"),
    ]
    owners = (parent, child, batch)
    leases = [source.with_token(token).post("tokens-ssh/creds/otp", ip="192.0.2.1")["lease_id"] for token in owners]
    dead = [create_token(source), create_token(source, num_uses=1), create_token(source, ttl="1s")]
    dead.append(create_token(source.with_token(dead[0]), type="batch"))
    source.post("auth/token/revoke", token=dead[0])
    assert is_valid(source, dead[1])
    return {"parent": parent, "descendants": descendants, "leases": leases, "dead": dead}


@estate
def wrapped_responses(source):
    source.post("sys/policies/acl/tokens-all", policy=POLICY)

    def wrap(wrap_format=""):
        headers = {"X-Vault-Wrap-TTL": "1h", "X-Vault-Wrap-Format": wrap_format}
        return source.call("POST", "auth/token/create", {"policies": ["tokens-all"]}, headers)["wrap_info"]["token"]

    return {"header": wrap(), "body": wrap(), "both": wrap(), "rewrap": wrap(), "jwt": wrap("jwt")}


@estate
def access_token(source):
    source.post("sys/policies/acl/tokens-all", policy=POLICY)
    source.post("sys/auth/tokens-oidc", type="userpass")
    source.post("auth/tokens-oidc/users/ann", password="x", token_policies="tokens-all")
    auth = source.post("auth/tokens-oidc/login/ann", password="x")["auth"]
    source.post("identity/oidc/key/tokens", algorithm="ES256", allowed_client_ids="*")
    source.post("identity/oidc/client/tokens", key="tokens", assignments="allow_all", redirect_uris=REDIRECT_URI)
    source.post("identity/oidc/scope/tokens", template='{"user": {{identity.entity.id}}}')
    for name in ("tokens", "tokens-other"):
        source.post(f"identity/oidc/provider/{name}", allowed_client_ids="*", scopes_supported="tokens")
    client = source.get("identity/oidc/client/tokens")
    fields = {"client_id": client["client_id"], "redirect_uri": REDIRECT_URI}
    provider = "identity/oidc/provider/tokens"
    user = source.with_token(auth["client_token"])
    code = user.post(f"{provider}/authorize", scope="openid tokens", response_type="code", state="a", **fields)["code"]
    fields |= {"code": code, "grant_type": "authorization_code", "client_secret": client["client_secret"]}
    return source.with_token("").post(f"{provider}/token", **fields)["access_token"], auth["entity_id"]


def test_oidc_access_token_works_only_at_the_userinfo_of_its_provider(server, access_token):
    token, entity_id = access_token
    bearer = {"Authorization": f"Bearer {token}"}
    claims = server.with_token("").call("GET", "identity/oidc/provider/tokens/userinfo", None, bearer)
    assert claims == {"sub": entity_id, "user": entity_id}
    assert server.with_token(token).status("GET", "identity/oidc/provider/tokens-other/userinfo") in {401, 403}
    assert not is_valid(server, token)


def test_lookup_of_every_kind_of_token_is_unchanged_by_the_takeover(server, tokens):
    for kind, token in tokens["held"].items():
        assert describe(server, token) == tokens["lookups"][kind], kind
    assert server.get("auth/token/roles/tokens-role") == tokens["role"]
    for prefix in ("auth/token", "sys/leases/lookup/auth/token", "cubbyhole/", "sys/wrapping/"):
        assert server.list_omitted(prefix) == {}


def test_tokens_work_with_accessor_and_capabilities_endpoints_after_the_takeover(server, tokens):
    accessor = tokens["lookups"]["plain"]["accessor"]
    assert accessor in server.list("auth/token/accessors")["keys"]
    assert server.post("auth/token/lookup-accessor", accessor=accessor)["data"]["meta"] == {"a": "b"}
    for kind in ("plain", "batch"):
        assert "sudo" in server.post("sys/capabilities", token=tokens["held"][kind], path="a")["data"]["a"]


def test_token_num_uses_bound_cidrs_and_ttl_limits_apply_after_the_takeover(server, tokens):
    held = tokens["spare"]
    assert [is_valid(server, held["two_uses"]) for _ in range(3)] == [True, True, False]
    assert not is_valid(server, held["remote"])
    assert not is_valid(server, held["remote_batch"])
    assert server.status("POST", "auth/token/renew", token=held["fixed"]) == 400
    for kind, hours in {"plain": 9, "limited": 2, "periodic": 1, "role": 1, "login": 2}.items():
        auth = server.post("auth/token/renew", token=held[kind], increment="9h")["auth"]
        assert (auth["client_token"], round(auth["lease_duration"] / 3600)) == (held[kind], hours), kind


def test_each_token_keeps_its_own_cubbyhole(server, cubbyholes):
    for number, token in enumerate(cubbyholes):
        assert server.with_token(token).get("cubbyhole/a/b") == {"number": number}


def test_tokens_that_are_revoked_expired_or_have_no_remaining_uses_are_rejected(server, token_trees):
    assert retry(lambda: not any(is_valid(server, token) for token in token_trees["dead"]))


def test_revoking_a_parent_revokes_old_and_new_children_batch_tokens_and_leases(server, token_trees):
    parent, leases = token_trees["parent"], token_trees["leases"]
    descendants = [*token_trees["descendants"], create_token(server.with_token(parent))]
    assert all(is_valid(server, token) for token in descendants)
    for lease_id in leases:
        assert server.post("sys/leases/lookup", lease_id=lease_id)["data"]["ttl"] > 0
    server.with_token(server.token, "").post("auth/token/revoke", token=parent)
    assert not any(is_valid(server, token) for token in descendants)
    if server.is_reference and server.namespace:
        return  # OpenBao leaves some of these leases in the namespace
    assert retry(lambda: all(server.status("POST", "sys/leases/lookup", lease_id=name) == 400 for name in leases))


def test_namespace_token_is_denied_in_ancestor_namespaces(server, tokens):
    for kind in ("plain", "batch"):
        assert server.with_token(tokens["held"][kind]).status("GET", "sys/mounts") == 200
        for parent in ("", "team/") if server.namespace else ():
            assert server.with_token(tokens["held"][kind], parent).status("GET", "sys/mounts") == 403


@pytest.mark.parametrize("form", ["header", "body", "both", "rewrap", "jwt"])
def test_wrapped_response_unwraps_once(server, wrapped_responses, form):
    if server.is_reference and (form == "both" or (form == "rewrap" and server.namespace)):
        pytest.skip("not applicable: the old server fails this request")
    token = wrapped_responses[form]
    lookup = server.post("sys/wrapping/lookup", token=token)["data"]
    assert (lookup["creation_path"], lookup["creation_ttl"]) == ("auth/token/create", 3600)
    if form == "rewrap":
        token = server.post("sys/wrapping/rewrap", token=token)["wrap_info"]["token"]
    caller = server.with_token(token) if form in {"header", "both"} else server
    body = {} if form == "header" else {"token": token}
    assert is_valid(server, caller.post("sys/wrapping/unwrap", **body)["auth"]["client_token"])
    assert caller.status("POST", "sys/wrapping/unwrap", **body) == 400
