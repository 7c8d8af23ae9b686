"""Probes of secrets engines."""

import secrets
from datetime import UTC, datetime, timedelta

import trustme
from support.differences.probe import describe_status, observe_post, probe
from support.takeover.logins import log_in
from support.takeover.servers import retry

from strongroom_node.differences import engines

LOSSY_NUMBERS = ("1234567890123456789", "0.12345678901234567890", "1.10", "1e3", "1e-400", str(10**21))
EXACT_NUMBERS = ("0", "-0", "100", "-1.5", "0.1", "0.000001", "1e-7", "1e+21", str(2**53), str(10**20))


@probe(engines.KV_NUMBER, "number-{}/a", cases=LOSSY_NUMBERS)
def prepare_kv_number(source, number):
    path = f"number-{number}/data/a"
    exact = f'"exact":[{",".join(EXACT_NUMBERS)}]'.encode()
    lossy = f'"lossy":[{number}]'.encode()
    source.post(f"sys/mounts/number-{number}", type="kv-v2")
    retry(lambda: source.send("POST", path, b'{"data":{%s,%s}}' % (exact, lossy)))

    def observe(server):
        body = retry(lambda: server.send("GET", path))
        assert exact in body
        return "As written" if lossy in body else "Rounded"

    return observe


@probe(engines.TRASH, cases=("mounts", "auth"))
def prepare_trash(_source, table):
    def observe(server):
        server.post(f"sys/{table}/trashed", type="kv" if table == "mounts" else "userpass")
        server.delete(f"sys/{table}/trashed")
        return "Restorable" if server.status("POST", f"sys/trash/{table}/trashed", dry_run=True) == 200 else "Erased"

    return observe


@probe(engines.CONVERGENT_NONCE, "convergent/keys/a")
def prepare_convergent_nonce(source):
    source.post("sys/mounts/convergent", type="transit")
    source.post("convergent/keys/a", derived=True, convergent_encryption=True)

    def read_nonce(server, data):
        response = server.post("convergent/encrypt/a", plaintext="YQ==", context="YQ==", associated_data=data)
        return response["data"]["ciphertext"].removeprefix("vault:v1:")[:16]

    return lambda server: "One nonce" if read_nonce(server, "YQ==") == read_nonce(server, "Yg==") else "Two nonces"


@probe(engines.STATIC_ROLE_CONNECTION)
def prepare_static_role_connection(source):
    source.post("sys/mounts/unconnected", type="database")
    role = {"db_name": "missing", "username": "a", "rotation_period": 600}
    return lambda server: str(server.status("POST", "unconnected/static-roles/a", **role))


def enable_ssh(source, mount):
    source.post(f"sys/mounts/{mount}", type="ssh")
    source.post(f"{mount}/config/ca", key_type="ed25519")


def prepare_ssh_template(source, mount, value, principal, cert_type):
    enable_ssh(source, mount)
    field = "allowed_users" if cert_type == "user" else "allowed_domains"
    role = {field: "{{identity.entity.metadata.a}}", f"{field}_template": True, f"allow_{cert_type}_certificates": True}
    source.post(f"{mount}/roles/a", key_type="ca", allow_bare_domains=True, **role)
    source.post(f"sys/policies/acl/{mount}", policy=f'path "{mount}/issue/a" {{ capabilities = ["update"] }}')
    source.post(f"sys/auth/{mount}", type="userpass")
    source.post(f"auth/{mount}/users/ann", password="pw", token_policies=mount)
    issue = observe_post(f"{mount}/issue/a", key_type="ed25519", cert_type=cert_type, valid_principals=principal)

    def observe(server):
        auth = log_in(server, f"auth/{mount}/login/ann", password="pw")
        server.post(f"identity/entity/id/{auth['entity_id']}", metadata={"a": value})
        return issue(server.with_token(auth["client_token"]))

    return observe


@probe(engines.SSH_TEMPLATE_COMMA, "ssh-comma/roles/a")
def prepare_ssh_template_comma(source):
    return prepare_ssh_template(source, "ssh-comma", "ann,root", "root", "user")


@probe(engines.SSH_TEMPLATE_WILDCARD, "ssh-wildcard/roles/a")
def prepare_ssh_template_wildcard(source):
    return prepare_ssh_template(source, "ssh-wildcard", "web?", "web?", "host")


@probe(engines.SSH_CA_REPLACEMENT)
def prepare_ssh_ca_replacement(source):
    enable_ssh(source, "ssh-twice")
    return observe_post("ssh-twice/config/ca", key_type="ed25519")


def prepare_pki(source, mount, common_name, **role):
    source.post(f"sys/mounts/{mount}", type="pki")
    source.post(f"{mount}/root/generate/internal", common_name="Root", key_type="ec", ttl="100h")
    source.post(f"{mount}/roles/a", key_type="ec", ttl="1h", **role)
    source.post(f"{mount}/issue/a", common_name="www.shop.test")
    return observe_post(f"{mount}/issue/a", common_name=common_name)


@probe(engines.PKI_HOST_CASE, "pki-case/roles/a")
def prepare_pki_host_case(source):
    return prepare_pki(source, "pki-case", "www.SHOP.test", allowed_domains="shop.test", allow_subdomains=True)


@probe(engines.PKI_TRAILING_DOT, "pki-dot/roles")
def prepare_pki_trailing_dot(source):
    return prepare_pki(source, "pki-dot", "shop.test.", allow_any_name=True)


@probe(engines.PKI_BODY_ISSUER)
def prepare_pki_body_issuer(source):
    source.post("sys/mounts/pki-two", type="pki")
    for name in ("first", "second"):
        source.post("pki-two/root/generate/internal", common_name=name, issuer_name=name, key_type="ec", ttl="100h")
    csr = source.post("pki-two/intermediate/generate/internal", common_name="a", key_type="ec")["data"]["csr"]
    source.post("sys/policies/acl/pki-two", policy='path "pki-two/root/*" { capabilities = ["update"] }')

    def observe(server):
        client = server.with_token(server.post("auth/token/create", policies=["pki-two"])["auth"]["client_token"])
        body = {"csr": csr, "common_name": "a", "ttl": "1h"}
        default_ca = client.post("pki-two/root/sign-intermediate", **body)["data"]["issuing_ca"]
        body["issuer_ref"] = "second"
        if client.status("POST", "pki-two/root/sign-intermediate", **body) == 403:
            return "Rejected"
        assert client.post("pki-two/root/sign-intermediate", **body)["data"]["issuing_ca"] != default_ca
        return "Accepted"

    return observe


@probe(engines.PKI_NOT_AFTER, "pki-late/roles")
def prepare_pki_not_after(source):
    prepare_pki(source, "pki-late", "shop.test", allow_any_name=True, max_ttl="2h")
    not_after = (datetime.now(UTC) + timedelta(hours=50)).strftime("%Y-%m-%dT%H:%M:%SZ")
    return observe_post("pki-late/issue/a", common_name="shop.test", not_after=not_after)


@probe(engines.PKI_REVOKED_INTERMEDIATE)
def prepare_pki_revoked_intermediate(source):
    prepare_pki(source, "pki-parent", "shop.test", allow_any_name=True)
    source.post("sys/mounts/pki-child", type="pki")
    csr = source.post("pki-child/intermediate/generate/internal", common_name="a", key_type="ec")["data"]["csr"]
    source.post("pki-child/roles/a", key_type="ec", ttl="1h", allow_any_name=True)

    def observe(server):
        signed = server.post("pki-parent/root/sign-intermediate", csr=csr, common_name="a", ttl="50h")["data"]
        imported = server.post("pki-child/intermediate/set-signed", certificate=signed["certificate"])["data"]
        server.post("pki-child/config/issuers", default=imported["imported_issuers"][0])
        server.post("pki-child/issue/a", common_name="shop.test")
        server.post("pki-parent/revoke", serial_number=signed["serial_number"])
        return observe_post("pki-child/issue/a", common_name="shop.test")(server)

    return observe


def prepare_stored_write(source, mount, kind, path, **body):
    """Return the observer of a write. If the source accepts it, a conversion must carry the object."""
    source.post(f"sys/mounts/{mount}", type=kind)
    write = observe_post(path.format(mount), **body)
    is_stored = write(source) == "Accepted"

    def observe(server):
        assert not is_stored or server.status("GET", path.format(mount)) == 200
        return write(server)

    return observe


@probe(engines.PKI_VOID_RESTRICTION)
def prepare_pki_void_restriction(source):
    return prepare_stored_write(source, "pki-usage", "pki", "{}/roles/a", key_usage="DigitalSignatur")


POSTGRESQL = {"plugin_name": "postgresql-database-plugin", "username": "a", "password": "b", "verify_connection": False}
URL = "postgresql://{{username}}:{{password}}@127.0.0.1"


@probe(engines.CREDENTIAL_RECIPIENT)
def prepare_credential_recipient(source):
    path = "moved/config/a"
    source.post("sys/mounts/moved", type="database")
    source.post("sys/policies/acl/moved", policy=f'path "{path}" {{ capabilities = ["update"] }}')

    def observe(server):
        server.post(path, connection_url=f"{URL}:1/app", **POSTGRESQL)
        client = server.with_token(server.post("auth/token/create", policies=["moved"])["auth"]["client_token"])
        return describe_status(client.status("POST", path, connection_url=f"{URL}:2/app", verify_connection=False))

    return observe


@probe(engines.CERTIFICATES_WITHOUT_TLS)
def prepare_certificates_without_tls(source):
    body = {"connection_url": f"{URL}:1/app?sslmode=disable", "tls_ca": trustme.CA().cert_pem.bytes().decode()}
    return prepare_stored_write(source, "plaintext", "database", "{}/config/a", **body, **POSTGRESQL)


@probe(engines.VOID_ROLE_RESTRICTION)
def prepare_void_role_restriction(source):
    role = {"db_name": "a", "creation_statements": "SELECT 1", "revocation_statements": 'DROP ROLE "{{user}}"'}
    return prepare_stored_write(source, "revoke-nobody", "database", "{}/roles/a", **role)


@probe(engines.VOID_FIELD)
def prepare_void_field(source):
    return prepare_stored_write(source, "managed", "transit", "{}/keys/a", managed_key_name="hsm")


@probe(engines.KV_MISPLACED_CAS)
def prepare_kv_misplaced_cas(source):
    source.post("sys/mounts/stray-cas", type="kv-v2")

    def observe(server):
        retry(lambda: server.post("stray-cas/data/a", data={"a": "1"}))
        return describe_status(server.status("POST", "stray-cas/data/a", data={"a": "2"}, cas=99))

    return observe


@probe(engines.BATCH_ASSOCIATED_DATA)
def prepare_batch_associated_data(source):
    body = {"batch_input": [{"plaintext": "YQ=="}], "associated_data": "YQ=="}
    source.post("sys/mounts/batch-aad", type="transit")
    return observe_post("batch-aad/encrypt/a", **body)


@probe(engines.EARLY_TRIM)
def prepare_early_trim(source):
    source.post("sys/mounts/early-trim", type="transit")

    def observe(server):
        name = f"early-trim/keys/{secrets.token_hex(4)}"  # a takeover must not carry a key that Vault has trimmed
        server.post(name, exportable=True)
        server.post(f"{name}/rotate")
        server.post(f"{name}/config", min_decryption_version=2, min_encryption_version=2)
        return describe_status(server.status("POST", f"{name}/trim", min_available_version=2))

    return observe


@probe(engines.EXISTING_KEY_TYPE)
def prepare_existing_key_type(source):
    source.post("sys/mounts/retyped", type="transit")
    source.post("retyped/keys/a")
    return observe_post("retyped/keys/a", type="ed25519")


@probe(engines.ROOT_CA_TTL)
def prepare_root_ca_ttl(source):
    source.post("sys/mounts/pki-decade", type="pki")

    def observe(server):
        root = server.post("pki-decade/root/generate/internal", common_name="Root", key_type="ec", ttl="87600h")
        days = round((root["data"]["expiration"] - datetime.now(UTC).timestamp()) / 86_400)
        return {3650: "That TTL", 32: "The server's maximum"}[days]

    return observe
