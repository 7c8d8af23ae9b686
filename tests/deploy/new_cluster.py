"""The scenarios of `test_new_cluster.py`, which run in their own namespaces: `new_cluster.py SCENARIO DIRECTORY ...`."""

import os
import re
import socket
import ssl
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import botocore.session
from playwright.sync_api import expect
from support.harness.clients.browser import Tab, running_chromium
from support.harness.manual import PROJECT, Step, matches_output, read_steps
from support.harness.polling import wait_for
from support.servers.hosts.namespaces import create_hosts, start_loopback
from support.servers.server import BINARY

NODES = ["one.example.com", "two.example.com", "three.example.com"]
ADDED_NODE = "four.example.com"
ADDRESSES = {name: f"192.0.2.{number}" for number, name in enumerate(["secrets.example.com", *NODES, ADDED_NODE], 10)}
AWS_ADDRESS = "http://192.0.2.10:5000"
AWS_VARIABLES = {
    "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_KMS_ENDPOINT": AWS_ADDRESS, "AWS_ENDPOINT_URL_S3": AWS_ADDRESS,
}  # fmt: skip
WAIT_SECONDS = 180


class Shell:
    """Runs commands as in one terminal: exported variables stay."""

    def __init__(self, directory, **variables):
        self._directory = directory
        self._variables = {"HOME": str(directory), **variables}

    def try_run(self, commands):
        with (self._directory / "output").open("w+") as output:  # a pipe would stay open in background processes
            (self._directory / "output").unlink()
            script = f"[ ! -e exports ] || . ./exports\n{commands}\nexport -p > exports"
            code = subprocess.call(
                ["bash", "-euo", "pipefail", "-c", script], cwd=self._directory, env=self._variables,
                stdin=subprocess.DEVNULL, stdout=output, stderr=output,
            )  # fmt: skip
            output.seek(0)
            return code, output.read()

    def run(self, commands):
        code, output = self.try_run(commands)
        print(f"$ {commands}\n{output}", flush=True)
        assert code == 0
        return output

    def run_step(self, step: Step):
        assert matches_output(step.output, self.run(step.commands))

    def wait(self, command):
        wait_for(lambda: self.try_run(command)[0] == 0, lambda: f"{command}: {self.try_run(command)}", WAIT_SECONDS)

    def wait_for_voters(self, count):
        self.wait(f'[ "$(strongroom operator raft list-peers | grep -c true)" = {count} ]')


def is_aws_listening():
    with suppress(OSError), socket.create_connection(("192.0.2.10", 5000)):
        return True
    return False


def start_aws():
    """Start moto with the KMS key and the bucket that the page requires."""
    command = [sys.executable, "-m", "moto.server", "-H", "192.0.2.10", "-p", "5000"]
    subprocess.Popen(command, env=AWS_VARIABLES, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_for(is_aws_listening, lambda: "moto did not start", WAIT_SECONDS)
    os.environ.update(AWS_VARIABLES, no_proxy="*")
    session = botocore.session.get_session()
    kms = session.create_client("kms", "eu-west-1", endpoint_url=AWS_ADDRESS)
    kms.create_alias(AliasName="alias/strongroom", TargetKeyId=kms.create_key()["KeyMetadata"]["KeyId"])
    s3 = session.create_client("s3", "eu-west-1", endpoint_url=AWS_ADDRESS)
    s3.create_bucket(Bucket="backups", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})


def check_checklist(shell, expected):
    """Compare the summary of the home page's checklist, through the balancer."""
    with running_chromium() as browser:
        tab = Tab(browser.new_context(ignore_https_errors=True), "https://127.0.0.1:8200")
        tab.log_in(shell.run("strongroom print token").strip())
        tab.expect_text("No problems")
        expect(tab.page.locator("main [aria-busy=true]")).to_have_count(0)
        expect(tab.page.locator(".home-checklist summary")).to_have_text(expected)


def run_page(directory):
    shell = Shell(
        directory, PATH=create_hosts(directory, ADDRESSES), PIP_NO_INDEX="1", PIP_FIND_LINKS=str(directory / "wheels"),
        **AWS_VARIABLES,
    )  # fmt: skip
    start_aws()
    shell.run(f"git config --global 'url.file://{directory}/.insteadOf' https://HOST/")
    for host in (*NODES, ADDED_NODE):
        shell.run(f"env | grep ^AWS_ | ssh {host} install -D -m 0600 /dev/stdin /etc/strongroom/environment")

    install, generate, start, log_in, failover, recovery, *_ = read_steps(PROJECT / "docs/operations/new-cluster.md")
    for step in (install, generate, start):
        shell.run_step(step)
    for host in (*NODES, "secrets.example.com"):
        shell.wait(f"strongroom status -address=https://{host}:8200")
    shell.run_step(log_in)
    shell.wait('[ "$(strongroom read -field=ready sys/drill)" = true ]')
    shell.wait('[ "$(strongroom read -field=verified_result sys/storage/raft/snapshot-auto/status/offsite)" = good ]')
    shell.run_step(failover)
    check_checklist(shell, ["Production checklist 12 of 13 done"])
    shell.run_step(recovery)
    check_checklist(shell, [])
    shell.wait("strongroom operator health")

    check_hosts(shell, directory)
    check_second_run(shell, directory)


def check_hosts(shell, directory):
    for host in NODES:
        pid = (directory / host / "run/strongroom.pid").read_text()
        assert shell.run(f"ssh {host} ps -o user:20= -p {pid}").strip() == "strongroom"
        assert shell.run(f"ssh {host} stat -c %U:%a /etc/strongroom/tls.key").strip() == "strongroom:400"
        assert shell.run(f"ssh {host} ls /etc/strongroom").split() == [
            "ca.pem", "environment", "server.hcl", "tls.key", "tls.pem",
        ]  # fmt: skip
    # The audit log has the address of a client behind the balancer.
    shell.run(
        f'ssh {ADDED_NODE} VAULT_ADDR=$VAULT_ADDR VAULT_CACERT="$VAULT_CACERT" VAULT_TOKEN=$(strongroom print token) '
        "/opt/strongroom/bin/strongroom policy list"
    )
    shell.wait(f"grep -qF {ADDRESSES[ADDED_NODE]} */var/log/strongroom/audit.log")


def check_second_run(shell, directory):
    """Add a host and renew the certificates, with the commands that each run prints."""
    for argument in (ADDED_NODE, "-renew"):
        shell.run("\n".join(list_commands(shell.run(f"strongroom operator new-cluster -out=cluster {argument}"))))
    shell.wait_for_voters(4)
    renewed = (directory / "cluster" / NODES[0] / "tls.pem").read_text()
    wait_for(lambda: ssl.get_server_certificate((NODES[0], 8200)) == renewed)
    shell.wait("strongroom operator health")

    assert "belongs to another node" in shell.try_run(f"sh cluster/{NODES[0]}/install.sh root@{NODES[1]}")[1]
    shell.run(f"ssh {NODES[0]} 'echo // edited >> /etc/strongroom/server.hcl'")
    code, output = shell.try_run(f"sh cluster/{NODES[0]}/install.sh root@{NODES[0]}")
    assert (code, "was edited on this host" in output) == (1, True)
    shell.run(f"ssh {NODES[0]} grep edited /etc/strongroom/server.hcl")


def list_commands(output):
    return re.findall(r"(?m)^ {5}(.+)", output)


def run_local(directory, vault, *hosts):
    """Run the printed steps with the Shamir seal, and use the cluster with Vault's CLI through HAProxy."""
    start_loopback()
    shell = Shell(directory, PATH=f"{directory}/bin:{BINARY.parent}:{os.environ['PATH']}")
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
    os.umask(0o022)
    {"page": run_page, "local": run_local}[sys.argv[1]](Path(sys.argv[2]), *sys.argv[3:])
