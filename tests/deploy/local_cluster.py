"""A scenario of `test_new_cluster.py`, which runs in its own namespaces: `local_cluster.py DIRECTORY VAULT HOST...`."""

import os
import re
import sys
from pathlib import Path

from support.servers.hosts.namespaces import start_loopback
from support.servers.hosts.shell import Shell, list_commands
from support.servers.server import BINARY


def run_local(directory, vault, *hosts):
    """Run the printed steps with the Shamir seal, and use the cluster with Vault's CLI through HAProxy."""
    start_loopback()
    shell = Shell(directory, {"PATH": f"{directory}/bin:{BINARY.parent}:{os.environ['PATH']}"})
    for host in hosts:
        if ":" in host:
            shell.run(f"ip address add {host} dev lo nodad")
    commands = list_commands(shell.run(f"strongroom operator new-cluster -local -out='my cluster' {' '.join(hosts)}"))
    export, initialize, *unseal_commands, log_in, list_peers = commands[len(hosts) :]
    shell.run("\n".join(["exec > servers.log 2>&1", *commands[: len(hosts)], export]))
    for command in unseal_commands:
        shell.wait(f"{command.replace('operator unseal', 'status')} || [ $? = 2 ]")
    *keys, token = re.findall(r"(?m)^(?:Unseal Key \d|Initial Root Token): (.+)", shell.run(initialize))
    for command in unseal_commands:
        shell.wait(f"{command} {keys[0]}")  # a node accepts keys once it has found the cluster
        shell.run(f"{command} {keys[1]}; {command} {keys[2]}")
    shell.run(f"{log_in} {token}; {list_peers}")
    shell.wait_for_voters(len(hosts))
    shell.run("haproxy -D -f 'my cluster/haproxy.cfg'; export VAULT_ADDR=https://127.0.0.1:8200")
    shell.run(f"{vault} secrets enable kv; {vault} kv put kv/a value=1")
    assert shell.run(f"{vault} kv get -field=value kv/a").strip() == "1"
    shell.wait("grep -q kv/a 'my cluster'/*/logs/audit.log")
    listeners = {line.split()[3].rpartition(":")[0].strip("[]") for line in shell.run("ss -Hltn").splitlines()}
    assert listeners == {"127.0.0.1", *hosts}


if __name__ == "__main__":
    run_local(Path(sys.argv[1]), *sys.argv[2:])
