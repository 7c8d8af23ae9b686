"""Records that Vault 1.1.3 accepted, and the commands with which a later Vault corrects the omitted ones."""

import base64
import json
import subprocess
from contextlib import ExitStack

import pysequoia
import pytest
from support.servers.server import BINARY
from support.takeover.servers import Source, retry

pytestmark = [pytest.mark.interop, pytest.mark.slow]

CONNECTION = {
    "plugin_name": "postgresql-database-plugin",
    "connection_url": "postgresql://vault:x@127.0.0.1:1/app",
    "verify_connection": False,
}
POLICY = json.dumps({"Version": "2012-10-17", "Statement": []})


def write_old_records(source):
    source.post("sys/audit/file", type="file", options={"file_path": f"{source.directory}/audit.log"})
    for name in ("aws", "database", "pki"):
        source.post(f"sys/mounts/{name}", type=name)
    source.post("sys/mounts/kv", type="kv", options={"version": "2"})
    retry(lambda: source.post("kv/data/a", data={"value": "x"}))
    source.post("kv/config", max_versions=99999)
    source.post("database/config/stray", default_ttl="1h", **CONNECTION)
    source.post("database/config/file", **CONNECTION | {"connection_url": "postgresql://127.0.0.1:1/a?sslrootcert=/ca"})
    source.post("aws/roles/legacy", policy=POLICY)
    source.post("pki/config/crl", expiry="0s")


def rekey_with_backup(source):
    secret = pysequoia.Tsk.generate("Holder <holder@example.test>")
    pgp_keys = [base64.b64encode(bytes(secret.extract_certificate())).decode()] * 5
    nonce = source.post("sys/rekey/init", secret_shares=5, secret_threshold=2, pgp_keys=pgp_keys, backup=True)["nonce"]
    shares = [source.post("sys/rekey/update", key=key, nonce=nonce) for key in source.keys[:2]][-1]["keys"]
    messages = (pysequoia.decrypt(bytes.fromhex(share), decryptor=secret.decryptor()) for share in shares)
    source.keys = [bytes(message.bytes).decode() for message in messages]
    return source.get("sys/rekey/backup")


def list_omissions(source):
    (source.directory / "plan.hcl").write_text(
        f'storage "file" {{ path = "plan" }}\nlistener "tcp" {{ tls_disable = true }}\naudit_file_dirs = ["{source.directory}"]'
    )
    command = [BINARY, "operator", "takeover", "-format=json", "-config=plan.hcl", "-from-config=old.hcl"]
    options = {"env": source.environment, "cwd": source.directory, "capture_output": True, "text": True}
    result = subprocess.run(command, input="\n".join(source.keys[:2]), check=False, **options)
    assert result.returncode == 2, result.stderr
    return {entry["path"]: entry["reason"] for entry in json.loads(result.stdout)["omitted"]}


def test_old_records_are_carried_after_the_commands_of_the_report(tmp_path):
    with ExitStack() as stack:
        source = Source("vault_file", tmp_path, stack)
        write_old_records(source)
        source.upgrade()
        backup = rekey_with_backup(source)
        omissions = list_omissions(source)
        values = {"aws/roles/legacy": "iam_user", "database/config/file": CONNECTION["connection_url"]}
        assert omissions.keys() == values.keys()
        for path, value in values.items():
            _, *arguments = omissions[path].rpartition(" with: ")[2].replace("VALUE", value).split()
            arguments += ["verify_connection=false"] * path.startswith("database/")  # there is no database
            environment = source.environment | {"VAULT_ADDR": source.address, "VAULT_TOKEN": source.token}
            subprocess.run([source.program, *arguments], env=environment, check=True, capture_output=True)
        server = source.take_over()
        assert server.list_omitted("") == {}
        assert server.list_omitted("", "changed").keys() >= {"kv/config", "database/config/stray", "pki/config/crl"}
        assert (list(server.get("sys/audit")), server.get("kv/data/a")["data"]) == (["file/"], {"value": "x"})
        assert server.get("sys/rekey/backup") == backup
        assert server.get("aws/roles/legacy")["credential_type"] == "iam_user"
