"""Records that Vault 1.1.3 wrote, and that no upgrade rewrites. Other sources get the same requests."""

from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from support.servers.databases.postgres import running_postgres
from support.takeover.cutover import can_log_in
from support.takeover.estates import estate
from support.takeover.logins import log_in, try_login
from support.takeover.reads import assert_same_reads
from support.takeover.servers import retry

pytestmark = [pytest.mark.interop, pytest.mark.slow]

legacy_estate = estate(products=("vault",), legacy=True)

POLICY = 'path "auth/token/create" { policy = "write" }\npath "sys/mounts" { policy = "read" }'
REMOTE = "192.0.2.0/24"
READ_PATHS = [
    "auth/token/roles/legacy",
    "auth/token/roles/legacy-remote",
    "auth/legacy-users/users/ann",
    "auth/legacy-users/users/remote",
    "auth/legacy-apps/role/web",
    "auth/legacy-apps/role/remote",
    "legacy-pki/roles/web",
    "legacy-pki/config/urls",
    "legacy-pki/config/crl",
    "legacy-ssh/roles/user",
    "legacy-ssh/roles/otp",
    "legacy-transit/keys/aes",
    "legacy-transit/keys/convergent",
    "legacy-transit/keys/ecdsa",
    "legacy-transit/keys/ed25519",
    "legacy-db/config/pg",
    "legacy-db/roles/app",
]


def create_token(api, path="create", **fields):
    return api.post(f"auth/token/{path}", **{"policies": ["legacy"], **fields})["auth"]["client_token"]


def is_authorized(api, token):
    return api.with_token(token).status("GET", "sys/mounts") == 200


def renew_for_hours(server, token):
    return round(server.post("auth/token/renew", token=token, increment="9h")["auth"]["lease_duration"] / 3600)


@legacy_estate
def old_tokens(source):
    source.post("sys/policy/legacy", policy=POLICY)
    role = {"allowed_policies": "legacy", "period": 3600, "explicit_max_ttl": 10800, "path_suffix": "one"}
    source.post("auth/token/roles/legacy", token_type="service", orphan=True, **role)
    source.post("auth/token/roles/legacy-remote", bound_cidrs=[REMOTE], disallowed_policies="other")
    held = {
        "plain": create_token(source, ttl="1h", meta={"a": "b"}, display_name="app"),
        "limited": create_token(source, ttl="1h", explicit_max_ttl="2h"),
        "periodic": create_token(source, period="1h"),
        "role": create_token(source, "create/legacy"),
        "remote": create_token(source, "create/legacy-remote"),
        "two_uses": create_token(source, num_uses=2),
        "batch": create_token(source, type="batch", ttl="1h"),
        "parent": create_token(source),
        "chosen": create_token(source, id="legacy-chosen"),
    }
    held["child"] = create_token(source.with_token(held["parent"]))
    for kind in ("plain", "chosen"):
        source.with_token(held[kind]).post("cubbyhole/note", kind=kind)
    response = source.call("POST", "auth/token/create", {"policies": ["legacy"]}, {"X-Vault-Wrap-TTL": "1h"})
    return held | {"wrapping": response["wrap_info"]["token"]}


def test_old_tokens_keep_their_ttl_limits_num_uses_bound_cidrs_and_cubbyholes(server, old_tokens):
    for kind, hours in {"plain": 9, "limited": 2, "periodic": 1, "role": 1}.items():
        assert is_authorized(server, old_tokens[kind]), kind
        assert renew_for_hours(server, old_tokens[kind]) == hours, kind
    lookup = server.with_token(old_tokens["plain"]).get("auth/token/lookup-self")
    assert (lookup["meta"], lookup["display_name"], lookup["creation_ttl"]) == ({"a": "b"}, "token-app", 3600)
    assert is_authorized(server, old_tokens["batch"])
    assert not is_authorized(server, old_tokens["remote"])
    assert [is_authorized(server, old_tokens["two_uses"]) for _ in range(3)] == [True, True, False]
    for kind in ("plain", "chosen"):
        assert server.with_token(old_tokens[kind]).get("cubbyhole/note") == {"kind": kind}


def test_legacy_child_token_is_revoked_with_its_parent_and_a_legacy_wrapping_token_unwraps_once(server, old_tokens):
    assert is_authorized(server, old_tokens["child"])
    server.post("auth/token/revoke", token=old_tokens["parent"])
    assert not is_authorized(server, old_tokens["child"])
    response = server.post("sys/wrapping/unwrap", token=old_tokens["wrapping"])
    assert is_authorized(server, response["auth"]["client_token"])
    assert server.status("POST", "sys/wrapping/unwrap", token=old_tokens["wrapping"]) == 400


def test_old_token_roles_restrict_new_tokens(server, old_tokens):
    assert renew_for_hours(server, create_token(server, "create/legacy")) == 1
    assert server.status("POST", "auth/token/create/legacy", policies=["other"]) == 400
    assert not is_authorized(server, create_token(server, "create/legacy-remote"))


@legacy_estate
def old_logins(source):
    source.post("sys/auth/legacy-users", type="userpass")
    source.post("auth/legacy-users/users/ann", password="x", policies="legacy", ttl="1h", max_ttl="2h")
    source.post("auth/legacy-users/users/remote", password="x", bound_cidrs=[REMOTE])
    source.post("sys/auth/legacy-apps", type="approle")
    limits = {"secret_id_num_uses": 3, "secret_id_ttl": "5h", "token_num_uses": 9, "token_bound_cidrs": "127.0.0.0/8"}
    source.post("auth/legacy-apps/role/web", policies="legacy", period="1h", token_type="service", **limits)
    source.post("auth/legacy-apps/role/remote", bound_cidr_list=REMOTE, token_ttl="1h", token_type="batch")

    def create_login(role, **fields):
        role_id = source.get(f"auth/legacy-apps/role/{role}/role-id")["role_id"]
        response = source.post(f"auth/legacy-apps/role/{role}/secret-id", **fields)
        return {"role_id": role_id, "secret_id": response["data"]["secret_id"]}

    web = create_login("web", metadata='{"a":"b"}')
    return SimpleNamespace(
        user=log_in(source, "auth/legacy-users/login/ann", password="x"),
        app=log_in(source, "auth/legacy-apps/login", **web),
        web=web,
        remote=[create_login("remote"), create_login("web", cidr_list=REMOTE)],
    )


def assert_same_auth(after, before):
    for name in ("policies", "metadata", "lease_duration", "entity_id"):
        assert after[name] == before[name], name


def test_userpass_user_in_the_legacy_format_keeps_its_token_settings_and_bound_cidrs(server, old_logins):
    assert_same_auth(log_in(server, "auth/legacy-users/login/ann", password="x"), old_logins.user)
    assert renew_for_hours(server, old_logins.user["client_token"]) == 2
    assert try_login(server, "auth/legacy-users/login/remote", password="x") == 403


def test_old_secret_id_keeps_its_remaining_uses_and_bound_cidrs(server, old_logins):
    for _ in range(2):
        assert_same_auth(log_in(server, "auth/legacy-apps/login", **old_logins.web), old_logins.app)
    for login in (old_logins.web, *old_logins.remote):
        assert try_login(server, "auth/legacy-apps/login", **login) == 400
    assert renew_for_hours(server, old_logins.app["client_token"]) == 1


def issue_certificate(api):
    return api.post("legacy-pki/issue/web", common_name="www.example.com")


@legacy_estate
def old_certificates(source):
    key = {"key_type": "ec", "key_bits": 256}
    source.post("sys/mounts/legacy-pki", type="pki")
    source.post("legacy-pki/root/generate/internal", common_name="Old", ttl="700h", **key)
    source.post("legacy-pki/config/urls", crl_distribution_points="http://crl.example.com")
    source.post("legacy-pki/config/crl", expiry="48h")
    names = {"allowed_domains": "example.com", "allow_subdomains": True, "ou": "a,b", "organization": "Shop"}
    source.post("legacy-pki/roles/web", ttl="1h", max_ttl="2h", generate_lease=True, **names, **key)
    responses = {name: issue_certificate(source) for name in ("revoked", "leased")}
    source.post("legacy-pki/revoke", serial_number=responses["revoked"]["data"]["serial_number"])
    return responses


def test_old_ca_issues_and_its_crl_keeps_an_old_revocation(server, old_certificates):
    def load(response, name="certificate"):
        return x509.load_pem_x509_certificate(response["data"][name].encode())

    def list_revoked():
        crl = x509.load_der_x509_crl(server.send("GET", "legacy-pki/crl"))
        assert crl.is_signature_valid(ca.public_key())
        return {entry.serial_number for entry in crl}

    revoked, leased = old_certificates["revoked"], old_certificates["leased"]
    ca, issued = load(revoked, "issuing_ca"), load(issue_certificate(server))
    issued.verify_directly_issued_by(ca)
    assert set(issued.subject) == set(load(leased).subject)
    assert server.status("POST", "legacy-pki/issue/web", common_name="www.example.org") == 400
    if server.is_reference:  # after an upgrade, Vault may not have built the CRL yet
        server.get("legacy-pki/crl/rotate")
    assert list_revoked() == {load(revoked).serial_number}
    server.post("sys/leases/revoke", lease_id=leased["lease_id"], sync=True)
    server.get("legacy-pki/crl/rotate")
    assert list_revoked() == {load(revoked).serial_number, load(leased).serial_number}


def format_ssh_key(private_key):
    encoding = serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH
    return private_key.public_key().public_bytes(*encoding).decode()


@legacy_estate
def old_ssh(source):
    source.post("sys/mounts/legacy-ssh", type="ssh")
    public_key = source.post("legacy-ssh/config/ca", generate_signing_key=True)["data"]["public_key"]
    limits = {"allowed_users": "ann", "ttl": "30m", "allowed_user_key_lengths": {"ecdsa": 256}}
    source.post("legacy-ssh/roles/user", key_type="ca", allow_user_certificates=True, **limits)
    source.post("legacy-ssh/roles/otp", key_type="otp", default_user="ann", cidr_list=REMOTE)
    return public_key, source.post("legacy-ssh/creds/otp", ip="192.0.2.1")["data"]["key"]


def test_old_ssh_role_limits_keys_and_users_and_an_old_otp_works_once(server, old_ssh):
    ca_key, otp = old_ssh
    body = {"public_key": format_ssh_key(ec.generate_private_key(ec.SECP256R1())), "valid_principals": "ann"}
    signed_key = server.post("legacy-ssh/sign/user", **body)["data"]["signed_key"]
    certificate = serialization.load_ssh_public_identity(signed_key.encode())
    certificate.verify_cert_signature()
    assert certificate.signature_key() == serialization.load_ssh_public_key(ca_key.encode())
    for wrong in ({"valid_principals": "root"}, {"public_key": format_ssh_key(ed25519.Ed25519PrivateKey.generate())}):
        assert server.status("POST", "legacy-ssh/sign/user", **body | wrong) == 400
    assert [server.status("POST", "legacy-ssh/verify", otp=otp) for _ in range(2)] == [200, 400]


@legacy_estate
def old_transit(source):
    source.post("sys/mounts/legacy-transit", type="transit")
    source.post("legacy-transit/keys/aes")
    source.post("legacy-transit/keys/convergent", derived=True, convergent_encryption=True)
    source.post("legacy-transit/keys/ecdsa", type="ecdsa-p256")
    source.post("legacy-transit/keys/ed25519", type="ed25519")

    def call(path, field, **body):
        return source.post(f"legacy-transit/{path}", **body)["data"][field]

    archived = call("encrypt/aes", "ciphertext", plaintext="b2xk")
    source.post("legacy-transit/keys/aes/rotate")
    source.post("legacy-transit/keys/aes/config", min_decryption_version=2)
    return SimpleNamespace(
        archived=archived,
        current=call("encrypt/aes", "ciphertext", plaintext="b2xk"),
        convergent=call("encrypt/convergent", "ciphertext", plaintext="b2xk", context="YQ=="),
        hmac=call("hmac/aes", "hmac", input="b2xk"),
        signatures={name: call(f"sign/{name}", "signature", input="b2xk") for name in ("ecdsa", "ed25519")},
    )


def test_old_transit_keys_decrypt_and_verify(server, old_transit):
    def call(path, **body):
        return server.post(f"legacy-transit/{path}", **body)["data"]

    assert call("decrypt/aes", ciphertext=old_transit.current)["plaintext"] == "b2xk"
    assert server.status("POST", "legacy-transit/decrypt/aes", ciphertext=old_transit.archived) == 400
    server.post("legacy-transit/keys/aes/config", min_decryption_version=1)
    assert call("decrypt/aes", ciphertext=old_transit.archived)["plaintext"] == "b2xk"
    server.post("legacy-transit/keys/aes/config", min_decryption_version=2)
    assert call("encrypt/convergent", plaintext="b2xk", context="YQ==")["ciphertext"] == old_transit.convergent
    assert call("hmac/aes", input="b2xk")["hmac"] == old_transit.hmac
    for name, signature in old_transit.signatures.items():
        assert call(f"verify/{name}", input="b2xk", signature=signature)["valid"]


@legacy_estate
def old_database(source):
    postgres = source.enter(running_postgres())
    postgres.stop()
    hba_file = postgres.home / "data" / "pg_hba.conf"  # Vault 1.1.3 does not know SCRAM
    hba_file.write_text("host all vaultadmin 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n")
    postgres.start()
    source.post("sys/mounts/legacy-db", type="database")
    url = f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/app?sslmode=disable"
    login = {"connection_url": url, "username": "vaultadmin", "password": "unused"}
    source.post("legacy-db/config/pg", plugin_name="postgresql-database-plugin", allowed_roles="app", **login)
    create = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
    source.post("legacy-db/roles/app", db_name="pg", creation_statements=create, default_ttl="1h", max_ttl="2h")
    return postgres, source.call("GET", "legacy-db/creds/app")


def test_legacy_database_role_creates_users_and_a_legacy_lease_can_be_renewed_and_revoked(server, old_database):
    postgres, lease = old_database
    assert can_log_in(postgres, **server.get("legacy-db/creds/app"))
    renewal = server.post("sys/leases/renew", lease_id=lease["lease_id"], increment="9h")
    assert round(renewal["lease_duration"] / 3600) == 2
    assert can_log_in(postgres, **lease["data"])
    server.post("sys/leases/revoke", lease_id=lease["lease_id"], sync=True)
    assert not can_log_in(postgres, **lease["data"])


@estate(products=("vault",))
def reads_after_upgrade(source):
    retry(lambda: source.list("legacy-pki/issuers"))
    return {path: source.get(path) for path in READ_PATHS}


@pytest.mark.usefixtures("old_tokens", "old_logins", "old_certificates", "old_ssh", "old_transit", "old_database")
@pytest.mark.parametrize("path", READ_PATHS)
def test_legacy_record_reads_as_it_did_in_the_upgraded_vault(server, reads_after_upgrade, path):
    assert_same_reads(server, {path: reads_after_upgrade[path]})
