"""The Helm values start a cluster that survives the documented upgrade and a renewal of its certificate."""

import os
import re
import shlex
import ssl
import subprocess
from contextlib import ExitStack, suppress

import pytest
from support.harness.clusters.cluster import Node, NoResponse
from support.harness.polling import wait_for
from support.servers.databases.postgres import running_postgres
from support.servers.helm.release import ADMIN_PASSWORD, DEPLOY, PODS, read_commands, running_release
from support.servers.server import clean_environment, stop


def passes_probes(release, node):
    paths = [release.manifests.container[name]["httpGet"]["path"] for name in ("readinessProbe", "livenessProbe")]
    with suppress(NoResponse):
        return all(node.request("GET", path.removeprefix("/v1/")).status == 200 for path in paths)
    return False


def replace_pods(release, directory, variables):
    """Run the command of the upgrade guide, with a `kubectl` that passes its arguments on to the release."""
    guide = (DEPLOY.parent / "docs/reference/upgrades.md").read_text()
    (command,) = re.findall(r"(?m)^strongroom (operator roll .* kubectl .*)", guide)
    (directory / "bin/kubectl").write_text('#!/bin/sh\necho kubectl "$@"\n')
    (directory / "bin/kubectl").chmod(0o755)
    environment = clean_environment(directory, {**variables, "PATH": f"{directory}/bin:{os.environ['PATH']}"})
    with subprocess.Popen(["vault", *shlex.split(command)], env=environment, stdout=subprocess.PIPE, text=True) as roll:
        try:
            for line in roll.stdout:
                if line.startswith("kubectl "):
                    release.run(line)
            assert roll.wait() == 0
        finally:
            stop(roll)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("storage_name", ["raft", "postgresql"])
def test_pods_start_are_replaced_and_reload_their_certificate(tmp_path, storage_name):
    with ExitStack() as stack:
        database_url = stack.enter_context(running_postgres()).url if storage_name == "postgresql" else ""
        release = stack.enter_context(running_release(tmp_path))
        release.secrets["vault-database"] = {"url": database_url}
        release.run(read_commands(f"values-{storage_name}.yml")[-1])
        ca = release.secrets["vault-tls"]["ca.crt"]
        context = ssl.create_default_context(cadata=ca)
        nodes = [Node(pod, tmp_path, release.ports[pod, "8200"], 0, context=context) for pod in PODS]
        read_log = (tmp_path / "vault-0/log").read_text
        wait_for(lambda: all(passes_probes(release, node) for node in nodes), read_log)
        login = nodes[0].request("POST", "auth/userpass/login/admin", {"password": ADMIN_PASSWORD})
        token = login.body["auth"]["client_token"]

        def list_instances():
            members = nodes[0].request("GET", "sys/ha-status", token=token).body.get("nodes", ())
            return {member["node_id"]: member["instance_id"] for member in members if member["hostname"]}

        wait_for(lambda: tuple(list_instances()) == PODS, list_instances)
        old_instances = list_instances()
        replace_pods(
            release, tmp_path, {"VAULT_ADDR": nodes[0].address, "VAULT_TOKEN": token, "VAULT_CACERT_BYTES": ca}
        )
        assert tuple(list_instances()) == PODS
        assert list_instances().items().isdisjoint(old_instances.items())
        wait_for(lambda: [labels["vault-active"] for labels in release.labels.values()].count("true") == 1, read_log)

        release.renew_certificate()
        certificate = release.secrets["vault-tls"]["tls.crt"]
        wait_for(lambda: all(ssl.get_server_certificate((node.host, node.port)) == certificate for node in nodes))
