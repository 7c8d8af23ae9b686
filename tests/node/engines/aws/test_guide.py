"""Vault's usual commands for the aws engine, run in one shell with our binary installed as `vault`."""

import subprocess

import pytest
from support.harness.clusters.cluster import Cluster
from support.servers.server import BINARY, clean_environment, free_port

COMMANDS = r"""
vault secrets enable aws
vault write aws/config/root \
    access_key=AKIAIOSFODNN7EXAMPLE \
    secret_key=wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY \
    region=us-west-2
vault write aws/roles/s3-readonly \
    credential_type=iam_user \
    policy_document=-<<EOF
{
  "Version": "2012-10-17",
  "Statement": [
    {
      "Effect": "Allow",
      "Action": "s3:GetObject",
      "Resource": "arn:aws:s3:::my-bucket/*"
    }
  ]
}
EOF
vault read aws/creds/s3-readonly
"""
LEASE_COMMANDS = """
lease=$(vault read -field=lease_id aws/creds/s3-readonly)
vault lease renew $lease
vault lease revoke -sync $lease
vault lease revoke -sync -prefix aws/creds
"""


@pytest.fixture
def cluster(tmp_path, aws):
    """Run three nodes that can reach only the fake AWS."""
    cluster = Cluster(tmp_path)
    nowhere = f"http://127.0.0.1:{free_port()}"
    for node in cluster:
        node.environment |= {"AWS_ENDPOINT_URL": aws.address, "HTTPS_PROXY": nowhere}
    try:
        cluster.bootstrap()
        yield cluster
    finally:
        cluster.close()


@pytest.mark.integration
def test_documented_commands_run_unchanged_through_a_standby_and_the_leader(cluster, aws, moto, tmp_path):
    (tmp_path / "vault").symlink_to(BINARY)

    def run(commands, node):
        environment = clean_environment(tmp_path, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token})
        environment["PATH"] = f"{tmp_path}:{environment['PATH']}"
        process = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", commands],
            cwd=tmp_path, check=False, env=environment, capture_output=True, text=True, timeout=200,
        )  # fmt: skip
        assert process.returncode == 0, process.stdout + process.stderr
        return process.stdout

    leader = cluster.leader()
    output = run(COMMANDS, next(node for node in cluster if node is not leader))
    for expected in ("Enabled the aws secrets engine at: aws/", "lease_duration", "access_key", "secret_key"):
        assert expected in output
    (user,) = [call["UserName"] for call in aws.calls if call["Action"] == "CreateUser"]
    key = moto.call("iam", "ListAccessKeys", UserName=user).findtext(".//{*}AccessKeyId")
    assert key in output
    run(LEASE_COMMANDS, leader)
    assert aws.actions.count("CreateUser") == aws.actions.count("DeleteUser") == 2
