"""Probes of auth methods and identity."""

import json
import time
import uuid
from types import SimpleNamespace

from joserfc import jwk, jwt
from support.differences.probe import describe_status, observe_post, probe
from support.samples.certificates import SampleCA
from support.takeover.logins import log_in

from strongroom_node.differences import logins


def log_in_new_user(server, mount, name, **fields):
    server.post(f"auth/{mount}/users/{name}", password="old", **fields)
    return log_in(server, f"auth/{mount}/login/{name}", password="old")


@probe(logins.DELETED_USER_OR_ROLE, cases=("userpass", "approle"))
def prepare_deleted_user_or_role(source, method):
    mount = f"deleted-{method}"
    source.post(f"sys/auth/{mount}", type=method)

    def observe(server):
        name = uuid.uuid4().hex
        path = f"auth/{mount}/{'users' if method == 'userpass' else 'role'}/{name}"
        if method == "userpass":
            auth = log_in_new_user(server, mount, name)
        else:
            server.post(path, role_id=name, bind_secret_id=False, token_bound_cidrs="127.0.0.1")
            auth = log_in(server, f"auth/{mount}/login", role_id=name)
        assert server.status("DELETE", path) == 200
        return describe_status(server.with_token(auth["client_token"]).status("GET", "auth/token/lookup-self"))

    return observe


@probe(logins.LOST_POLICY, cases=("userpass", "approle"))
def prepare_lost_policy(source, method):
    mount = f"demoted-{method}"
    source.post(f"sys/auth/{mount}", type=method)

    def observe(server):
        name = uuid.uuid4().hex
        if method == "userpass":
            token = log_in_new_user(server, mount, name, token_policies="a,b")["client_token"]
            server.post(f"auth/{mount}/users/{name}", token_policies="a")
            return describe_status(server.with_token(token).status("GET", "auth/token/lookup-self"))
        path = f"auth/{mount}/role/{name}"
        server.post(path, role_id=name, bind_secret_id=False, token_bound_cidrs="127.0.0.1", token_policies="a,b")
        client = server.with_token(log_in(server, f"auth/{mount}/login", role_id=name)["client_token"])
        client.post("auth/token/renew-self")
        server.post(path, token_policies="a")
        return observe_post("auth/token/renew-self")(client)

    return observe


def disable_new_user(server, mount, name):
    """Return the path of a new user's disabled entity."""
    path = f"identity/entity/id/{log_in_new_user(server, mount, name)['entity_id']}"
    server.post(path, disabled=True)
    return path


@probe(logins.DISABLED_ENTITY_DELETION)
def prepare_disabled_entity_deletion(source):
    source.post("sys/auth/disabled", type="userpass")
    return lambda server: describe_status(
        server.status("DELETE", disable_new_user(server, "disabled", uuid.uuid4().hex))
    )


@probe(logins.DISABLED_ENTITY_ALIAS, "identity/blocked-users")
def prepare_disabled_entity_alias(source):
    source.post("sys/auth/unaliased", type="userpass")

    def observe(server):
        name = uuid.uuid4().hex
        (alias,) = server.get(disable_new_user(server, "unaliased", name))["aliases"]
        assert server.status("DELETE", f"identity/entity-alias/id/{alias['id']}") == 200
        return observe_post(f"auth/unaliased/login/{name}", password="old")(server)

    return observe


@probe(logins.OWN_PASSWORD)
def prepare_own_password(source):
    path = "auth/own-password/users/ann/password"
    source.post("sys/auth/own-password", type="userpass")
    source.post("sys/policies/acl/own-password", policy=f'path "{path}" {{ capabilities = ["update"] }}')

    def observe(server):
        token = log_in_new_user(server, "own-password", "ann", token_policies="own-password")["client_token"]
        return observe_post(path, password="new")(server.with_token(token))

    return observe


@probe(logins.SECRET_ID_METADATA, "sys/policies/acl/by-secret-id")
def prepare_secret_id_metadata(source):
    source.post("sys/auth/tagged", type="approle")
    source.post("sys/mounts/tagged", type="kv")
    template = "{{identity.entity.aliases." + source.get("sys/auth")["tagged/"]["accessor"] + ".metadata.team}}"
    source.post("sys/policies/acl/by-secret-id", policy=f'path "tagged/{template}" {{ capabilities = ["create"] }}')
    source.post("auth/tagged/role/a", role_id="a", token_policies="by-secret-id", secret_id_num_uses=1)

    def observe(server):
        team = uuid.uuid4().hex
        secret = server.post("auth/tagged/role/a/secret-id", metadata=json.dumps({"team": team}))["data"]
        auth = log_in(server, "auth/tagged/login", role_id="a", secret_id=secret["secret_id"])
        return describe_status(server.with_token(auth["client_token"]).status("POST", f"tagged/{team}", a="b"))

    return observe


@probe(logins.APPROLE_TOKEN_CIDRS, "auth/bound/role/a")
def prepare_approle_token_cidrs(source):
    source.post("sys/auth/bound", type="approle")
    source.post("auth/bound/role/a", role_id="a", bind_secret_id=False, token_bound_cidrs="10.0.0.0/8")
    return observe_post("auth/bound/login", role_id="a")


@probe(logins.APPROLE_LOCKOUT)
def prepare_approle_lockout(source):
    source.post("sys/auth/locked-out", type="approle")

    def observe(server):
        name = uuid.uuid4().hex
        server.post(f"auth/locked-out/role/{name}", role_id=name)
        secret_id = server.post(f"auth/locked-out/role/{name}/secret-id")["data"]["secret_id"]
        statuses = [server.status("POST", "auth/locked-out/login", role_id=name, secret_id="wrong") for _ in range(6)]
        assert statuses[-1] == 403
        return observe_post("auth/locked-out/login", role_id=name, secret_id=secret_id)(server)

    return observe


@probe(logins.LONG_PASSWORD)
def prepare_long_password(source):
    source.post("sys/auth/long", type="userpass")
    source.post("auth/long/users/ann", password="x" * 72)
    return observe_post("auth/long/login/ann", password="x" * 73)


@probe(logins.PASSWORD_LINE_BREAK)
def prepare_password_line_break(source):
    source.post("sys/auth/line-break", type="userpass")
    return observe_post("auth/line-break/users/ann", password="secret\n")


def prepare_jwt(source, mount, accepted, probed, **role):
    """Log in with the `accepted` claims as a control, and return the observer of a login with the `probed` ones."""
    key = jwk.ECKey.generate_key()
    source.post(f"sys/auth/{mount}", type="jwt")
    source.post(f"auth/{mount}/config", jwt_validation_pubkeys=key.as_pem(private=False).decode())
    source.post(f"auth/{mount}/role/a", role_type="jwt", user_claim="sub", bound_audiences="a", **role)

    def sign(claims):
        now = int(time.time())
        return jwt.encode({"alg": "ES256"}, {"sub": "ann", "aud": "a", "iat": now, "exp": now + 7200} | claims, key)

    source.post(f"auth/{mount}/login", role="a", jwt=sign(accepted))
    return observe_post(f"auth/{mount}/login", role="a", jwt=sign(probed))


@probe(logins.MAPPED_CLAIM, "auth/mapped-{}/role/a", cases=("number", "list", "boolean"))
def prepare_mapped_claim(source, kind):
    value = {"number": 1, "list": ["a"], "boolean": True}[kind]
    return prepare_jwt(source, f"mapped-{kind}", {"c": "a"}, {"c": value}, claim_mappings={"c": "c"})


@probe(logins.NUMERIC_BOUND_CLAIM, "auth/numeric-{}/role/a", cases=("fraction", "list"))
def prepare_numeric_bound_claim(source, kind):
    value = {"fraction": 2.5, "list": [1]}[kind]
    return prepare_jwt(source, f"numeric-{kind}", {"c": 1}, {"c": value}, bound_claims={"c": [1, 2.5]})


@probe(logins.LONG_BOUND_CLAIM, "auth/rounded/role/a")
def prepare_long_bound_claim(source):
    return prepare_jwt(source, "rounded", {"c": 2**53}, {"c": 2**53 + 1}, bound_claims={"c": 2**53})


@probe(logins.NUMERIC_JWT_ID, "auth/jti/login")
def prepare_numeric_jwt_id(source):
    return prepare_jwt(source, "jti", {"jti": "1"}, {"jti": 1})


@probe(logins.JWT_ALIAS_CASE, "auth/jwt-case/login")
def prepare_jwt_alias_case(source):
    return prepare_jwt(source, "jwt-case", {}, {"sub": "Ann"})


@probe(logins.PROVIDER_CONFIG_KEY)
def prepare_provider_config_key(source):
    source.post("sys/auth/misspelled", type="jwt")
    key = jwk.ECKey.generate_key().as_pem(private=False).decode()
    settings = {"provider": "azure", "fetch_group": True}
    return observe_post("auth/misspelled/config", jwt_validation_pubkeys=key, provider_config=settings)


@probe(logins.UNBOUND_SHARED_ISSUER_ROLE)
def prepare_unbound_shared_issuer_role(source):
    source.post("sys/auth/shared-issuer", type="jwt")
    key = jwk.ECKey.generate_key().as_pem(private=False).decode()
    issuer = "https://token.actions.githubusercontent.com"  # only compared, because the mount has its own key
    source.post("auth/shared-issuer/config", jwt_validation_pubkeys=key, bound_issuer=issuer)
    return observe_post("auth/shared-issuer/role/a", role_type="jwt", user_claim="sub", bound_audiences="a")


@probe(logins.CERT_REVOKED_BY_PKI_MOUNT, "auth/cert-revoked/crls")
def prepare_cert_revoked_by_pki_mount(source):
    source.post("sys/mounts/pki-logins", type="pki")
    root = source.post("pki-logins/root/generate/internal", common_name="Root", key_type="ec", ttl="100h")["data"]
    source.post("pki-logins/roles/a", allow_any_name=True, key_type="ec", ttl="10h")
    source.post("sys/auth/cert-revoked", type="cert")
    source.post("auth/cert-revoked/certs/a", certificate=root["certificate"])
    leaf = source.post("pki-logins/issue/a", common_name="a.test")["data"]
    issued = SimpleNamespace(pem=leaf["certificate"] + "\n", key_pem=leaf["private_key"])
    source.with_certificate(issued).post("auth/cert-revoked/login")
    source.post("pki-logins/revoke", serial_number=leaf["serial_number"])
    return lambda server: observe_post("auth/cert-revoked/login")(server.with_certificate(issued))


def enable_cert(source, mount):
    ca = SampleCA(now=time.time())
    source.post(f"sys/auth/{mount}", type="cert")
    source.post(f"auth/{mount}/certs/a", certificate=ca.pem)
    return ca


@probe(logins.CERT_ALIAS_CASE, "auth/cert-case/login")
def prepare_cert_alias_case(source):
    ca = enable_cert(source, "cert-case")
    source.with_certificate(ca.issue("ann")).post("auth/cert-case/login")
    return lambda server: observe_post("auth/cert-case/login")(server.with_certificate(ca.issue("Ann")))


def renew_with(server, mount, first, second):
    client = server.with_certificate(first)
    token = log_in(client, f"auth/{mount}/login")["client_token"]
    client.with_token(token).post("auth/token/renew-self")
    return observe_post("auth/token/renew-self")(server.with_certificate(second).with_token(token))


@probe(logins.CERT_RENEWAL, "auth/cert-renewal/login")
def prepare_cert_renewal(source):
    ca = enable_cert(source, "cert-renewal")
    return lambda server: renew_with(server, "cert-renewal", ca.issue_version_1(), ca.issue_version_1())


@probe(logins.CERT_REISSUED, "auth/cert-reissued/login")
def prepare_cert_reissued(source):
    ca = enable_cert(source, "cert-reissued")
    first = ca.issue()
    return lambda server: renew_with(server, "cert-reissued", first, ca.issue(key=first.key))


@probe(logins.OCSP_WITHOUT_ISSUER)
def prepare_ocsp_without_issuer(source):
    ca = enable_cert(source, "cert-ocsp")
    return observe_post("auth/cert-ocsp/certs/pinned", certificate=ca.issue().pem, ocsp_enabled=True)


@probe(logins.LOCKOUT_CONFIG_KEY)
def prepare_lockout_config_key(source):
    source.post("sys/auth/lockout-key", type="userpass")
    return observe_post("sys/auth/lockout-key/tune", user_lockout_config={"lockout_treshold": "3"})


@probe(logins.TOKEN_ENFORCEMENT)
def prepare_token_enforcement(source):
    method_id = source.post("identity/mfa/method/totp", issuer="a")["data"]["method_id"]
    return observe_post(
        "identity/mfa/login-enforcement/tokens", mfa_method_ids=[method_id], auth_method_types=["token"]
    )


@probe(logins.DISABLED_ENTITY_MERGE)
def prepare_disabled_entity_merge(_source):
    def observe(server):
        disabled, enabled = (server.post("identity/entity", disabled=flag)["data"]["id"] for flag in (True, False))
        return observe_post("identity/entity/merge", from_entity_ids=[disabled], to_entity_id=enabled)(server)

    return observe


@probe(logins.SECOND_GROUP_ALIAS)
def prepare_second_group_alias(source):
    source.post("sys/auth/second-alias", type="userpass")
    accessor = source.get("sys/auth")["second-alias/"]["accessor"]

    def observe(server):
        group_id = server.post("identity/group", type="external")["data"]["id"]
        fields = {"mount_accessor": accessor, "canonical_id": group_id}
        server.post("identity/group-alias", name=uuid.uuid4().hex, **fields)
        return observe_post("identity/group-alias", name=uuid.uuid4().hex, **fields)(server)

    return observe


@probe(logins.ENTITY_ALIAS_IN_USE, cases=("disabled", "policies"))
def prepare_entity_alias_in_use(source, field):
    source.post(f"sys/auth/in-use-{field}", type="userpass")
    accessor = source.get("sys/auth")[f"in-use-{field}/"]["accessor"]

    def observe(server):
        settings = {field: {"disabled": True, "policies": ["a"]}[field]}
        owner_id, other_id = (server.post("identity/entity", **each)["data"]["id"] for each in (settings, {}))
        fields = {"name": uuid.uuid4().hex, "mount_accessor": accessor}
        server.post("identity/entity-alias", canonical_id=owner_id, **fields)
        return observe_post("identity/entity-alias", canonical_id=other_id, **fields)(server)

    return observe
