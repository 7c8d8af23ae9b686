"""Strongroom or Vault with a plugin directory, and a client for the plugin tests."""

import hashlib
import shutil
from contextlib import contextmanager

from support.harness.clusters.cluster import PATIENT, SHAMIR, Cluster
from support.servers.conda import find_program
from support.servers.server import BINARY, create_offline_environment


def format_plugin_settings(directory):
    """Create the plugin directory, and return the configuration that names it."""
    directory.mkdir(parents=True, exist_ok=True)
    return f'\nplugin_directory = "{directory}"\n'


def install_plugin(directory, binary):
    """Copy an executable into the plugin directory, and return the fields that register it."""
    if not (directory / binary.name).exists():
        shutil.copy(binary, directory)
    return {"command": binary.name, "sha256": hashlib.sha256(binary.read_bytes()).hexdigest()}


class PluginServer:
    """One node. Requests have the root token unless they name another."""

    def __init__(self, cluster, product, directory):
        self.cluster, self.product, self.directory = cluster, product, directory
        self.node = cluster["n0"]

    def request(self, method, path, token=None, headers=None, /, **body):
        token = self.cluster.token if token is None else token
        return self.node.request(method, path, body or None, token, headers, seconds=90)

    def write(self, path, /, **body):
        return self.cluster.root(self.node, "POST", path, body, seconds=90)

    def read(self, path, method="GET"):
        return self.cluster.root(self.node, method, path, seconds=90).data

    def register(self, kind, name, binary, **fields):
        self.write(f"sys/plugins/catalog/{kind}/{name}", **install_plugin(self.directory, binary), **fields)


@contextmanager
def running_plugin_server(product, folder):
    """Run `strongroom` or `vault` on Raft until the block exits."""
    binary, directory = find_program("vault", "vault") if product == "vault" else BINARY, folder / "plugins"
    settings = format_plugin_settings(directory)
    with create_offline_environment() as environment:
        cluster = Cluster(folder, 1, SHAMIR, settings, (1, 1), binary, environment=environment | PATIENT)
        try:
            cluster.bootstrap()
            yield PluginServer(cluster, product, directory)
        finally:
            cluster.close()
