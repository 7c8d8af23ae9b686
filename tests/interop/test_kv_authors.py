"""The same KV v2 requests yield the same authors and filtered lists here and in Vault."""

import json
import subprocess
import time

import hvac
import hvac.exceptions
import pytest
from support.servers.conda import find_program
from support.servers.server import BINARY, POLL_SECONDS, START_SECONDS_MAX, clean_environment, running_dev

pytestmark = pytest.mark.interop

POLICY = 'path "secret/*" { capabilities = ["create", "read", "update", "patch", "delete"] }'
STEPS = (
    ("POST", "data", {"data": {"x": 1}}),
    ("POST", "data", {"data": {"x": 2}}),
    ("PATCH", "data", {"data": {"y": 3}}),
    ("DELETE", "data", None),
    ("POST", "metadata", {"max_versions": 5}),
    ("POST", "undelete", {"versions": [3]}),
    ("POST", "delete", {"versions": [1, 2]}),
    ("POST", "destroy", {"versions": [1]}),
    ("PATCH", "metadata", {"max_versions": 6}),
)


def wait_for_kv(client: hvac.Client) -> None:
    """Write a first secret. Vault's dev server listens before it has unsealed itself and mounted `secret/`."""
    deadline = time.monotonic() + START_SECONDS_MAX
    while True:
        try:
            client.secrets.kv.v2.create_or_update_secret("other", {"x": 1})
        except hvac.exceptions.VaultError:
            if time.monotonic() > deadline:
                raise
            time.sleep(POLL_SECONDS)
        else:
            return


def record_authors(server, program) -> list:
    """Run each step as another caller, and record the authors and the filtered list after it."""
    root = hvac.Client(url=server.address, token=server.token)
    wait_for_kv(root)
    root.sys.create_or_update_policy("kv", POLICY)
    root.sys.enable_auth_method("userpass")
    root.write_data("auth/userpass/users/ann", data={"password": "p", "policies": "kv"})
    ann = root.write_data("auth/userpass/login/ann", data={"password": "p"})["auth"]
    observed = []
    for number, (method, prefix, body) in enumerate(STEPS):
        token = root.auth.token.create(policies=["kv"], display_name=f"step{number}")["auth"] if number else ann
        headers = {"X-Vault-Token": token["client_token"]}
        headers["Content-Type"] = "application/merge-patch+json" if method == "PATCH" else "application/json"
        url = f"{server.address}/v1/secret/{prefix}/a"
        root.session.request(method, url, data=body and json.dumps(body), headers=headers).raise_for_status()
        metadata = root.read("secret/metadata/a")["data"]
        listed = root.adapter.get("/v1/secret/metadata/", params={"list": "true", "exclude_deleted": "true"})
        authors = {name: [each["created_by"], each["deleted_by"]] for name, each in metadata["versions"].items()}
        observed.append([method, prefix, metadata["last_updated_by"], authors, listed["data"]["keys"]])
    environment = clean_environment(server.home, {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token})
    table = subprocess.check_output([program, "kv", "metadata", "get", "secret/a"], env=environment, text=True)
    observed.append([line for line in table.splitlines() if "_by " in line])
    return json.loads(json.dumps(observed).replace(ann["entity_id"], "ENTITY"))


def test_version_authors_and_exclude_deleted_match_vault():
    vault = find_program("vault", "vault")
    with running_dev({"CHECKPOINT_DISABLE": "1"}, vault) as reference, running_dev() as server:
        assert record_authors(server, BINARY) == record_authors(reference, vault)
