"""The machines that "Deploy a cluster" requires: a workstation with HAProxy, three hosts, a KMS key and a bucket."""

import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager

import botocore.session
from botocore.config import Config
from support.harness.manual import PROJECT, Step
from support.harness.polling import wait_for
from support.harness.problems import MACHINE_CODES
from support.servers.hosts.host import Host
from support.servers.hosts.shell import Shell
from support.servers.package import build_package

PAGE = PROJECT / "docs/operations/new-cluster.md"
WORKSTATION = "secrets.example.com"
NODES = ("one.example.com", "two.example.com", "three.example.com")
_AWS_ADDRESS = "http://192.0.2.10:5000"
_AWS_VARIABLES = {
    "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_KMS_ENDPOINT": _AWS_ADDRESS, "AWS_ENDPOINT_URL_S3": _AWS_ADDRESS,
}  # fmt: skip


def upload_package(host: Host, directory: str = "/root") -> None:
    package = build_package("deb")
    host.upload(package, f"{directory}/{package.name}")


@contextmanager
def running_aws(workstation: Host, nodes: Sequence[Host]) -> Iterator[None]:
    """Run moto at the workstation's address, and give all machines its credentials."""
    workstation.run("export " + " ".join(f"{name}={value}" for name, value in _AWS_VARIABLES.items()))
    for node in nodes:
        workstation.run(f"env | grep ^AWS_ | ssh {node.name} install -D -m 0600 /dev/stdin /etc/strongroom/environment")
    command = [sys.executable, "-m", "moto.server", "-H", workstation.address, "-p", "5000"]
    with workstation.entered_network():
        moto = subprocess.Popen(command, env=_AWS_VARIABLES, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        workstation.wait(f"curl -s {_AWS_ADDRESS}/moto-api/")
        with workstation.entered_network(), _connect("kms") as kms, _connect("s3") as s3:
            kms.create_alias(AliasName="alias/strongroom", TargetKeyId=kms.create_key()["KeyMetadata"]["KeyId"])
            s3.create_bucket(Bucket="backups", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
        yield
    finally:
        moto.kill()
        moto.wait()


def deploy_cluster(workstation: Host, generate: Step, start: Step, log_in: Step) -> None:
    """Run three steps of the page, and wait where it tells the operator to."""
    workstation.run_step(generate)
    workstation.run_step(start)
    for name in (*NODES, WORKSTATION):
        workstation.wait(f"strongroom status -address=https://{name}:8200")
    workstation.run_step(log_in)
    workstation.wait('[ "$(strongroom read -field=ready sys/drill)" = true ]')
    status = "sys/storage/raft/snapshot-auto/status/offsite"
    workstation.wait(f'[ "$(strongroom read -field=verified_result {status})" = good ]')


def read_problems(shell: Shell) -> list[str]:
    """Return the lines that `operator health` prints for each problem, except for a busy machine and restarts.

    The tests kill the same node several times within minutes.
    """
    code, output = shell.try_run("strongroom operator health")
    entries = re.findall(r"(?m)^(?:CRITICAL|WARNING|UNKNOWN).*\n(?: .*\n)+", output)
    assert code == (4 if "CRITICAL" in output else 3 if entries else 0), output
    return [entry for entry in entries if entry.split()[1] not in {*MACHINE_CODES, "node_restarting"}]


def wait_until_healthy(shell: Shell) -> None:
    wait_for(lambda: not read_problems(shell), lambda: read_problems(shell))


def _connect(service: str):
    session = botocore.session.get_session()
    session.set_credentials("test", "test")
    return closing(session.create_client(service, "eu-west-1", endpoint_url=_AWS_ADDRESS, config=Config(proxies={})))
