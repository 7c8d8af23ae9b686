"""Entities, groups, login MFA and the OIDC provider survive a takeover."""

import base64
import json
import re
import time
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
from support.takeover.estates import estate

from strongroom_node.engines.identity.oidc import jws
from strongroom_node.sdk.crypto.totp import TOTP

pytestmark = pytest.mark.interop

CALLBACK = "https://app.example.com/callback"
PINGID_SETTINGS = b"""use_base64_key=c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2U=
use_signature=true
token=ping-token
idp_url=https://ping.example.com/pingid
org_alias=org
admin_url=https://ping.example.com/admin
authenticator_url=https://ping.example.com/authenticator
"""


def enable_userpass(source, path, *users, local=False):
    source.post(f"sys/auth/{path}", type="userpass", local=local)
    for user in users:
        source.post(f"auth/{path}/users/{user}", password="password")
    return source.get("sys/auth")[f"{path}/"]["accessor"]


def log_in(api, path, user):
    return api.with_token("").post(f"auth/{path}/login/{user}", password="password")["auth"]


def create(source, path, /, **fields):
    data = source.post(f"identity/{path}", **fields)["data"]
    return data.get("id") or data["method_id"]


def normalize(value):
    """Remove what may differ: the order of lists, the precision of times, and null instead of an empty value."""
    if isinstance(value, dict):
        return {name: normalize(member) for name, member in value.items() if member}
    if isinstance(value, list):
        return sorted(map(normalize, value), key=lambda member: json.dumps(member, sort_keys=True))
    return re.sub(r"\.\d+Z$", "Z", value) if isinstance(value, str) else value


def read_all(source, *paths):
    return {path: source.get(f"identity/{path}") for path in paths}


def assert_unchanged(server, reads):
    for path, before in reads.items():
        after = server.get(f"identity/{path}")
        names = before.keys() & after.keys()
        if server.is_reference:
            names.discard("modify_index")  # Vault increments it when it unseals
        for name in names:
            assert normalize(after[name] or None) == normalize(before[name] or None), (path, name)


@estate
def people(source):
    accessor = enable_userpass(source, "people", "ann", "bob", "eve")
    enable_userpass(source, "people-local", "lou", local=True)
    local_accessor = source.get("sys/auth")["people-local/"]["accessor"]
    ann = create(source, "entity", name="Ann", metadata={"team": "a"}, policies=["own"])
    alias = create(
        source, "entity-alias", name="ann", canonical_id=ann, mount_accessor=accessor, custom_metadata={"a": "b"}
    )
    local = create(source, "entity-alias", name="ann", canonical_id=ann, mount_accessor=local_accessor)
    ids = {"ann": ann, "lou": log_in(source, "people-local", "lou")["entity_id"]}
    ids |= {user: log_in(source, "people", user)["entity_id"] for user in ("bob", "eve")}
    ids["merged"], ids["bob"] = ids["bob"], create(source, "entity", name="bob")
    source.post("identity/entity/merge", from_entity_ids=[ids["merged"]], to_entity_id=ids["bob"])
    source.post(f"identity/entity/id/{ids['eve']}", disabled=True)
    child = create(source, "group", name="Child", policies=["child"], member_entity_ids=[ann], metadata={"c": "d"})
    parent = create(source, "group", name="parent", policies=["parent"], member_group_ids=[child])
    external = create(source, "group", name="external", type="external", policies=["external"])
    group_alias = create(source, "group-alias", name="Staff", mount_accessor=accessor, canonical_id=external)
    source.post("sys/auth/people-gone", type="userpass")
    gone_accessor = source.get("sys/auth")["people-gone/"]["accessor"]
    create(source, "entity-alias", name="x", canonical_id=create(source, "entity"), mount_accessor=gone_accessor)
    source.delete("sys/auth/people-gone")
    paths = [f"entity/id/{ids[user]}" for user in ("ann", "bob", "eve", "lou")]
    paths += [f"group/id/{group}" for group in (child, parent, external)]
    paths += [f"entity-alias/id/{alias}", f"entity-alias/id/{local}", f"group-alias/id/{group_alias}"]
    return ids, read_all(source, *paths, "entity/name/ann", "group/name/child")


def test_entities_groups_and_aliases_are_unchanged_by_the_takeover(server, people):
    assert_unchanged(server, people[1])
    assert server.list_omitted("identity/") == {}


def test_login_keeps_its_entity_and_policies_after_the_takeover_and_a_disabled_entity_is_denied(server, people):
    ids = people[0]
    ann = log_in(server, "people", "ann")
    assert (ann["entity_id"], sorted(ann["identity_policies"])) == (ids["ann"], ["child", "own", "parent"])
    assert log_in(server, "people", "bob")["entity_id"] == ids["bob"]
    assert log_in(server, "people-local", "lou")["entity_id"] == ids["lou"]
    assert server.with_token("").status("POST", "auth/people/login/eve", password="password") == 403


@estate
def holders(source):
    """Return tokens whose access comes from an external group, by the state of their entity."""
    pair = jws.generate_key_pair("ES256")
    key = jws.load_private_key(pair)
    source.post("sys/auth/holders", type="jwt")
    source.post("auth/holders/config", jwt_validation_pubkeys=[key.as_pem(private=False).decode()])
    source.post("auth/holders/role/a", role_type="jwt", user_claim="sub", groups_claim="in", bound_audiences=["a"])
    accessor = source.get("sys/auth")["holders/"]["accessor"]
    for name, capability in (("holders-allow", "read"), ("holders-deny", "deny")):
        source.post(f"sys/policies/acl/{name}", policy=f'path "sys/mounts" {{ capabilities = ["{capability}"] }}')
        group = create(source, "group", name=name, type="external", policies=[name])
        create(source, "group-alias", name=name, mount_accessor=accessor, canonical_id=group)
    logins = {}
    for user in ("member", "merged", "disabled", "deleted", "denied"):
        groups = ["holders-allow", *["holders-deny"] * (user == "denied")]
        claims = {"sub": user, "aud": "a", "in": groups, "nbf": 1, "exp": int(time.time()) + 3600}
        logins[user] = source.post("auth/holders/login", role="a", jwt=jws.sign(key, pair.public, claims))["auth"]
    target = create(source, "entity", policies=["holders-allow"])
    source.post("identity/entity/merge", from_entity_ids=[logins["merged"]["entity_id"]], to_entity_id=target)
    source.post(f"identity/entity/id/{logins['disabled']['entity_id']}", disabled=True)
    source.delete(f"identity/entity/id/{logins['deleted']['entity_id']}")
    return {user: login["client_token"] for user, login in logins.items()}, read_all(source, "group/name/holders-allow")


def test_tokens_issued_by_vault_keep_the_permissions_of_their_entity_and_external_groups(server, holders):
    tokens, reads = holders
    assert_unchanged(server, reads)
    statuses = {user: server.with_token(token).status("GET", "sys/mounts") for user, token in tokens.items()}
    assert statuses == {"member": 200, "merged": 200, "disabled": 403, "deleted": 403, "denied": 403}


@estate
def factors(source):
    enable_userpass(source, "factors", "ann", "bob")
    ann = log_in(source, "factors", "ann")["entity_id"]
    group = create(source, "group", name="factors", member_entity_ids=[ann])
    settings = {"period": 60, "algorithm": "SHA256", "digits": 8, "skew": 1, "key_size": 25, "qr_size": 0}
    totp = create(source, "mfa/method/totp", method_name="phone", issuer="Ex", max_validation_attempts=3, **settings)
    url = source.post("identity/mfa/method/totp/admin-generate", method_id=totp, entity_id=ann)["data"]["url"]
    source.post(f"identity/mfa/method/totp/{totp}", method_name="phone", issuer="Ex", max_validation_attempts=3)
    common = {"username_format": "{{identity.entity.name}}@example.com"}
    duo = {"secret_key": "s", "integration_key": "i", "api_hostname": "duo.example.com", "push_info": "a=b"}
    okta = {"org_name": "org", "api_token": "t", "base_url": "example.com", "primary_email": True}
    methods = {
        "totp": totp,
        "duo": create(source, "mfa/method/duo", use_passcode=True, **duo, **common),
        "okta": create(source, "mfa/method/okta", **okta, **common),
        "pingid": create(
            source, "mfa/method/pingid", settings_file_base64=base64.b64encode(PINGID_SETTINGS).decode(), **common
        ),
    }
    source.post("identity/mfa/login-enforcement/staff", mfa_method_ids=[totp], identity_group_ids=[group])
    source.post(
        "identity/mfa/login-enforcement/Unused",
        mfa_method_ids=list(methods.values()),
        auth_method_accessors=[enable_userpass(source, "factors-unused")],
        identity_entity_ids=[create(source, "entity")],
    )
    paths = [f"mfa/method/{kind}/{method_id}" for kind, method_id in methods.items()]
    reads = read_all(source, *paths, "mfa/login-enforcement/staff", "mfa/login-enforcement/Unused")
    return totp, parse_qs(urlsplit(url).query)["secret"][0], ann, reads


@estate
def provider(source):
    enable_userpass(source, "oidc-users", "ann")
    source.post("sys/policies/acl/oidc-user", policy='path "identity/oidc/*" { capabilities = ["read"] }')
    source.post("auth/oidc-users/users/ann", token_policies=["oidc-user"])
    login = log_in(source, "oidc-users", "ann")
    group = create(source, "group", name="oidc-users", member_entity_ids=[login["entity_id"]])
    source.post("identity/oidc/config", issuer="https://issuer.example.com")
    for algorithm in ("RS256", "ES384", "EdDSA"):
        key = {"algorithm": algorithm, "rotation_period": "10h", "verification_ttl": "20h"}
        source.post(f"identity/oidc/key/{algorithm}", allowed_client_ids=["*"], **key)
        template = '{"name": {{identity.entity.name}}}'
        source.post(f"identity/oidc/role/{algorithm}", key=algorithm, ttl="5h", template=template)
    user = source.with_token(login["client_token"])
    tokens = [user.get(f"identity/oidc/token/{name}")["token"] for name in ("RS256", "ES384", "EdDSA")]
    source.post("identity/oidc/key/ES384/rotate")
    tokens.append(user.get("identity/oidc/token/ES384")["token"])
    source.post("identity/oidc/assignment/staff", entity_ids=[create(source, "entity")], group_ids=[group])
    source.post("identity/oidc/scope/profile", template=template, description="The name.")
    client = {"redirect_uris": [CALLBACK], "id_token_ttl": "1h", "access_token_ttl": "2h"}
    source.post("identity/oidc/client/app", key="ES384", assignments=["staff"], **client)
    source.post("identity/oidc/client/public", key="EdDSA", client_type="public", assignments=["allow_all"], **client)
    client_id = source.get("identity/oidc/client/app")["client_id"]
    source.post(
        "identity/oidc/provider/main",
        issuer="https://login.example.com",
        allowed_client_ids=[client_id],
        scopes_supported=["profile"],
    )
    paths = ["config", "key/RS256", "key/ES384", "key/EdDSA", "key/default", "role/RS256", "assignment/staff"]
    paths += ["assignment/allow_all", "scope/profile", "client/app", "client/public", "provider/main"]
    return tokens, read_all(source, *(f"oidc/{path}" for path in (*paths, "provider/default")))


def test_mfa_settings_are_unchanged_and_a_totp_seed_keeps_its_period_algorithm_and_digits(server, factors):
    method_id, key, entity_id, reads = factors
    assert_unchanged(server, reads)
    requirement = log_in(server, "factors", "ann")["mfa_requirement"]
    anonymous, request_id = server.with_token(""), requirement["mfa_request_id"]
    wrong = {"mfa_request_id": request_id, "mfa_payload": {method_id: ["00000000"]}}
    assert anonymous.status("POST", "sys/mfa/validate", **wrong) == 403
    seed = TOTP(secret=base64.b32decode(key), period=60, algorithm="SHA256", digits=8)
    payload = {method_id: [seed.code(seed.counter(time.time()))]}
    response = anonymous.post("sys/mfa/validate", mfa_request_id=request_id, mfa_payload=payload)
    assert response["auth"]["entity_id"] == entity_id
    assert log_in(server, "factors", "bob")["client_token"]


def verify_with_published_keys(server, path, token):
    keys = {key["kid"]: key for key in server.call("GET", f"identity/oidc/{path}.well-known/keys")["keys"]}
    key = keys[jws.read_key_id(token)]
    assert "d" not in key
    return jws.verify(key, token)


def test_identity_tokens_verify_across_a_rotation(server, provider):
    tokens, reads = provider
    assert_unchanged(server, reads)
    user = server.with_token(log_in(server, "oidc-users", "ann")["client_token"])
    new_tokens = [user.get(f"identity/oidc/token/{name}")["token"] for name in ("RS256", "EdDSA", "ES384")]
    assert set(map(jws.read_key_id, new_tokens)) < set(map(jws.read_key_id, tokens))
    server.post("identity/oidc/key/ES384/rotate")
    new_tokens.append(user.get("identity/oidc/token/ES384")["token"])
    claims = [verify_with_published_keys(server, "", token) for token in tokens + new_tokens]
    assert len({(claim["iss"], claim["sub"], claim["name"], claim["namespace"]) for claim in claims}) == 1
    assert all(server.post("identity/oidc/introspect", token=token)["active"] for token in tokens + new_tokens)


def test_oidc_provider_accepts_the_same_client_secret_after_the_takeover(server, provider):
    client = provider[1]["oidc/client/app"]
    login = log_in(server, "oidc-users", "ann")
    query = {"client_id": client["client_id"], "redirect_uri": CALLBACK, "response_type": "code", "state": "s"}
    path = "identity/oidc/provider/main/authorize?" + urlencode(query | {"scope": "openid profile"})
    code = server.with_token(login["client_token"]).call("GET", path)["code"]
    credentials = base64.b64encode(f"{client['client_id']}:{client['client_secret']}".encode()).decode()
    body = {"grant_type": "authorization_code", "code": code, "redirect_uri": CALLBACK}
    headers = {"Authorization": f"Basic {credentials}"}
    response = server.with_token("").call("POST", "identity/oidc/provider/main/token", body, headers)
    assert verify_with_published_keys(server, "provider/main/", response["id_token"])["sub"] == login["entity_id"]
