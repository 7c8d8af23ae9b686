"""A takeover into real server processes, and the CLI against them."""

import subprocess

from support.servers.server import BINARY, clean_environment


def start_on_hold(cluster, snapshot_file, shares, token, *flags):
    """Take over a snapshot on the first node, and start, join and unseal all nodes."""
    first = cluster["n0"]
    (first.folder / "server.hcl").write_text(cluster.configuration(first))
    command = [BINARY, "operator", "takeover", f"-config={first.folder}/server.hcl", "-yes", *flags]
    environment = clean_environment(cluster.folder, first.environment)
    result = subprocess.run(
        [*command, f"-from-snapshot={snapshot_file}"],
        input="\n".join(shares),
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    cluster.shares, cluster.token = shares, token
    for node in cluster:
        cluster.start(node)
        cluster.unseal(node)
    if cluster.storage == "raft":
        cluster.wait(lambda: cluster.voters() == set(cluster.nodes), "all nodes vote")
    if len(cluster.nodes) > 1:
        cluster.verify_replicas()


def start_catch_up(cluster, node, snapshot_file, *flags):
    """Start the command against a node, and return its process."""
    return subprocess.Popen(
        [BINARY, "operator", "takeover", "-catch-up", f"-from-snapshot={snapshot_file}", *flags],
        env=clean_environment(cluster.folder, {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token}),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def run_catch_up(cluster, node, snapshot_file, *flags):
    """Return the command's exit code and output."""
    with start_catch_up(cluster, node, snapshot_file, *flags) as process:
        output = process.communicate()[0]
    return process.returncode, output
