"""Typical hvac programs, unmodified, against a real server process."""

import base64
import hashlib
from collections.abc import Callable, Iterator

import hvac
import hvac.exceptions as errors
import pytest

Open = Callable[..., hvac.Client]
Unique = Callable[[str], str]

READ_ONE_FOLDER = """
path "{mount}/data/team/*" {{ capabilities = ["create", "read", "update"] }}
path "{mount}/metadata/team/*" {{ capabilities = ["list", "read"] }}
path "sys/leases/*" {{ capabilities = ["update"] }}
"""


@pytest.fixture
def kv2(root: hvac.Client, unique: Unique) -> Iterator[str]:
    mount = unique("kv2")
    root.sys.enable_secrets_engine("kv", path=mount, options={"version": "2"})
    yield mount
    root.sys.disable_secrets_engine(mount)


@pytest.fixture
def kv1(root: hvac.Client, unique: Unique) -> Iterator[str]:
    mount = unique("kv1")
    root.sys.enable_secrets_engine("kv", path=mount, options={"version": "1"})
    yield mount
    root.sys.disable_secrets_engine(mount)


@pytest.fixture
def transit(root: hvac.Client, unique: Unique) -> Iterator[str]:
    mount = unique("transit")
    root.sys.enable_secrets_engine("transit", path=mount)
    yield mount
    root.sys.disable_secrets_engine(mount)


@pytest.fixture
def policy(root: hvac.Client, unique: Unique, kv2: str) -> Iterator[str]:
    name = unique("team")
    root.sys.create_or_update_policy(name, READ_ONE_FOLDER.format(mount=kv2))
    yield name
    root.sys.delete_policy(name)


@pytest.fixture
def userpass(root: hvac.Client, unique: Unique) -> Iterator[str]:
    mount = unique("userpass")
    root.sys.enable_auth_method("userpass", path=mount)
    yield mount
    root.sys.disable_auth_method(mount)


def test_server_status_is_reported(root: hvac.Client) -> None:
    assert root.is_authenticated()
    assert root.sys.is_initialized()
    assert not root.sys.is_sealed()
    assert root.sys.read_health_status(method="GET")["sealed"] is False
    status = root.sys.read_seal_status()
    assert status["type"] == "shamir"
    assert status["t"] <= status["n"]


def test_wrong_token_is_not_authenticated(open_client: Open) -> None:
    assert not open_client("hvs.nobodyhasthistoken00000").is_authenticated()
    with pytest.raises(errors.Forbidden):
        open_client("hvs.nobodyhasthistoken00000").auth.token.lookup_self()


def test_token_logs_in_and_is_renewed_and_revoked(root: hvac.Client, open_client: Open, policy: str) -> None:
    created = root.auth.token.create(policies=[policy], ttl="1h", renewable=True, meta={"team": "blue"})
    client = open_client(created["auth"]["client_token"])
    assert client.is_authenticated()
    itself = client.auth.token.lookup_self()["data"]
    assert itself["policies"] == sorted(["default", policy])
    assert itself["meta"] == {"team": "blue"}
    assert 3500 < itself["ttl"] <= 3600
    renewed = client.auth.token.renew_self(increment="30m")
    assert renewed["auth"]["lease_duration"] == 1800
    assert renewed["auth"]["client_token"] == client.token
    client.auth.token.revoke_self()
    with pytest.raises(errors.Forbidden):
        client.auth.token.lookup_self()


def test_token_is_managed_by_its_accessor(root: hvac.Client, open_client: Open) -> None:
    auth = root.auth.token.create(policies=["default"], ttl="10m")["auth"]
    assert root.auth.token.lookup_accessor(auth["accessor"])["data"]["id"] == ""
    root.auth.token.revoke_accessor(auth["accessor"])
    assert not open_client(auth["client_token"]).is_authenticated()


def test_token_is_created_from_a_role(root: hvac.Client, unique: Unique) -> None:
    role = unique("role")
    root.auth.token.create_or_update_role(role, allowed_policies=["default"], orphan=True, path_suffix="svc")
    assert role in root.auth.token.list_roles()["data"]["keys"]
    auth = root.auth.token.create(role_name=role, policies=["default"])["auth"]
    token_data = root.auth.token.lookup(auth["client_token"])["data"]
    assert token_data["orphan"] is True
    assert token_data["role"] == role
    root.auth.token.delete_role(role)


def test_batch_token_is_issued(root: hvac.Client, open_client: Open, kv2: str, policy: str) -> None:
    auth = root.auth.token.create(policies=[policy], type="batch", ttl="10m")["auth"]
    assert auth["accessor"] == ""
    client = open_client(auth["client_token"])
    client.secrets.kv.v2.create_or_update_secret("team/a", {"x": "1"}, mount_point=kv2)
    assert client.auth.token.lookup_self()["data"]["type"] == "batch"


def test_userpass_user_logs_in_renews_and_changes_the_password(
    root: hvac.Client, open_client: Open, userpass: str, policy: str
) -> None:
    root.auth.userpass.create_or_update_user(
        "ada", password="one long password", policies=policy, mount_point=userpass, token_ttl="20m"
    )
    assert root.auth.userpass.list_user(mount_point=userpass)["data"]["keys"] == ["ada"]
    client = open_client(None)
    response = client.auth.userpass.login("ada", "one long password", mount_point=userpass)
    assert client.token == response["auth"]["client_token"]
    assert response["auth"]["metadata"] == {"username": "ada"}
    assert response["auth"]["lease_duration"] == 1200
    assert client.auth.token.renew_self()["auth"]["renewable"] is True
    assert client.auth.token.lookup_self()["data"]["display_name"] == f"{userpass}-ada"
    root.auth.userpass.update_password_on_user("ada", password="another password", mount_point=userpass)
    with pytest.raises(errors.InvalidRequest):
        open_client(None).auth.userpass.login("ada", "one long password", mount_point=userpass)
    root.auth.userpass.delete_user("ada", mount_point=userpass)


def test_kv2_keeps_versions(root: hvac.Client, kv2: str) -> None:
    kv = root.secrets.kv.v2
    first = kv.create_or_update_secret("team/db", {"user": "app", "password": "one"}, mount_point=kv2)
    assert first["data"]["version"] == 1
    kv.create_or_update_secret("team/db", {"user": "app", "password": "two"}, cas=1, mount_point=kv2)
    newest = kv.read_secret_version("team/db", mount_point=kv2, raise_on_deleted_version=True)
    assert newest["data"]["data"] == {"user": "app", "password": "two"}
    assert newest["data"]["metadata"]["version"] == 2
    old = kv.read_secret_version("team/db", version=1, mount_point=kv2, raise_on_deleted_version=True)
    assert old["data"]["data"]["password"] == "one"
    with pytest.raises(errors.InvalidRequest):
        kv.create_or_update_secret("team/db", {"password": "three"}, cas=1, mount_point=kv2)


def test_kv2_versions_are_deleted_undeleted_and_destroyed(root: hvac.Client, kv2: str) -> None:
    kv = root.secrets.kv.v2
    for number in range(3):
        kv.create_or_update_secret("a/b", {"n": number}, mount_point=kv2)
    kv.delete_secret_versions("a/b", versions=[2], mount_point=kv2)
    with pytest.raises(errors.InvalidPath):
        kv.read_secret_version("a/b", version=2, mount_point=kv2, raise_on_deleted_version=True)
    kv.undelete_secret_versions("a/b", versions=[2], mount_point=kv2)
    assert kv.read_secret_version("a/b", version=2, mount_point=kv2, raise_on_deleted_version=True)["data"]["data"] == {
        "n": 1
    }
    kv.destroy_secret_versions("a/b", versions=[1], mount_point=kv2)
    assert kv.read_secret_metadata("a/b", mount_point=kv2)["data"]["versions"]["1"]["destroyed"] is True
    kv.delete_latest_version_of_secret("a/b", mount_point=kv2)
    kv.delete_metadata_and_all_versions("a/b", mount_point=kv2)
    with pytest.raises(errors.InvalidPath):
        kv.read_secret_metadata("a/b", mount_point=kv2)


@pytest.mark.filterwarnings(
    "ignore:The raise_on_deleted_version parameter:DeprecationWarning"
)  # from inside hvac's patch
def test_kv2_secret_metadata_and_configuration_are_updated(root: hvac.Client, kv2: str) -> None:
    kv = root.secrets.kv.v2
    kv.configure(max_versions=2, mount_point=kv2)
    assert kv.read_configuration(mount_point=kv2)["data"]["max_versions"] == 2
    kv.create_or_update_secret("p", {"a": "1", "b": "2"}, mount_point=kv2)
    kv.patch("p", {"b": "3"}, mount_point=kv2)
    assert kv.read_secret_version("p", mount_point=kv2, raise_on_deleted_version=True)["data"]["data"] == {
        "a": "1",
        "b": "3",
    }
    kv.update_metadata("p", max_versions=4, custom_metadata={"owner": "blue"}, mount_point=kv2)
    metadata = kv.read_secret_metadata("p", mount_point=kv2)["data"]
    assert metadata["custom_metadata"] == {"owner": "blue"}
    assert metadata["max_versions"] == 4


def test_kv2_secrets_are_listed(root: hvac.Client, kv2: str) -> None:
    for path in ("one", "folder/two", "folder/deeper/three"):
        root.secrets.kv.v2.create_or_update_secret(path, {"x": 1}, mount_point=kv2)
    assert root.secrets.kv.v2.list_secrets("", mount_point=kv2)["data"]["keys"] == ["folder/", "one"]
    assert root.secrets.kv.v2.list_secrets("folder", mount_point=kv2)["data"]["keys"] == ["deeper/", "two"]
    with pytest.raises(errors.InvalidPath):
        root.secrets.kv.v2.list_secrets("nowhere", mount_point=kv2)


def test_kv1_stores_secrets(root: hvac.Client, kv1: str) -> None:
    kv = root.secrets.kv.v1
    kv.create_or_update_secret("app/db", {"user": "app", "deep": {"list": [1, 2.5, None, True, "é"]}}, mount_point=kv1)
    response = kv.read_secret("app/db", mount_point=kv1)
    assert response["data"] == {"user": "app", "deep": {"list": [1, 2.5, None, True, "é"]}}
    assert response["lease_duration"] == 2764800
    assert kv.list_secrets("app", mount_point=kv1)["data"]["keys"] == ["db"]
    kv.delete_secret("app/db", mount_point=kv1)
    with pytest.raises(errors.InvalidPath):
        kv.read_secret("app/db", mount_point=kv1)


def test_transit_keys_are_managed(root: hvac.Client, transit: str) -> None:
    keys = root.secrets.transit
    keys.create_key("orders", allow_plaintext_backup=True, mount_point=transit)
    keys.create_key("signer", key_type="ecdsa-p256", auto_rotate_period="24h", mount_point=transit)
    assert keys.list_keys(mount_point=transit)["data"]["keys"] == ["orders", "signer"]
    assert keys.read_key("signer", mount_point=transit)["data"]["auto_rotate_period"] == 86400
    keys.rotate_key("orders", mount_point=transit)
    keys.update_key_configuration("orders", min_encryption_version=2, deletion_allowed=True, mount_point=transit)
    keys.update_key_configuration("orders", min_decryption_version=2, mount_point=transit)
    keys.trim_key("orders", min_version=2, mount_point=transit)
    assert keys.read_key("orders", mount_point=transit)["data"]["keys"].keys() == {"2"}
    keys.update_key_configuration("orders", exportable=True, mount_point=transit)  # earlier, it would delay the trim
    exported = keys.export_key("orders", key_type="encryption-key", version="latest", mount_point=transit)
    assert len(base64.b64decode(exported["data"]["keys"]["2"])) == 32
    backup = keys.backup_key("orders", mount_point=transit)["data"]["backup"]
    keys.delete_key("orders", mount_point=transit)
    with pytest.raises(errors.InvalidPath):
        keys.read_key("orders", mount_point=transit)
    keys.restore_key(backup, mount_point=transit)
    keys.restore_key(backup, name="copy", mount_point=transit)
    keys.restore_key(backup, force=True, mount_point=transit)
    assert keys.list_keys(mount_point=transit)["data"]["keys"] == ["copy", "orders", "signer"]


def test_transit_encrypts_and_decrypts(root: hvac.Client, transit: str) -> None:
    keys, text = root.secrets.transit, base64.b64encode(b"4111 1111 1111 1111").decode()
    ciphertext = keys.encrypt_data("new", plaintext=text, mount_point=transit)["data"]["ciphertext"]
    assert keys.decrypt_data("new", ciphertext=ciphertext, mount_point=transit)["data"]["plaintext"] == text
    with_data = keys.encrypt_data("new", plaintext=text, associated_data="YQ==", mount_point=transit)["data"]
    opened = keys.decrypt_data("new", ciphertext=with_data["ciphertext"], associated_data="YQ==", mount_point=transit)
    assert opened["data"]["plaintext"] == text
    keys.rotate_key("new", mount_point=transit)
    again = keys.rewrap_data("new", ciphertext=ciphertext, mount_point=transit)["data"]["ciphertext"]
    assert again.startswith("vault:v2:")
    batch = [{"plaintext": text}, {"plaintext": "aGk=", "reference": "second"}]
    results = keys.encrypt_data("new", batch_input=batch, mount_point=transit)["data"]["batch_results"]
    assert results[1]["reference"] == "second"
    sealed = [{"ciphertext": one["ciphertext"]} for one in results]
    opened = keys.decrypt_data("new", batch_input=sealed, mount_point=transit)["data"]["batch_results"]
    assert [one["plaintext"] for one in opened] == [text, "aGk="]
    with pytest.raises(errors.InvalidRequest):
        keys.decrypt_data("new", batch_input=[*sealed, {"ciphertext": "vault:v1:AAAA"}], mount_point=transit)
    data_key = keys.generate_data_key("new", key_type="plaintext", bits=512, mount_point=transit)["data"]
    assert len(base64.b64decode(data_key["plaintext"])) == 64
    opened = keys.decrypt_data("new", ciphertext=data_key["ciphertext"], mount_point=transit)
    assert opened["data"]["plaintext"] == data_key["plaintext"]


def test_transit_encrypts_with_derived_and_convergent_keys(root: hvac.Client, transit: str) -> None:
    keys, item = root.secrets.transit, {"plaintext": "aGk=", "context": "dGVuYW50", "mount_point": transit}
    keys.create_key("d", derived=True, convergent_encryption=True, mount_point=transit)
    first, second = (keys.encrypt_data("d", **item)["data"]["ciphertext"] for _ in "ab")
    assert first == second
    opened = keys.decrypt_data("d", ciphertext=first, context="dGVuYW50", mount_point=transit)
    assert opened["data"]["plaintext"] == "aGk="
    with pytest.raises(errors.InvalidRequest):
        keys.decrypt_data("d", ciphertext=first, mount_point=transit)


@pytest.mark.parametrize("kind", ["ed25519", "ecdsa-p256", "rsa-2048"])
def test_transit_signs_and_verifies(root: hvac.Client, transit: str, kind: str) -> None:
    keys = root.secrets.transit
    keys.create_key("s", key_type=kind, mount_point=transit)
    how = {"hash_algorithm": "sha2-512", "marshaling_algorithm": "asn1", "mount_point": transit}
    signature = keys.sign_data("s", hash_input="aGk=", **how)["data"]["signature"]
    assert keys.verify_signed_data("s", hash_input="aGk=", signature=signature, **how)["data"]["valid"] is True
    assert keys.verify_signed_data("s", hash_input="aG8=", signature=signature, **how)["data"]["valid"] is False
    batch = keys.sign_data("s", batch_input=[{"input": "aGk="}], mount_point=transit)["data"]["batch_results"]
    assert batch[0]["signature"].startswith("vault:v1:")


def test_transit_generates_hmacs_hashes_and_random_bytes(root: hvac.Client, transit: str) -> None:
    keys = root.secrets.transit
    keys.create_key("k", mount_point=transit)
    hmac = keys.generate_hmac("k", hash_input="aGk=", algorithm="sha2-384", mount_point=transit)["data"]["hmac"]
    checked = keys.verify_signed_data("k", hash_input="aGk=", hmac=hmac, hash_algorithm="sha2-384", mount_point=transit)
    assert checked["data"]["valid"] is True
    hashed = keys.hash_data("aGk=", algorithm="sha2-256", output_format="hex", mount_point=transit)
    assert hashed["data"]["sum"] == hashlib.sha256(b"hi").hexdigest()
    random_bytes = keys.generate_random_bytes(n_bytes=16, output_format="hex", mount_point=transit)
    assert len(random_bytes["data"]["random_bytes"]) == 32


def test_generic_calls_read_write_list_and_delete(root: hvac.Client, kv1: str) -> None:
    root.write_data(f"{kv1}/plain", data={"x": "y"})
    assert root.read(f"{kv1}/plain")["data"] == {"x": "y"}
    assert root.list(kv1)["data"]["keys"] == ["plain"]
    root.delete(f"{kv1}/plain")
    assert root.read(f"{kv1}/plain") is None
    assert root.list(kv1) is None


def test_policies_can_be_written_read_listed_and_deleted(
    root: hvac.Client, open_client: Open, kv2: str, policy: str
) -> None:
    assert policy in root.sys.list_policies()["data"]["policies"]
    assert f"{kv2}/data/team/*" in root.sys.read_policy(policy)["data"]["rules"]
    client = open_client(root.auth.token.create(policies=[policy], ttl="5m")["auth"]["client_token"])
    client.secrets.kv.v2.create_or_update_secret("team/mine", {"x": 1}, mount_point=kv2)
    for attempt in (
        lambda: client.secrets.kv.v2.read_secret_version("other", mount_point=kv2, raise_on_deleted_version=True),
        lambda: client.secrets.kv.v2.delete_latest_version_of_secret("team/mine", mount_point=kv2),
        client.sys.list_policies,
        client.sys.seal,
    ):
        with pytest.raises(errors.Forbidden):
            attempt()
    wanted = [f"{kv2}/data/team/mine", "sys/seal"]
    capabilities = root.sys.get_capabilities(wanted, token=client.token)["data"]
    assert capabilities[wanted[0]] == ["create", "read", "update"]
    assert capabilities[wanted[1]] == ["deny"]


def test_lease_is_revoked_by_id(root: hvac.Client, open_client: Open, userpass: str) -> None:
    """A login creates a lease, and revoking the lease revokes the token."""
    root.auth.userpass.create_or_update_user("lease", password="a password", mount_point=userpass)
    client = open_client(None)
    client.auth.userpass.login("lease", "a password", mount_point=userpass)
    prefix = f"auth/{userpass}/login/lease/"
    keys = root.sys.list_leases(prefix)["data"]["keys"]
    assert len(keys) == 1
    lease = root.sys.read_lease(prefix + keys[0])["data"]
    assert lease["id"] == prefix + keys[0]
    root.sys.revoke_lease(lease["id"])
    assert not client.is_authenticated()


def test_leases_are_revoked_by_prefix(root: hvac.Client, open_client: Open, userpass: str) -> None:
    clients = []
    for name in ("x", "y"):
        root.auth.userpass.create_or_update_user(name, password="a password", mount_point=userpass)
        client = open_client(None)
        client.auth.userpass.login(name, "a password", mount_point=userpass)
        clients.append(client)
    root.sys.revoke_prefix(f"auth/{userpass}/")
    assert [client.is_authenticated() for client in clients] == [False, False]


def test_response_is_wrapped_and_unwrapped(root: hvac.Client, open_client: Open, kv2: str) -> None:
    root.secrets.kv.v2.create_or_update_secret("wrapped", {"x": "hidden"}, mount_point=kv2)
    wrapped = root.read(f"{kv2}/data/wrapped", wrap_ttl="60s")
    info = wrapped["wrap_info"]
    assert info["ttl"] == 60
    assert info["creation_path"] == f"{kv2}/data/wrapped"
    assert "hidden" not in str(wrapped)
    opened = open_client(info["token"]).sys.unwrap()
    assert opened["data"]["data"] == {"x": "hidden"}
    with pytest.raises((errors.InvalidRequest, errors.Forbidden)):
        open_client(info["token"]).sys.unwrap()


def test_arbitrary_data_is_wrapped(root: hvac.Client) -> None:
    token = root.sys.wrap({"zip": "zap"}, ttl=120)["wrap_info"]["token"]
    assert root.sys.unwrap(token=token)["data"] == {"zip": "zap"}


def test_cubbyhole_belongs_to_one_token(root: hvac.Client, open_client: Open) -> None:
    one, two = (
        open_client(root.auth.token.create(policies=["default"], ttl="5m")["auth"]["client_token"]) for _ in "ab"
    )
    one.write_data("cubbyhole/box", data={"x": "1"})
    assert one.read("cubbyhole/box")["data"] == {"x": "1"}
    assert two.read("cubbyhole/box") is None


def test_mount_is_tuned_and_moved(root: hvac.Client, unique: Unique) -> None:
    before, after = unique("kv"), unique("kv")
    root.sys.enable_secrets_engine("kv", path=before, description="a place", options={"version": "1"})
    root.secrets.kv.v1.create_or_update_secret("x", {"a": "1"}, mount_point=before)
    root.sys.tune_mount_configuration(before, default_lease_ttl="1h", max_lease_ttl="2h")
    assert root.sys.read_mount_configuration(before)["data"]["default_lease_ttl"] == 3600
    root.sys.move_backend(before, after)
    assert f"{after}/" in root.sys.list_mounted_secrets_engines()["data"]
    assert root.secrets.kv.v1.read_secret("x", mount_point=after)["data"] == {"a": "1"}
    root.sys.disable_secrets_engine(after)


def test_errors_map_to_hvac_exceptions(root: hvac.Client, open_client: Open) -> None:
    with pytest.raises(errors.InvalidPath):
        root.secrets.kv.v1.read_secret("x", mount_point="not-mounted")
    with pytest.raises(errors.InvalidRequest):
        root.sys.enable_secrets_engine("no-such-engine", path="nothing")
    with pytest.raises(errors.Forbidden):
        open_client("").secrets.kv.v1.read_secret("x", mount_point="secret")
