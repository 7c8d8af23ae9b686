"""Our CLI has the flags that Vault's help lists, on every command that both have, and the server accepts Vault's `-mfa`."""

import subprocess
import time

import pytest
from support.fakes.authenticator import Authenticator
from support.servers.conda import find_program
from support.servers.server import clean_environment
from support.suites.reference_names import REFERENCES, list_commands, load_recording, read_flags, read_names

from strongroom_client.settings import Settings
from strongroom_client.sync_client import SyncClient

pytestmark = pytest.mark.interop

NOT_IMPLEMENTED = {"proxy"}
EXCEPTIONS = {
    "snapshot-id": "Vault Enterprise only: reads from a loaded snapshot.",
    "disable-upgrade-migration": "Vault Enterprise only: automated upgrades.",
    "consul-auto": "`operator init` takes one node's address instead of discovering nodes through Consul.",
    "consul-service": "Belongs to -consul-auto.",
    "pprof-dump-dir": "Go profiles of the server's start; `debug` collects ours.",
    "log-level": "Only on `operator migrate`, which logs nothing.",
}
"""Flags that are rejected by name, or accepted with a warning."""


@pytest.mark.timeout(300)
def test_every_flag_of_vault_is_declared_or_a_listed_exception(tmp_path):
    missing, compatibility_flags, compared = [], set(), 0
    for words, command in list_commands():
        if words[-1] in NOT_IMPLEMENTED:
            continue
        ours = {name: flag for flag in command.list_flags() for name in (flag.name, *flag.aliases)}
        for name, takes_value in read_flags(find_program("vault", "vault"), words, tmp_path).items():
            compared += 1
            if name not in ours or (ours[name].kind not in {"bool", "*bool"}) != takes_value:
                missing.append(f"{' '.join(words)} -{name}")
            elif ours[name].compatibility:
                compatibility_flags.add(name)
    assert compared > 1500
    assert missing == []
    assert compatibility_flags == set(EXCEPTIONS)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("reference", REFERENCES)
def test_recording_matches_the_binary(reference, tmp_path):
    assert load_recording(reference) == read_names(reference, tmp_path)


def test_vaults_mfa_flag_satisfies_mfa_methods(dev_server, tmp_path):
    name, root = "mfa-flag", SyncClient(Settings(dev_server.address), dev_server.token)
    root.call("PUT", f"secret/data/{name}", {"data": {"k": "v"}})
    policy = f'path "secret/data/{name}" {{ capabilities = ["read"]\n mfa_methods = ["{name}"] }}'
    root.call("PUT", f"sys/policies/acl/{name}", {"policy": policy})
    root.call("PUT", f"auth/token/roles/{name}", {"allowed_entity_aliases": [name], "allowed_policies": [name]})
    auth = root.call("PUT", f"auth/token/create/{name}", {"entity_alias": name}).json()["auth"]
    fields = root.call("PUT", "identity/mfa/method/totp", {"issuer": "x", "method_name": name, "period": 3600}).data()
    secret = root.call("PUT", "identity/mfa/method/totp/admin-generate", {**fields, "entity_id": auth["entity_id"]})
    variables = {"VAULT_ADDR": dev_server.address, "VAULT_TOKEN": auth["client_token"], "CHECKPOINT_DISABLE": "1"}

    def read_secret(*flags):
        command = [find_program("vault", "vault"), "kv", "get", *flags, "-field=k", f"secret/{name}"]
        environment = clean_environment(tmp_path, variables)
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120, check=False)

    flag = f"-mfa={name}:{Authenticator(secret.data()['url'], time.time).passcode()}"
    assert "requires MFA" in read_secret().stderr
    assert read_secret(flag).stdout == "v"
    assert "code already used" in read_secret(flag).stderr
