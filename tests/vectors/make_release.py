"""Record a release for `tests/compat/test_releases.py`: `python tests/vectors/make_release.py VERSION COMMIT`.

The commit's own code runs as a Raft node, from the repository's history. `releases/VERSION/` receives its data
directory, a snapshot, its responses to reads, its interfaces, and the number of fields of each struct. The keys and
tokens open only this data. Secret sync and the GCP engine call fake clouds on loopback.

For a trial, a third argument names a directory to use instead of `releases/`.

`lease/tombstone-cutoffs` is not recorded, because a node writes it only 32 days after a deletion.
"""

import json
import os
import re
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

from joserfc import jwt
from joserfc.jwk import ECKey

sys.path.insert(0, str(Path(__file__).parents[1]))

from support.fakes.gcp.mounts import KEY_ADMIN
from support.fakes.passkey import SoftwarePasskey
from support.fakes.public_ca.threaded import obtain_certificate, running_fake_ca
from support.fakes.sync_clouds import running_stores_for_servers
from support.harness.polling import wait_for
from support.samples.stored import CERTIFICATE, KEY, LATER_READS, LATER_WRITES, PEM, READS, WRITES, insert_ids
from support.servers import released
from support.servers.server import POLL_SECONDS, START_SECONDS_MAX, create_offline_environment, running_production
from support.suites import interfaces

RELEASES = Path(__file__).with_name("releases")
STRICTER_WRITES = {
    "auth/kubernetes/config": {
        **WRITES["auth/kubernetes/config"],
        "kubernetes_ca_cert": CERTIFICATE.public_bytes(PEM).decode(),
    },
    "auth/token/roles/batch": {"allowed_policies": ["team"], "orphan": True},
}
"""Replacements for the writes that lead to an error after the first release."""


class Client:
    def __init__(self, address):
        self.address = address
        self.token = ""
        self.last_error = b""

    def send(self, path, body=None, method=None):
        """POST a body, or GET without one. Return the response's bytes, or None for a 4xx status."""
        headers = {"X-Vault-Token": self.token} | ({"X-Vault-Wrap-TTL": "1h"} if path == "sys/wrapping/wrap" else {})
        if method == "PATCH":
            headers["Content-Type"] = "application/merge-patch+json"
        content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.address}/v1/{path}", content, headers, method=method)
        try:
            with urllib.request.urlopen(request) as reply:
                return reply.read()
        except urllib.error.HTTPError as error:
            with error:
                if error.code >= 500:
                    raise
                self.last_error = error.read()
                return None

    def request(self, path, body=None, method=None):
        content = self.send(path, body, method)
        if content is None:
            raise SystemExit(f"the release rejected {path}: {self.last_error.decode()}")
        return json.loads(content or "{}")

    def initialize(self):
        """Initialize and unseal the node, and return the unseal key shares."""
        response = self.request("sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.token = response["root_token"]
        self.request("sys/unseal", {"key": response["keys_base64"][0]})
        deadline = time.monotonic() + START_SECONDS_MAX
        while not self.request("sys/leader")["is_self"]:
            if time.monotonic() > deadline:
                raise SystemExit("the release did not become active")
            time.sleep(POLL_SECONDS)
        return response["keys_base64"]


def populate(client, stores):
    """Send the writes, and return the requests that read their results, as pairs of path and body."""
    ids = {}
    responses = {}
    for path, body in (WRITES | STRICTER_WRITES).items():
        responses[path] = client.request(path.strip(), insert_ids(body, ids))
        data = responses[path].get("data") or {}
        ids[path] = data.get("id") or data.get("method_id")
        if path == "sys/auth/userpass":
            ids["userpass"] = client.request("sys/auth")["data"]["userpass/"]["accessor"]
    later_paths = list(LATER_READS)
    for group in LATER_WRITES:
        first_write, *writes = group.items()
        if client.send(*first_write) is not None:
            for write in writes:
                client.request(*write)
            later_paths += [path for path in group if "sys/mounts/" not in path and "sys/auth/" not in path]
    later_paths += populate_people(client, ids["userpass"])
    later_paths += populate_external_group(client)
    later_paths += populate_public_certificate(client)
    later_paths += populate_deletions(client)
    populate_blocked_user(client)
    later_paths += populate_failed_webhook_test(client)
    later_paths += populate_recoverable_copy(client, stores["aws-sm"])
    later_reads = [
        *populate_token_fields(client),
        *populate_lost_policy(client),
        *populate_batch_login(client),
        *populate_expiring_gcp_key(client, stores["gcp-sm"].cloud),
    ]
    client.request("sys/wrapping/share", {"path": "two/data/app", "data": {"v": 2}, "ttl": "1h"})
    client.request("sys/wrapping/share", {"data": {"v": 3}, "ttl": "1h"})
    client.request("sys/roll-lock", {"id": "abandoned", "ttl": "24h"})
    ciphertext = client.request("transit/encrypt/aes", {"plaintext": "b2xk"})["data"]["ciphertext"]
    return [
        *((path, None) for path in READS if not path.startswith("totp/code/")),  # a code depends on the time
        *((path, None) for path in later_paths if client.send(path)),
        *later_reads,
        ("sys/wrapping/share", None),
        ("identity/lookup/entity", log_in_with_role_id(client)),
        ("auth/token/lookup", {"token": "of-ann"}),
        ("auth/token/lookup", {"token": "periodic"}),
        ("auth/token/lookup", {"token": responses["auth/token/create/batch"]["auth"]["client_token"]}),
        ("sys/leases/lookup", {"lease_id": responses["ssh/creds/otp"]["lease_id"]}),
        ("sys/wrapping/lookup", {"token": responses["sys/wrapping/wrap"]["wrap_info"]["token"]}),
        ("auth/approle/role/web/secret-id/lookup", {"secret_id": "web-secret-id"}),
        ("transit/decrypt/aes", {"ciphertext": ciphertext}),
    ]


def populate_people(client, accessor):
    """Store a passkey, a SCIM user and group, and an offboarded entity. Return the paths that read them."""
    origin = "https://vault.example.com"
    method_path = "identity/mfa/method/webauthn"
    settings = {"method_name": "passkey", "rp_id": "vault.example.com", "allowed_origins": [origin]}
    method = {"method_id": client.request(method_path, settings)["data"]["method_id"]}
    client.request("auth/userpass/users/bob", {"password": "pw-bob-1", "token_policies": ["provision"]})
    rule = 'path "identity/scim/v2/*" { capabilities = ["read", "update"] }'
    client.request("sys/policies/acl/provision", {"policy": rule})
    login = client.request("auth/userpass/login/bob", {"password": "pw-bob-1"})["auth"]
    entity_id = login["entity_id"]
    person = Client(client.address)
    person.token = login["client_token"]

    invitation = client.request(f"{method_path}/admin-invite", method | {"entity_id": entity_id})["data"]["invitation"]
    options = person.request("sys/mfa/webauthn/challenge", method | {"purpose": "create"})["data"]["options"]
    credential = SoftwarePasskey(origin).create(options)
    person.request(
        "sys/mfa/webauthn/enroll", method | {"name": "key", "credential": credential, "invitation": invitation}
    )

    client.request("identity/scim/client/idp", {"access_grant_principal": entity_id, "alias_mount_accessor": accessor})
    schema = "urn:ietf:params:scim:schemas:core:2.0:"
    user = person.request("identity/scim/v2/Users", {"schemas": [f"{schema}User"], "userName": "eve"})
    group = {"schemas": [f"{schema}Group"], "displayName": "staff", "members": [{"value": user["id"]}]}
    person.request("identity/scim/v2/Groups", group)
    client.request(f"sys/offboard/{user['id']}", {})
    return [
        f"{method_path}/{method['method_id']}",
        f"{method_path}/{method['method_id']}/entities/{entity_id}",
        *("identity/scim/client/idp", "identity/entity/name/eve", "identity/group/name/staff"),
        f"sys/offboard/{user['id']}/status",
    ]


def populate_external_group(client):
    """Store a membership that a login has written. Return the paths that read it."""
    accessor = client.request("sys/auth")["data"]["jwt/"]["accessor"]
    group_id = client.request("identity/group", {"name": "guests", "type": "external"})["data"]["id"]
    client.request("identity/group-alias", {"name": "guests", "canonical_id": group_id, "mount_accessor": accessor})
    client.request("auth/jwt/role/grouped", WRITES["auth/jwt/role/r"] | {"groups_claim": "groups"})
    claims = {"sub": "joe", "aud": "v", "team": "a", "groups": ["guests"], "iat": int(time.time())}
    token = jwt.encode({"alg": "ES256"}, claims, ECKey.import_key(KEY))
    client.request("auth/jwt/login", {"role": "grouped", "jwt": token})
    return ["identity/group/name/guests"]


def populate_public_certificate(client):
    """Store an ACME account, a role, and a completed order with its series. Return the paths that read them."""
    mount = "pki-external-ca"
    role = {"allowed_domains": ["example.test"], "allowed_domain_options": ["bare_domains"], "auto_renew": True}
    with running_fake_ca() as ca:
        client.request(f"{mount}/config/acme-account/main", {"directory_url": ca.directory_url})
        client.request(f"{mount}/role/web", role | {"acme_account_name": "main"})
        status = obtain_certificate(lambda *args: client.request(*args)["data"], f"{mount}/role/web", "example.test")
    return [
        *(f"{mount}/config/acme-account/main", f"{mount}/role/web", f"{mount}/lookup/certs?list=true"),
        f"{mount}/role/web/order/{status['order_id']}/fetch-cert",
        f"{mount}/lookup/cert/{status['serial_number']}",
    ]


def populate_deletions(client):
    """Store a deleted user's tombstones and alias, and each kind of trash entry. Return the paths that read them."""
    client.request("auth/userpass/users/former", {"password": "pw-former-1"})
    login = client.request("auth/userpass/login/former", {"password": "pw-former-1"})["auth"]
    client.request("auth/userpass/users/former", method="DELETE")
    entries = {"mounts": {"type": "kv"}, "auth": {"type": "approle"}, "namespaces": {}}
    for kind, body in entries.items():
        client.request(f"sys/{kind}/deleted", body)
        client.request(f"sys/{kind}/deleted", method="DELETE")
    client.request("two/data/deleted", {"data": {"v": 1}})
    client.request("two/metadata/deleted", method="DELETE")
    client.request("transit/keys/deleted", {})
    client.request("transit/keys/deleted/config", {"deletion_allowed": True})
    client.request("transit/keys/deleted", method="DELETE")
    client.request("sys/auth/closed", {"type": "userpass"})
    client.request("auth/closed/users/ann", {"password": "pw-closed-1"})
    client.request("auth/closed/login/ann", {"password": "pw-closed-1"})
    client.request("sys/auth/closed", method="DELETE")  # it takes the alias along
    return [f"identity/entity/id/{login['entity_id']}", *(f"sys/trash/{kind}" for kind in (*entries, "entries"))]


def populate_blocked_user(client):
    """Store the block of a user whose disabled entity has lost its alias."""
    client.request("auth/userpass/users/blocked", {"password": "pw-blocked-1"})
    login = client.request("auth/userpass/login/blocked", {"password": "pw-blocked-1"})["auth"]
    entity_path = f"identity/entity/id/{login['entity_id']}"
    client.request(entity_path, {"disabled": True})
    (alias,) = client.request(entity_path)["data"]["aliases"]
    client.request(f"identity/entity-alias/id/{alias['id']}", method="DELETE")


def populate_token_fields(client):
    """Store a token role with TTLs, and an orphan with its creator's name. Return the requests that read them."""
    client.request("auth/token/roles/timed", {"token_ttl": "1h", "token_max_ttl": "2h"})
    client.request("sys/policies/acl/orphans", {"policy": 'path "auth/token/create-orphan" { policy = "sudo" }'})
    client.request("auth/userpass/users/cy", {"password": "pw-cy-1", "token_policies": ["orphans"]})
    person = Client(client.address)
    person.token = client.request("auth/userpass/login/cy", {"password": "pw-cy-1"})["auth"]["client_token"]
    orphan = person.request("auth/token/create-orphan", {})["auth"]["client_token"]
    return [("auth/token/roles/timed", None), ("auth/token/lookup", {"token": orphan})]


def populate_lost_policy(client):
    """Store the lease of a token whose user has lost a policy. Return the requests that read it."""
    client.request("sys/policies/acl/otp", {"policy": 'path "ssh/creds/otp" { capabilities = ["update"] }'})
    client.request("auth/userpass/users/demoted", {"password": "pw-demoted-1", "token_policies": ["otp"]})
    login = client.request("auth/userpass/login/demoted", {"password": "pw-demoted-1"})["auth"]
    person = Client(client.address)
    person.token = login["client_token"]
    lease_id = person.request("ssh/creds/otp", WRITES["ssh/creds/otp"])["lease_id"]
    client.request("auth/userpass/users/demoted", {"token_policies": ["team"]})
    wait_for(lambda: login["accessor"] not in client.request("auth/token/accessors?list=true")["data"]["keys"])
    return [("sys/leases/lookup", {"lease_id": lease_id})]


def populate_batch_login(client):
    """Store a deleted role's batch tombstone. Return the requests that read a batch token of the role's successor."""
    role_path = "auth/approle/role/replaced"
    role = {"token_type": "batch", "role_id": "replaced-role-id"}
    client.request(role_path, role)
    client.request(role_path, method="DELETE")
    client.request(role_path, role)
    secret_id = client.request(f"{role_path}/secret-id", {})["data"]["secret_id"]
    login = client.request("auth/approle/login", {"role_id": role["role_id"], "secret_id": secret_id})["auth"]
    return [("auth/token/lookup", {"token": login["client_token"]})]


def populate_failed_webhook_test(client):
    """Store a webhook whose test has failed. Return the paths that read it."""
    path = "sys/events/webhooks/failing"
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.254", 0))  # no test's server uses this address, to which a later restore sends an event
        host, port = reserved.getsockname()
        client.request(path, {"url": f"http://{host}:{port}", "event_types": ["control-group/*"]})
        result = client.request(f"{path}/test", {})["data"]
    if result["delivered"]:
        raise SystemExit("the webhook's test did not fail")
    return [f"{path}/status"]


def populate_recoverable_copy(client, aws_store):
    """Store the association of a deleted secret whose copy is in AWS' recovery window. Return the paths that read it.

    Sync is then disabled, because a node that opens or restores this data would otherwise call the real AWS.
    """
    path = "sys/sync/destinations/aws-sm/main"
    client.request(path, aws_store.settings)
    client.request("two/data/synced", {"data": {"v": 1}})
    client.request(f"{path}/associations/set", {"mount": "two", "secret_name": "synced"})
    wait_for(aws_store.read_values)
    client.request("two/metadata/synced", method="DELETE")
    wait_for(lambda: aws_store.cloud.recoverable_names)

    def list_statuses():
        associations = client.request(f"{path}/associations")["data"]["associated_secrets"]
        return [association["sync_status"] for association in associations.values()]

    wait_for(lambda: "PENDING" not in list_statuses(), list_statuses)
    client.request("sys/sync/config", {"disabled": True}, method="PATCH")
    return ["sys/sync/config", path, f"{path}/associations"]


def populate_expiring_gcp_key(client, gcp):
    """Store the lease of a GCP key whose lifetime an organization policy limits. Return the requests that read it."""
    credentials = gcp.iam.add_key(gcp.iam.add_account("strongroom", KEY_ADMIN)).file
    account = {"service_account_email": gcp.iam.add_account("app").email, "secret_type": "service_account_key"}
    client.request("gcp/config", {"credentials": credentials})
    client.request("gcp/static-account/app", account)
    gcp.iam.key_lifetime_seconds = 8 * 3600
    response = client.request("gcp/static-account/app/key", {})
    if response["lease_duration"] > gcp.iam.key_lifetime_seconds:
        raise SystemExit("the lease of the GCP key outlasts the key")
    return [("gcp/static-account/app", None), ("sys/leases/lookup", {"lease_id": response["lease_id"]})]


def populate_restore_report(client):
    """Restore a snapshot, which stores a report. Its read is not recorded, because each test's restore replaces it."""
    archive = client.send("sys/storage/raft/snapshot")
    client.request("sys/policies/acl/later", {"policy": 'path "later" { capabilities = ["read"] }'})
    client.request("sys/storage/raft/snapshot", archive)
    client.request("sys/storage/raft/snapshot-report")


def log_in_with_role_id(client):
    """Store an alias that is indexed by a keyed hash. Return the body that looks up its entity."""
    client.request("auth/approle/login", {"role_id": "web-role-id", "secret_id": "web-secret-id"})
    accessor = client.request("sys/auth")["data"]["approle/"]["accessor"]
    return {"alias_name": "web-role-id", "alias_mount_accessor": accessor}


def record_read(client, path, body):
    response = client.request(path, body)
    data = response.get("data", response)
    if path.endswith("/lookup"):
        data.pop("ttl", None)  # counts down
    if path.startswith("sys/events/webhooks/") and path.endswith("/status"):
        data = {"delivered": data["delivered"]}  # a restore queues an event, which changes the rest
    return {"path": path, "body": body, "data": data}


def list_local_interfaces(source):
    environment = {**os.environ, "PYTHONPATH": ":".join(str(source / layer) for layer in released.LAYERS)}
    text = subprocess.check_output([sys.executable, "-P", interfaces.__file__], env=environment, text=True)
    return interfaces.parse_interfaces(text)


def record_structs(commit, output):
    """Record the storage format and the fields that a release reads, for `tests/compat/test_struct_fields.py`."""

    def read_file(path):
        return subprocess.check_output(["git", "show", f"{commit}:{path}"], cwd=released.PROJECT, text=True)

    latest_format = re.search(r"\nLATEST_FORMAT: Final = (\d+)", read_file("cluster/strongroom_cluster/formats.py"))[1]
    lines = read_file("tests/vectors/struct_fields.txt").splitlines()
    rows = [line.split() for line in lines if not line.startswith("#")]
    field_counts = {name: len(fields) for name, _encoding, *fields in rows}
    recording = {"storage_format": int(latest_format), "field_counts": field_counts}
    (output / "structs.json").write_text(json.dumps(recording, indent=0) + "\n")


def remove_owner(member):
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


def record(commit, work, output, stores):
    command = released.unpack(work, commit)
    with running_production(work / "server", binary=command) as server:
        client = Client(server.address)
        shares = client.initialize()
        populate_restore_report(client)
        reads = [record_read(client, path, body) for path, body in populate(client, stores)]
        routes = interfaces.list_routes(client.request("sys/internal/specs/openapi"))
        snapshot = client.send("sys/storage/raft/snapshot")
    listing = interfaces.format_interfaces(routes | list_local_interfaces(work))
    header = json.dumps({"time": int(time.time()), "address": server.address, "shares": shares, "token": client.token})
    lines = ",\n".join(json.dumps(read, sort_keys=True, separators=(",", ":")) for read in reads)
    output.mkdir(parents=True)
    (output / "responses.json").write_text(f'{header[:-1]}, "reads": [\n{lines}\n]}}\n')  # one line per read
    (output / "interfaces.txt").write_text(listing)
    record_structs(commit, output)
    (output / "state.snap").write_bytes(snapshot)
    with tarfile.open(output / "data.tar.xz", "w:xz") as archive:
        archive.add(work / "server/data", "data", filter=remove_owner)


def main(version, revision, directory=RELEASES):
    output = Path(directory, version)
    if output.exists():
        raise SystemExit(f"{output} exists, and a release is recorded only once")
    with tempfile.TemporaryDirectory() as work, create_offline_environment() as offline:
        os.environ.update(offline)
        with running_stores_for_servers(["aws-sm", "gcp-sm"]) as (cloud_environment, stores):
            os.environ.update(cloud_environment)  # this proxy forwards nothing either
            record(revision, Path(work), output, stores)
    print(f"recorded {output}")


if __name__ == "__main__":
    main(*sys.argv[1:])
