"""Entities, groups, login MFA and the OIDC provider return with their restrictions."""

import base64
import time
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
from support.handback.estates import estate
from support.takeover.logins import log_in, try_login
from support.takeover.reads import assert_same_reads, record_reads

from strongroom_node.engines.identity.oidc import jws
from strongroom_node.sdk.crypto.totp import TOTP

pytestmark = [pytest.mark.interop, pytest.mark.slow]

CALLBACK = "https://app.example.com/callback"
KELVIN_KIM = "\u212aim"
PINGID_SETTINGS = b"use_base64_key=c2VjcmV0\nuse_signature=true\ntoken=t\nidp_url=https://ping.example.com\norg_alias=o"


def create(api, kind, **body):
    data = api.post(f"identity/{kind}", **body)["data"]
    return data.get("id") or data["method_id"]


def enable_userpass(api, path, *names, **options):
    """Return the accessor of a new mount, whose users have the password `pw`."""
    api.post(f"sys/auth/{path}", type="userpass", **options)
    for name in names:
        api.post(f"auth/{path}/users/{name}", password="pw")
    return api.get("sys/auth")[f"{path}/"]["accessor"]


def create_person(api, accessor, alias, **body):
    entity_id = create(api, "entity", **body)
    create(api, "entity-alias", name=alias, mount_accessor=accessor, canonical_id=entity_id, custom_metadata={"a": "b"})
    return entity_id


def log_in_user(api, path, name):
    return log_in(api, f"auth/{path}/login/{name}", password="pw")


def generate_seed(api, method_id, entity_id):
    url = api.post("identity/mfa/method/totp/admin-generate", method_id=method_id, entity_id=entity_id)["data"]["url"]
    return base64.b32decode(parse_qs(urlsplit(url).query)["secret"][0])


def validate_mfa(api, auth, method_id, code):
    body = {"mfa_request_id": auth["mfa_requirement"]["mfa_request_id"], "mfa_payload": {method_id: [code]}}
    return api.with_token("").post("sys/mfa/validate", **body)["auth"]


def assert_blocked(api, auth):
    """Assert that a login has no token, and that the only method of its enforcement rejects it."""
    assert not auth["client_token"]
    (constraint,) = auth["mfa_requirement"]["mfa_constraints"].values()
    with pytest.raises(AssertionError, match=r"^403"):
        validate_mfa(api, auth, constraint["any"][0]["id"], "123456")


@estate
def staff(source):
    accessor = enable_userpass(source, "staff-users", "ann", "gone")
    local = enable_userpass(source, "staff-local", "ann", local=True)
    ann = create_person(source, accessor, "Ann", name="Ann Lee", policies=["z", "own"], metadata={"floor": "2"})
    create(source, "entity-alias", name="ann", mount_accessor=local, canonical_id=ann)
    gone = create_person(source, accessor, "gone", name="gone")
    team = create(source, "group", name="team", policies=["team"], member_entity_ids=[ann], metadata={"a": "b"})
    company = create(source, "group", name="company", policies=["all"], member_group_ids=[team])
    external = create(source, "group", name="external", type="external", policies=["external"])
    create(source, "group-alias", name="Ops", mount_accessor=accessor, canonical_id=external)
    reads = {}

    def change(source):
        source.post(f"identity/entity/id/{gone}", disabled=True)
        source.post("identity/entity/merge", to_entity_id=ann, from_entity_ids=[create(source, "entity")])
        paths = [
            f"entity/id/{gone}",
            "entity/name/ann%20lee",
            *(f"group/id/{group}" for group in (team, company, external)),
        ]
        reads.update(record_reads(source, "identity", paths))

    source.before_handback.append(change)
    return reads, ann


def test_entities_and_groups_read_the_same_and_give_the_same_policies(server, staff):
    reads, ann = staff
    assert_same_reads(server, reads, ignored=("aliases", "group_ids", "modify_index"))  # each unseal raises the index
    fields = ("id", "name", "mount_accessor", "mount_path", "custom_metadata", "local")
    path = "identity/entity/name/ann%20lee"
    before, after = (
        {alias["id"]: [alias[name] or None for name in fields] for alias in entity["aliases"]}
        for entity in (reads[path], server.get(path))
    )
    assert after == before
    for mount in ("staff-users", "staff-local"):
        auth = log_in_user(server, mount, "ann")
        assert (auth["entity_id"], sorted(auth["identity_policies"])) == (ann, ["all", "own", "team", "z"])
    assert try_login(server, "auth/staff-users/login/gone", password="pw") == 403


@estate(strongroom_only=True)
def lookalikes(source):
    accessor = enable_userpass(source, "lookalikes", "kim")
    return [create_person(source, accessor, name, name=name, policies=["p"]) for name in ("kim", KELVIN_KIM)]


def test_entities_whose_aliases_the_target_cannot_tell_apart_are_disabled_and_not_merged(server, lookalikes):
    for entity_id in lookalikes:
        entity = server.get(f"identity/entity/id/{entity_id}")
        assert (entity["id"], entity["disabled"], entity["merged_entity_ids"]) == (entity_id, True, None)
        assert server.list_omitted(f"identity/entity/id/{entity_id}")
    assert try_login(server, "auth/lookalikes/login/kim", password="pw") == 403


@estate(strongroom_only=True)
def lookalike_groups(source):
    accessor = enable_userpass(source, "lookalike-groups", "ann", "bob")
    for name, user in (("kim", "ann"), (KELVIN_KIM, "bob")):
        create(source, "group", name=name, member_entity_ids=[create_person(source, accessor, user)])


def test_members_of_a_group_that_loses_its_name_cannot_log_in(server, lookalike_groups):
    logins = (log_in_user(server, "lookalike-groups", user) for user in ("ann", "bob"))
    (blocked,) = (auth for auth in logins if not auth["client_token"])
    assert_blocked(server, blocked)


@estate
def factors(source):
    accessor = enable_userpass(source, "factors", "ann", "bob", "merged")
    ann = create_person(source, accessor, "ann")
    group = create(source, "group", name="factors", member_entity_ids=[ann])
    settings = {"period": 60, "algorithm": "SHA256", "digits": 8, "skew": 1, "key_size": 25}
    totp = create(source, "mfa/method/totp", method_name="phone", issuer="Ex", max_validation_attempts=3, **settings)
    seed = TOTP(secret=generate_seed(source, totp, ann), period=60, algorithm="SHA256", digits=8)
    duo = {"secret_key": "s", "integration_key": "i", "api_hostname": "duo.example.com", "push_info": "a=b"}
    okta = {"org_name": "org", "api_token": "t", "base_url": "example.com", "username_format": "{{identity.entity.id}}"}
    methods = {
        "totp": totp,
        "duo": create(source, "mfa/method/duo", use_passcode=True, **duo),
        "okta": create(source, "mfa/method/okta", **okta),
        "pingid": create(source, "mfa/method/pingid", settings_file_base64=base64.b64encode(PINGID_SETTINGS).decode()),
    }
    source.post("identity/mfa/login-enforcement/Staff", mfa_method_ids=[totp], identity_group_ids=[group])
    paths = [f"mfa/method/{kind}/{method_id}" for kind, method_id in methods.items()]

    def change(source):
        former = create(source, "entity")
        source.post("identity/mfa/login-enforcement/one", mfa_method_ids=[totp], identity_entity_ids=[former])
        source.post(
            "identity/entity/merge", to_entity_id=create_person(source, accessor, "merged"), from_entity_ids=[former]
        )

    source.before_handback.append(change)
    return record_reads(source, "identity", [*paths, "mfa/login-enforcement/Staff"]), totp, seed, ann


def test_totp_code_completes_an_enforced_login(server, factors):
    reads, method_id, seed, ann = factors
    assert_same_reads(server, reads)
    assert_blocked(server, log_in_user(server, "factors", "ann"))
    auth = validate_mfa(server, log_in_user(server, "factors", "ann"), method_id, seed.code(seed.counter(time.time())))
    assert auth["entity_id"] == ann
    assert log_in_user(server, "factors", "bob")["client_token"]
    assert_blocked(server, log_in_user(server, "factors", "merged"))


@estate
def provider(source):
    enable_userpass(source, "oidc-users", "ann", "bob")
    source.post("sys/policies/acl/oidc-user", policy='path "identity/oidc/*" { capabilities = ["read"] }')
    for name in ("ann", "bob"):
        source.post(f"auth/oidc-users/users/{name}", token_policies=["oidc-user"])
    auth = log_in_user(source, "oidc-users", "ann")
    algorithms = ("RS256", "ES384", "EdDSA")
    for algorithm in algorithms:
        key = {"algorithm": algorithm, "rotation_period": "10h", "verification_ttl": "20h", "allowed_client_ids": "*"}
        source.post(f"identity/oidc/key/{algorithm}", **key)
        source.post(f"identity/oidc/role/{algorithm}", key=algorithm, ttl="5h", template='{"a": 1}')
    source.post("identity/oidc/scope/name", template='{"name": {{identity.entity.name}}}', description="d")
    source.post("identity/oidc/assignment/ann", entity_ids=[auth["entity_id"]])
    source.post("identity/oidc/client/app", key="RS256", redirect_uris=CALLBACK, assignments="ann", id_token_ttl="1h")
    source.post("identity/oidc/provider/main", allowed_client_ids="*", scopes_supported="name")
    source.post("identity/oidc/provider/default", allowed_client_ids="only")
    paths = ["key/ES384", "role/EdDSA", "scope/name", "assignment/ann", "client/app", "provider/main"]
    reads = record_reads(source, "identity/oidc", [*paths, "provider/default"])
    tokens = []

    def change(source):
        user = source.with_token(auth["client_token"])
        tokens.extend(user.get(f"identity/oidc/token/{algorithm}")["token"] for algorithm in algorithms)
        source.post("identity/oidc/key/ES384/rotate")

    source.before_handback.append(change)
    return reads, tokens, auth["entity_id"]


def verify_token(server, path, token):
    keys = {key["kid"]: key for key in server.call("GET", f"identity/oidc/{path}.well-known/keys")["keys"]}
    assert not [key for key in keys.values() if "d" in key]
    return jws.verify(keys[jws.read_key_id(token)], token)


def test_identity_tokens_verify_and_the_same_keys_sign_new_ones(server, provider):
    reads, tokens, ann = provider
    assert_same_reads(server, reads)
    user = server.with_token(log_in_user(server, "oidc-users", "ann")["client_token"])
    for algorithm, old in zip(("RS256", "ES384", "EdDSA"), tokens, strict=True):
        new = user.get(f"identity/oidc/token/{algorithm}")["token"]
        assert verify_token(server, "", old)["sub"] == verify_token(server, "", new)["sub"] == ann
        assert (jws.read_key_id(new) == jws.read_key_id(old)) == (algorithm != "ES384")


def test_oidc_client_gets_an_id_token_only_for_its_assignment(server, provider):
    client = provider[0]["identity/oidc/client/app"]
    query = {"client_id": client["client_id"], "redirect_uri": CALLBACK, "response_type": "code", "state": "s"}
    path = f"identity/oidc/provider/main/authorize?{urlencode(query | {'scope': 'openid name', 'nonce': 'n'})}"
    ann, bob = (server.with_token(log_in_user(server, "oidc-users", name)["client_token"]) for name in ("ann", "bob"))
    assert bob.status("GET", path) == 400
    body = {"code": ann.call("GET", path)["code"], "grant_type": "authorization_code", "redirect_uri": CALLBACK}
    body |= {"client_id": client["client_id"], "client_secret": client["client_secret"]}
    token = server.with_token("").post("identity/oidc/provider/main/token", **body)["id_token"]
    assert verify_token(server, "provider/main/", token)["sub"] == provider[2]


@estate(targets=("openbao",), strongroom_only=True)
def tenant(source):
    guest = create_person(source, enable_userpass(source, "guests", "guest"), "guest")
    source.post("sys/namespaces/people")
    api = source.with_token(source.token, "people/")
    ann = create_person(api, enable_userpass(api, "users", "ann"), "ann")
    team = create(api, "group", name="team", policies=["team"], member_entity_ids=[ann])
    api.post("sys/policies/acl/no-payroll", policy='path "payroll/*" { capabilities = ["deny"] }')
    create(api, "group", name="all", policies=["no-payroll"], member_group_ids=[team], member_entity_ids=[guest])
    totp = create(api, "mfa/method/totp", issuer="Ex")
    api.post("identity/mfa/login-enforcement/team", mfa_method_ids=[totp], identity_group_ids=[team])
    return ann, totp, TOTP(secret=generate_seed(api, totp, ann))


def test_namespace_keeps_its_groups_and_mfa_and_a_guest_that_it_denied_is_blocked(server, tenant):
    ann, method_id, seed = tenant
    api = server.with_token(server.token, "people/")
    auth = validate_mfa(api, log_in_user(api, "users", "ann"), method_id, seed.code(seed.counter(time.time())))
    assert auth["entity_id"].startswith(f"{ann}.")
    assert sorted(auth["identity_policies"]) == ["no-payroll", "team"]
    assert_blocked(server, log_in_user(server, "guests", "guest"))


def format_rules(capability, *paths, constraint=""):
    return "".join(f'path "{path}" {{\ncapabilities = ["{capability}"]\n{constraint}\n}}\n' for path in paths)


@estate(targets=("openbao",), strongroom_only=True)
def rules_with_ids(source):
    source.post("sys/namespaces/ids")
    api = source.with_token(source.token, "ids/")
    ann = create_person(api, enable_userpass(api, "users", "ann"), "ann", name="ann", policies=["staff"])
    admins = create(api, "group", name="admins")
    api.post("sys/mounts/kv", type="kv")
    barred = []
    for name, folder in (("Shop team", "hr"), ("shop.test", "pay")):
        group_id = create(api, "group", name=name, metadata={"barred": folder}, member_entity_ids=[ann])
        barred.append(f"kv/{{{{identity.groups.ids.{group_id}.metadata.barred}}}}/*")
    for folder in ("hr", "pay", "open", ann):
        api.post(f"kv/{folder}/a", value="x")
    text = format_rules("read", "kv/*", "home/{{identity.entity.id}}/*") + format_rules("update", "identity/group/id/*")
    text += format_rules("deny", f"identity/group/id/{admins}", f"kv/{ann}/*", *barred)
    text += format_rules("update", "identity/group", constraint=f'denied_parameters = {{ id = ["{admins}"] }}')
    api.post("sys/policies/acl/staff", policy=text)
    text = format_rules("update", "ids/identity/*") + format_rules("deny", f"ids/identity/group/id/{admins}")
    source.post("sys/policies/acl/ids-parent", policy=text)
    return ann


def test_rules_that_name_an_id_still_restrict_in_a_namespace(server, rules_with_ids):
    api = server.with_token(server.token, "ids/")
    ann = server.with_token(log_in_user(api, "users", "ann")["client_token"], "ids/")
    parent = server.with_token(
        server.post("auth/token/create", policies=["ids-parent"])["auth"]["client_token"], "ids/"
    )
    admins, team = (api.get(f"identity/group/name/{name}")["id"] for name in ("admins", "Shop%20team"))
    reads = [ann.status("GET", f"kv/{folder}/a") for folder in ("open", "hr", "pay", rules_with_ids)]
    assert reads == [200, 403, 403, 403]
    for group_id, status in ((admins, 403), (team, 200)):
        assert ann.status("POST", f"identity/group/id/{group_id}") == status
        assert ann.status("POST", "identity/group", id=group_id) == status
        assert parent.status("POST", f"identity/group/id/{group_id}") == status
    # The suffix alone would not do: OpenBao skips a rule whose template has it.
    template = f"kv/{{{{identity.groups.ids.{team}.metadata.barred}}}}/*"
    api.post("sys/policies/acl/staff", policy=format_rules("read", "kv/*") + format_rules("deny", template))
    assert ann.status("GET", "kv/hr/a") == 200
