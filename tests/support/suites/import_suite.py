"""Tests of `operator import` that every real source must pass. A subclass provides the fixture `source`."""

import base64
import io
import json
import os
import random
import signal
import subprocess
import threading
from contextlib import contextmanager

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from support.harness.polling import wait_for
from support.samples.certificates import SampleCA
from support.servers.server import BINARY, clean_environment, running_dev

from strongroom_client.errors import APIError, ClientError
from strongroom_client.json_text import read_json
from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams

MARKED = "marked-s3cret-value"
PLAINTEXT = base64.b64encode(b"payload").decode()
ODD_NAMES = ("-f", "config", "ends with a space ", "team/50%25 ü?#/db")
KEY_TYPES = ("aes128-gcm96", "aes256-gcm96", "chacha20-poly1305", "ed25519", "ecdsa-p256", "ecdsa-p521", "rsa-2048")
READ_ONLY_POLICY = 'path "*" { capabilities = ["read", "list"] }'
PASSWORD_POLICY = 'length = 20\nrule "charset" { charset = "abcdef0123" }'


class API:
    """A server's API with a token."""

    def __init__(self, address, token, **settings):
        self.address, self.token = address, token
        self.client = SyncClient(Settings(address, **settings), token)

    def get(self, path, **query):
        return self.client.call("GET", path, query=query, not_found_ok=True).json().get("data")

    def post(self, path, /, **body):
        return self.client.call("POST", path, body).json()

    def delete(self, path):
        self.client.call("DELETE", path)

    def is_readable(self, path):
        try:
            return self.get(path) is not None
        except ClientError:
            return False

    def mount_kv(self, path):
        self.post(f"sys/mounts/{path}", type="kv", options={"version": "2"})
        wait_for(lambda: self.is_readable(f"{path}/config"))

    def create_token(self, policy, name="import"):
        self.post(f"sys/policies/acl/{name}", policy=policy)
        return self.post("auth/token/create", policies=[name])["auth"]["client_token"]


@contextmanager
def running_api(binary=BINARY):
    """Run a dev server. Vault's listens before it has mounted `secret/`."""
    with running_dev({"CHECKPOINT_DISABLE": "1"}, binary) as server:
        api = API(server.address, server.token)
        wait_for(lambda: api.is_readable("secret/config"))
        api.server = server
        yield api


class Importer:
    """Runs the command with a source token that can only read, and checks that it leaks nothing."""

    def __init__(self, source, target, folder, policy=READ_ONLY_POLICY):
        self.folder = folder
        self.tokens = [source.create_token(policy), target.post("auth/token/create")["auth"]["client_token"]]
        (folder / "old.token").write_text(f"\ufeff{self.tokens[0]}\r\n")
        self.environment = {"VAULT_ADDR": target.address, "VAULT_TOKEN": self.tokens[1], "HOME": str(folder)}
        self.words = ["operator", "import", f"-from={source.address}", f"-from-token-file={folder}/old.token"]
        self.words += [f"-state={folder}/import.state", f"-report={folder}/import.report"]

    def run_text(self, *flags, stderr=None):
        out, err = io.StringIO(), stderr or io.StringIO()
        code = run([*self.words, *flags], self.environment, Streams(io.BytesIO(), out, err))
        self.check_no_leak(out.getvalue() + err.getvalue())
        return code, out.getvalue(), err.getvalue()

    def run(self, *flags, code=0):
        actual, out, err = self.run_text("-format=json", *flags)
        assert actual == code, err or json.dumps(json.loads(out)["problems"] or json.loads(out)["pending"], indent=1)
        return json.loads(out)

    def start(self, *flags):
        environment = clean_environment(self.folder, self.environment)
        command = [BINARY, *self.words, "-format=json", *flags]
        return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def check_no_leak(self, output):
        files = "".join(path.read_text() for path in self.folder.glob("import.*"))
        for secret in (MARKED, *self.tokens):
            assert secret not in output + files


def list_paths(report, section):
    return {entry["path"]: entry["reason"] for entry in report[section]}


def read_history(api, mount, name):
    """Read what a client sees of a secret, with times cut to microseconds."""
    metadata = api.get(f"{mount}/metadata/{name}")
    if metadata is None:
        return None

    def cut(text):
        seconds, _, fraction = text.removesuffix("Z").partition(".")
        return seconds, fraction[:6].ljust(6, "0")

    versions = {}
    for number, version in metadata["versions"].items():
        data = (api.get(f"{mount}/data/{name}", version=number) or {}).get("data")
        is_destroyed = version["destroyed"] and not version["deletion_time"]
        versions[number] = cut(version["created_time"]), cut(version["deletion_time"]), is_destroyed, data
    fields = ("current_version", "oldest_version", "max_versions", "cas_required", "delete_version_after")
    times = [cut(metadata[field]) for field in ("created_time", "updated_time")]
    return versions, times, [metadata[field] for field in fields], metadata["custom_metadata"] or None


def fill_kv(source):
    source.post("secret/config", max_versions=5)
    for name in ODD_NAMES:
        source.post(f"secret/data/{name}", data=read_json('{"n": 1.10, "big": 12345678901234567890123, "x": [null]}'))
    for number in range(8):
        source.post("secret/data/app", data={"password": f"{MARKED}{number}"})
    source.post("secret/delete/app", versions=[5])
    source.post("secret/destroy/app", versions=[6])
    source.post("secret/metadata/app", custom_metadata={"owner": "ops"}, cas_required=True)
    source.post("secret/metadata/expiring", delete_version_after="100h")
    source.post("secret/data/expiring", data={"k": MARKED})
    source.post("secret/metadata/empty", max_versions=3)
    tuning = {"default_lease_ttl": "1h", "audit_non_hmac_request_keys": ["a"], "listing_visibility": "unauth"}
    source.post("sys/mounts/plain/old", type="kv", description="Legacy", config=tuning)
    source.post("plain/old/x/y", password=MARKED)


def fill_auth(source):
    for method in ("userpass", "approle", "jwt", "oidc", "kubernetes", "cert"):
        source.post(f"sys/auth/{method}", type=method)
    source.post("sys/auth/userpass/tune", max_lease_ttl="2h", user_lockout_config={"lockout_threshold": "7"})
    source.post("sys/auth/token/tune", default_lease_ttl="3h")
    source.post("sys/policies/password/short", policy=PASSWORD_POLICY)
    source.post("auth/userpass/users/ann", password=MARKED, policies="home", token_ttl="10m")
    source.post("auth/approle/role/web", token_policies=["b", "a"], secret_id_ttl="1h", token_bound_cidrs=["127.0.0.1"])
    source.post("auth/token/roles/old", period="1h", allowed_policies="a")
    source.post("auth/token/roles/new", token_period="2h", token_num_uses=3, renewable=False)
    ca = SampleCA("Import CA")
    source.post("auth/cert/certs/web", certificate=ca.pem, token_policies="a", allowed_common_names="web")
    source.post("auth/jwt/config", jwt_validation_pubkeys=[read_public_key(ca)], bound_issuer="me")
    claims = {"bound_audiences": ["x"], "user_claim": "sub", "bound_claims": {"team": ["a", "b"]}}
    source.post("auth/jwt/role/ci", role_type="jwt", **claims)
    source.post("auth/oidc/role/people", allowed_redirect_uris=["http://127.0.0.1:1/cb"], **claims)
    source.post(
        "auth/kubernetes/config",
        kubernetes_host="https://127.0.0.1:1",
        kubernetes_ca_cert=ca.pem,
        disable_local_ca_jwt=True,
    )
    source.post("auth/kubernetes/role/pod", bound_service_account_names="a", bound_service_account_namespaces="b")


def read_public_key(ca):
    return ca.key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def fill_identity(source):
    accessors = {path: entry["accessor"] for path, entry in source.get("sys/auth").items()}
    entity = source.post("identity/entity", name="Ann", metadata={"team": "a"})["data"]["id"]
    source.post("identity/entity-alias", name="ann", canonical_id=entity, mount_accessor=accessors["userpass/"])
    inner = source.post("identity/group", name="inner", member_entity_ids=[entity])["data"]["id"]
    source.post("identity/group", name="outer", member_group_ids=[inner], policies=["nested"])
    external = source.post("identity/group", name="eng", type="external", policies=["a"])["data"]["id"]
    source.post("identity/group-alias", name="eng", canonical_id=external, mount_accessor=accessors["jwt/"])
    home = f"secret/data/home/{{{{identity.entity.id}}}}/{{{{identity.entity.aliases.{accessors['userpass/']}.name}}}}"
    source.post("sys/policies/acl/home", policy=f'path "{home}" {{ capabilities = ["read"] }}')
    source.post(f"secret/data/home/{entity}/ann", data={"k": MARKED})
    return entity


def fill_engines(source):
    for engine in ("transit", "pki", "ssh", "database", "totp"):
        source.post(f"sys/mounts/{engine}", type=engine)
    for key_type in KEY_TYPES:
        source.post(f"transit/keys/{key_type}", type=key_type, exportable=True)
        source.post(f"transit/keys/{key_type}/rotate")
    source.post("transit/keys/hmac", type="hmac", key_size=48, exportable=True)
    source.post(
        "transit/keys/convergent", exportable=True, derived=True, convergent_encryption=True, auto_rotate_period="24h"
    )
    source.post("transit/keys/aes128-gcm96/config", min_decryption_version=2)
    source.post("transit/keys/locked")
    source.post("pki/roles/web", allowed_domains="example.com", allow_subdomains=True, max_ttl="72h", key_type="ec")
    source.post("pki/roles/bare", key_usage=[])
    source.post("pki/config/urls", issuing_certificates="http://127.0.0.1:1/ca")
    source.post("pki/config/crl", expiry="48h")
    source.post(
        "ssh/roles/ops",
        key_type="ca",
        allow_user_certificates=True,
        allowed_users="ops",
        ttl="30m",
        allowed_user_key_lengths={"rsa": 4096},
    )
    source.post("ssh/roles/otp", key_type="otp", default_user="ops", cidr_list="127.0.0.0/8")
    url = "postgresql://{{username}}:{{password}}@127.0.0.1:1/app"
    connection = {"connection_url": url, "username": "vault", "password": MARKED, "verify_connection": False}
    source.post("database/config/main", plugin_name="postgresql-database-plugin", allowed_roles="app", **connection)
    for plugin, url in (
        ("postgresql", "postgresql://vault:{}@127.0.0.1:1/app"),
        ("mysql", "vault:{}@tcp(127.0.0.1:1)/"),
    ):
        connection = {"connection_url": url.format(MARKED), "verify_connection": False}
        source.post(f"database/config/{plugin}", plugin_name=f"{plugin}-database-plugin", **connection)
    source.post("database/roles/app", db_name="main", creation_statements=["SELECT 2", "SELECT 1"], default_ttl="1h")
    source.post("totp/keys/ann", generate=True, issuer="me", account_name="ann")


def change_secret(api, chance, count):
    """Make one random change to a secret of the mount `busy`."""
    name, versions = f"t{(number := chance.randrange(count)) % 10}/s{number}", [chance.randint(1, 3)]
    match chance.choice(["write", "write", "write", "delete", "undelete", "destroy", "metadata", "remove"]):
        case "write":
            api.post(f"busy/data/{name}", data={"k": f"{MARKED}{chance.random()}"})
        case "metadata":
            api.post(f"busy/metadata/{name}", custom_metadata={"n": str(chance.random())})
        case "remove":
            api.delete(f"busy/metadata/{name}")
        case action:
            api.post(f"busy/{action}/{name}", versions=versions)


class ImportSuite:
    """`secret_count` is the size of the test with interruptions; `make full AREA=import` raises it."""

    secret_count = int(os.environ.get("STRONGROOM_IMPORT_SECRETS", "100"))

    @pytest.fixture
    def target(self):
        with running_api() as api:
            yield api

    def test_all_items_are_imported_and_usable_and_no_secret_leaks(self, source, target, tmp_path):
        fill_kv(source)
        fill_auth(source)
        fill_engines(source)
        entity = fill_identity(source)
        importer, key_before = Importer(source, target, tmp_path), source.get("transit/keys/rsa-2048")
        audit_log = target.server.home / "audit.log"
        target.post("sys/audit/file", type="file", options={"file_path": str(audit_log)})

        plan = importer.run(code=2)
        assert {"secret/app", "auth/approle/role/web", "plain/old/x/y"} <= list_paths(plan, "pending").keys()
        assert "plain/old/" not in target.get("sys/mounts")
        assert not (tmp_path / "import.state").exists()

        report = importer.run("-yes")
        assert not report["kept"]
        assert report["counts"]["secrets"]["created"] == report["counts"]["secrets"]["equal"] == 9
        omitted = {entry["path"] for entry in report["omitted"]}
        assert {"transit/keys/locked", "secret/app", "totp/keys/ann"} <= omitted
        assert {"auth/userpass/users/ann", "auth/approle/role/web", "database/config/main", "sys/leases"} <= omitted
        assert not [entry for entry in report["omitted"] if "does not have" in entry["reason"]]
        assert source.get("transit/keys/rsa-2048") == key_before
        self.check_kv(source, target)
        self.check_auth(source, target, entity)
        self.check_engines(source, target)

        again = importer.run("-yes")
        assert not any(row["created"] + row["updated"] + row["deleted"] for row in again["counts"].values())
        wait_for(lambda: "sys/import/secret/secret/app" in audit_log.read_text())
        metrics = target.client.call("GET", "sys/metrics").body.decode()
        for text in (audit_log.read_text(), target.server.log, metrics):
            assert MARKED not in text
            assert importer.tokens[0] not in text

    def check_kv(self, source, target):
        for name in (*ODD_NAMES, "app", "expiring", "empty"):
            assert read_history(target, "secret", name) == read_history(source, "secret", name)
        assert repr(target.get("secret/data/-f")["data"]["n"]) == repr(source.get("secret/data/-f")["data"]["n"])
        assert target.get("secret/config")["max_versions"] == 5
        assert target.get("plain/old/x/y") == {"password": MARKED}
        assert target.get("sys/mounts/plain/old/tune")["default_lease_ttl"] == 3600

    def check_auth(self, source, target, entity):
        with pytest.raises(APIError, match="invalid username or password"):
            target.post("auth/userpass/login/ann", password=MARKED)
        assert target.get("auth/userpass/users/ann")["password_set"] is False
        target.post("auth/userpass/users/ann/password", password="new")
        assert "password_set" not in target.get("auth/userpass/users/ann")
        login = target.post("auth/userpass/login/ann", password="new")["auth"]
        assert (login["entity_id"], login["lease_duration"], login["identity_policies"]) == (entity, 600, ["nested"])
        assert API(target.address, login["client_token"]).get(f"secret/data/home/{entity}/ann")["data"] == {"k": MARKED}
        assert target.get("auth/approle/role/web/role-id") == source.get("auth/approle/role/web/role-id")
        assert [target.get("auth/token/roles/old")[field] for field in ("period", "token_period")] == [3600, 3600]
        assert [target.get("auth/token/roles/new")[field] for field in ("period", "token_period")] == [0, 7200]
        assert target.get("sys/auth/token/tune")["default_lease_ttl"] == 10800
        assert target.get("sys/auth/userpass/tune")["user_lockout_threshold"] == 7
        assert (
            target.get("identity/group/name/eng")["alias"]["id"] == source.get("identity/group/name/eng")["alias"]["id"]
        )
        assert len(target.get("sys/policies/password/short/generate")["password"]) == 20

    def check_engines(self, source, target):
        for name in (*KEY_TYPES, "convergent", "hmac"):
            context = {"context": PLAINTEXT} if name == "convergent" else {}
            key = source.get(f"transit/keys/{name}")
            for version in range(key["min_decryption_version"], key["latest_version"] + 1):
                request = {"input": PLAINTEXT, "plaintext": PLAINTEXT, "key_version": version, **context}
                hmacs = [api.post(f"transit/hmac/{name}", **request)["data"]["hmac"] for api in (source, target)]
                assert hmacs[0] == hmacs[1]
                if key["supports_encryption"]:
                    ciphertext = source.post(f"transit/encrypt/{name}", **request)["data"]["ciphertext"]
                    decrypted = target.post(f"transit/decrypt/{name}", ciphertext=ciphertext, **context)
                    assert decrypted["data"]["plaintext"] == PLAINTEXT
                    assert (
                        not context
                        or target.post(f"transit/encrypt/{name}", **request)["data"]["ciphertext"] == ciphertext
                    )
                if key["supports_signing"]:
                    signature = target.post(f"transit/sign/{name}", **request)["data"]["signature"]
                    assert source.post(f"transit/verify/{name}", input=PLAINTEXT, signature=signature)["data"]["valid"]
        assert target.get("transit/keys/convergent")["auto_rotate_period"] == 0
        assert target.get("database/roles/app")["creation_statements"] == ["SELECT 2", "SELECT 1"]
        assert target.get("pki/roles/web")["max_ttl"] == 72 * 3600
        assert target.get("pki/roles/web")["not_after_bound"] == "max-ttl-limited"
        assert not target.get("pki/roles/bare")["key_usage"]
        assert target.get("ssh/roles/ops")["allowed_user_key_lengths"] == {"rsa": [4096]}

    def test_source_changes_are_synced_and_target_changes_are_never_overwritten(self, source, target, tmp_path):
        fill_auth(source)
        entity = fill_identity(source)
        source.post("sys/mounts/transit", type="transit")
        source.post("transit/keys/k", exportable=True)
        for name in ("both", "theirs", "ours", "removed", "removed-but-edited", "existing", "deleted"):
            source.post(f"secret/data/{name}", data={"k": MARKED})
        source.delete("secret/data/deleted")
        target.post("secret/data/existing", data={"k": "target"})
        target.post("sys/auth/userpass", type="userpass")  # so that its accessor differs
        importer = Importer(source, target, tmp_path)
        assert list_paths(importer.run("-yes", code=1), "problems").keys() == {"secret/existing", "auth/userpass/"}
        assert target.get("sys/auth")["userpass/"]["accessor"] in target.get("sys/policies/acl/home")["policy"]

        target.post("auth/userpass/users/ann/password", password="new")
        for name in ("both", "ours", "removed-but-edited"):
            target.post(f"secret/data/{name}", data={"k": "target"})
        for name in ("both", "theirs"):
            source.post(f"secret/data/{name}", data={"k": "source"})
        for path in (
            "secret/metadata/removed",
            "secret/metadata/removed-but-edited",
            "auth/jwt/role/ci",
            "sys/auth/cert",
        ):
            source.delete(path)
        source.post("secret/undelete/deleted", versions=[1])
        source.post("auth/userpass/users/ann", token_ttl="20m")
        source.post("auth/approle/role/web", token_bound_cidrs=[], token_policies=[])
        source.post("auth/token/roles/new", token_num_uses=0)
        source.post("sys/auth/token/tune", default_lease_ttl="system")
        source.post("transit/keys/k/rotate")
        other = source.post("identity/entity", name="Bob")["data"]["id"]
        source.post("identity/group/name/inner", member_entity_ids=[entity, other])
        source.delete("identity/group/name/outer")
        report = importer.run("-yes", code=1)

        conflicts = {"secret/both", "secret/existing", "secret/removed-but-edited", "auth/userpass/"}
        assert {entry["path"]: entry["status"] for entry in report["problems"]} == dict.fromkeys(conflicts, "conflict")
        assert list_paths(report, "kept").keys() == {"secret/ours", "auth/cert/"}
        assert not report["pending"]
        for name in ("both", "ours", "removed-but-edited", "existing"):
            assert target.get(f"secret/data/{name}")["data"] == {"k": "target"}
        for name in ("theirs", "removed", "deleted"):
            assert read_history(target, "secret", name) == read_history(source, "secret", name)
        assert target.get("auth/jwt/role/ci") is target.get("identity/group/name/outer") is None
        assert target.get("auth/cert/certs/web") is not None
        assert "token_num_uses" not in target.get("auth/token/roles/new")
        assert target.get("transit/keys/k")["latest_version"] == 2
        login = target.post("auth/userpass/login/ann", password="new")["auth"]
        assert (login["entity_id"], login["lease_duration"]) == (entity, 1200)

    def test_nothing_is_granted_until_a_rejected_policy_is_corrected(self, source, target, tmp_path):
        limits = 'path "kv/data/payroll" { capabilities = ["deny"] }\npath "kv/data/*/db" { capabilities = ["deny"] }'
        source.post("sys/policies/acl/broad", policy='path "kv/data/*" { capabilities = ["read"] }')
        source.post("sys/policies/acl/limits", policy=limits)
        source.post("auth/token/roles/both", allowed_policies="broad,limits")
        source.mount_kv("kv")
        source.post("kv/config", max_versions=3)
        source.post("kv/data/payroll", data={"k": MARKED})
        source.post("sys/mounts/pki", type="pki")
        source.post("pki/config/crl", expiry="100h")
        importer = Importer(source, target, tmp_path)

        problems = list_paths(importer.run("-yes", code=1), "problems")

        assert "correct it on the source" in problems["sys/policies/acl/limits"]
        for path in ("sys/policies/acl/broad", "auth/token/roles/both", "kv/data/payroll"):
            assert target.get(path) is None
        source.post("sys/policies/acl/limits", policy=limits.replace("*", "+"))
        importer.run("-yes")
        assert target.get("kv/data/payroll")["data"] == {"k": MARKED}

    def test_entity_that_was_replaced_under_the_same_name_withholds_nothing(self, source, target, tmp_path):
        source.post("identity/entity", name="ann", policies="limits")
        importer = Importer(source, target, tmp_path)
        importer.run("-yes")
        source.delete("identity/entity/name/ann")
        entity = source.post("identity/entity", name="ann", policies="limits")["data"]["id"]
        source.post("secret/data/a", data={"k": MARKED})
        importer.run("-yes")
        assert target.get("identity/entity/name/ann")["id"] == entity

    def test_source_and_target_match_after_three_importer_kills_and_concurrent_writes(self, source, target, tmp_path):
        count, state = self.secret_count, tmp_path / "import.state"
        names = [f"t{number % 10}/s{number}" for number in range(count)]
        source.mount_kv("busy")
        for name in (*names, *names[::3]):
            source.post(f"busy/data/{name}", data={"k": MARKED + name})
        importer, done = Importer(source, target, tmp_path), threading.Event()

        def write_concurrently():
            chance = random.Random(1)
            while not done.wait(0.02):
                change_secret(source, chance, count)

        writer = threading.Thread(target=write_concurrently)
        writer.start()
        try:
            for quarter in (1, 2, 3):  # a copied secret takes two lines
                with importer.start("-yes", "-follow", "-interval=10ms") as process:
                    try:
                        wait_for(lambda: state.exists() and state.read_bytes().count(b"\n") > quarter * count // 2)
                    finally:
                        process.kill()
            with importer.start("-yes", "-follow", "-interval=1h") as process:
                try:
                    assert "changes copied" in process.stderr.readline()
                finally:
                    done.set()
                    writer.join()
                    process.send_signal(signal.SIGINT)
                out, err = process.communicate()
        finally:
            done.set()
            writer.join()
        importer.check_no_leak(out + err)
        report = json.loads(out)
        assert (report["problems"], report["pending"], report["kept"], process.returncode) == ([], [], [], 0)
        for name in names:
            assert read_history(target, "busy", name) == read_history(source, "busy", name), name
