"""Describe what the operator does after a run, with commands that can be pasted into a shell."""

import shlex
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from strongroom_node.cli.new_cluster.hosts import Host, parse_host
from strongroom_node.cli.new_cluster.settings import CA_FILE, CA_KEY_FILE, PASSWORD_FILE, CARotation, ClusterSettings


@dataclass(frozen=True, slots=True)
class NextSteps:
    """The steps that follow from the files that a run wrote."""

    program: str
    directory: Path
    settings: ClusterSettings
    written_files: Collection[str]
    new_hosts: Collection[str]
    removed_hosts: Collection[str]
    ca_rotation: CARotation | None
    is_auto_unseal: bool
    has_package: bool

    def format(self) -> str:
        """Return the numbered steps, each followed by its commands."""
        steps = enumerate(self._iter_steps(), 1)
        return "\n\n".join("\n     ".join([f"{number}. {text}", *commands]) for number, (text, *commands) in steps)

    def _quote(self, *names: str) -> str:
        return shlex.quote(str(self.directory.joinpath(*names)))

    def _iter_steps(self) -> Iterator[list[str]]:
        is_new_cluster = len(self.new_hosts) == len(self.settings.hosts)
        new_nodes = [node for node in self.settings.nodes if node.name in self.new_hosts]
        if self.removed_hosts:
            node_ids = [parse_host(host).node_id for host in self.removed_hosts]
            commands = [f"{self.program} operator raft remove-peer {node_id}" for node_id in node_ids]
            yield ["Remove each forgotten node that is still a member, and stop it:", *commands]
        yield from self._iter_start_steps()
        address = _quote_url(self.settings.nodes[0])
        export = f"export VAULT_ADDR={address} VAULT_CACERT={self._quote(CA_FILE)}"
        if is_new_cluster and self.settings.initializes_itself:
            credentials = f"username=admin password=@{self._quote(PASSWORD_FILE)}"
            key_fields = "secret_shares=5 secret_threshold=3 recovery_unseal=true"
            yield [
                "Once all nodes run, log in and create the recovery keys. Give each key to a different person:",
                export,
                f"{self.program} login -no-print -method=userpass {credentials}",
                f"{self.program} write sys/rotate/recovery/init {key_fields}",
            ]
        elif is_new_cluster:
            command = f"{self.program} operator init{' -recovery-unseal' if self.is_auto_unseal else ''}"
            yield [
                "Once the first node runs, initialize only that one. Give each key to a different person:",
                export,
                command,
            ]
        if new_nodes and not self.is_auto_unseal:
            commands = [f"{self.program} operator unseal -address={_quote_url(node)}" for node in new_nodes]
            text = (
                "Unseal each node in this order. Repeat its command with each key, by default three times.\n"
                '   A node reports "not initialized" for a few seconds, until it has found an unsealed one:'
            )
            yield [text, *([] if is_new_cluster else [export]), *commands]
        if is_new_cluster and not self.settings.initializes_itself:
            text = "Log in with the root token, and check that every node becomes a voter:"
            yield [text, f"{self.program} login -no-print", f"{self.program} operator raft list-peers"]
        if "haproxy.cfg" in self.written_files:
            yield [f"Start or reload HAProxy with {self._quote('haproxy.cfg')}."]
        if "prometheus.yml" in self.written_files or "rules.yml" in self.written_files:
            yield [f"Give Prometheus {self._quote('prometheus.yml')}, with rules.yml and ca.pem beside it."]
        yield from self._iter_ca_steps(is_new_cluster=is_new_cluster)
        if is_new_cluster:
            page = f"https://{self.settings.nodes[0].format_endpoint()}/ui/manual/operations/new-cluster.html"
            yield [f"Schedule backups and run the drills: {page}"]

    def _iter_ca_steps(self, *, is_new_cluster: bool) -> Iterator[list[str]]:
        if CA_FILE in self.written_files and not is_new_cluster:
            yield [f"Give {self._quote(CA_FILE)} to every client and to Prometheus, and make them reread it."]
        if CA_KEY_FILE in self.written_files:
            yield [f"Store {self._quote(CA_KEY_FILE)} offline. Only new hosts and renewals need it."]
        if self.ca_rotation is None:
            return
        command = f"{self.program} operator new-cluster -out={self._quote()} -rotate-ca"
        if self.ca_rotation.is_new_used:
            yield ["Once every node serves its new certificate, remove the old root CA:", f"{command}=retire"]
        else:
            text = "Once every node and client trusts both root CAs, use the new one. Add -ca-key if you supplied it:"
            yield [text, f"{command}=use"]

    def _iter_start_steps(self) -> Iterator[list[str]]:
        directories = {name.partition("/")[0] for name in self.written_files}
        hosts = [host for host in self.settings.hosts if host in directories or host in self.new_hosts]
        if hosts and not self.settings.is_local:
            commands = [f"sh {self._quote(host, 'install.sh')} root@{host}" for host in hosts]
            requirement = "SSH and systemd" if self.has_package else "Strongroom installed, unless you add -package"
            yield [f"Install the files on each host, which needs {requirement}:", *commands]
            return
        if self.new_hosts:
            commands = [f"{self.program} server -config={self._quote(host, 'server.hcl')} &" for host in self.new_hosts]
            yield ["Start the nodes:", *commands]
        if changed_hosts := [host for host in hosts if host not in self.new_hosts]:
            yield [f"Send SIGHUP to {', '.join(changed_hosts)}. Most settings other than certificates need a restart."]


def _quote_url(node: Host) -> str:
    return shlex.quote(f"https://{node.format_endpoint()}")
