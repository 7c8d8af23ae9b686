"""Decide which files a run creates, updates or leaves alone, and stage them."""

import secrets
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from datetime import datetime
from importlib import import_module
from pathlib import Path
from typing import Final

from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.manual_links import find_manual_root
from strongroom_node.cli.new_cluster import certificates, templates
from strongroom_node.cli.new_cluster.certificates import CAChain, PrivateKey
from strongroom_node.cli.new_cluster.directory import EXECUTABLE, PRIVATE, PUBLIC, OutputDirectory
from strongroom_node.cli.new_cluster.hosts import Host, parse_host
from strongroom_node.cli.new_cluster.seal_config import SealStanzas, parse_seal_config
from strongroom_node.cli.new_cluster.settings import CA_FILE, CA_KEY_FILE, PASSWORD_FILE, SEAL_FILE, ClusterSettings

_SYSTEMD_FILES: Final = {
    "strongroom.service": PUBLIC,
    "sysusers.conf": PUBLIC,
    "needrestart.conf": PUBLIC,
    "install.sh": EXECUTABLE,
    "strongroom-diagnose": EXECUTABLE,
}


@dataclass(frozen=True, slots=True)
class InputFile:
    """A file that a flag names."""

    name: str
    content: bytes = field(repr=False)


def _read_template(name: str) -> str:
    return Path(find_manual_root(), "deploy", name).read_text("utf-8")


class ClusterGenerator:
    """Stages the files of one run in an output directory. Methods raise UsageFailed or OSError."""

    def __init__(
        self,
        directory: OutputDirectory,
        settings: ClusterSettings,
        now: datetime,
        *,
        seal_config: InputFile | None,
        ca_cert: InputFile | None,
        ca_key: InputFile | None,
    ) -> None:
        self._directory = directory
        self._now = now
        self.settings = settings
        self.seal = self._load_seal(seal_config)
        self.expiry_by_host: dict[str, datetime] = {}
        self._ca, self._ca_key = self._load_ca(ca_cert, ca_key)

    def stage_files(self, renewed_hosts: Collection[str]) -> None:
        """Stage every file that is missing or out of date."""
        stanzas = [self.seal.text] if self.seal.text else []
        if self.settings.initializes_itself:
            stanzas.append(self._build_initialize_stanza())
        for node in self.settings.nodes:
            self._stage_node(node, stanzas)
            self._stage_certificate(node, is_renewal=node.name in renewed_hosts)
        for name, text in {
            "haproxy.cfg": templates.render_haproxy(_read_template("balancers/haproxy.cfg"), self.settings),
            "prometheus.yml": templates.render_prometheus(_read_template("monitoring/prometheus.yml"), self.settings),
            "rules.yml": _read_template("monitoring/rules.yml"),
        }.items():
            self._directory.stage_file(name, text.encode())

    def _read_stored_file(self, name: str, *, is_key: bool = False) -> InputFile | None:
        content = self._directory.read_key(name) if is_key else self._directory.read(name)
        return None if content is None else InputFile(str(self._directory.path / name), content)

    def _load_seal(self, requested: InputFile | None) -> SealStanzas:
        if not self.settings.has_seal_config:
            return SealStanzas()
        stored = self._read_stored_file(SEAL_FILE)
        file = requested or stored
        if file is None:
            raise UsageFailed(f"{self._directory.path / SEAL_FILE} is missing; specify -seal-config again")
        if stored is None:
            self._directory.stage_secret(SEAL_FILE, file.content)
        elif stored.content != file.content:
            raise UsageFailed(
                f"{file.name} differs from {stored.name}. Nodes cannot unseal with another seal; "
                "for new credentials or a seal migration, edit the second file and omit -seal-config"
            )
        return parse_seal_config(file.content, file.name, _read_template("systemd/server.hcl"))

    def _load_ca(self, requested: InputFile | None, key_file: InputFile | None) -> tuple[CAChain, PrivateKey | None]:
        stored = self._read_stored_file(CA_FILE)
        # Without its own file, the CA is still known from a node's copy, and must not be replaced by a new one.
        for name in self.settings.hosts:
            stored = stored or self._read_stored_file(f"{name}/{CA_FILE}")
        file = requested or stored
        if file is None:
            if key_file is not None:
                raise UsageFailed("-ca-key needs -ca-cert")
            key_file = InputFile(CA_KEY_FILE, self._directory.stage_secret(CA_KEY_FILE, certificates.generate_key()))
            root_key = certificates.parse_key(key_file.content, key_file.name)
            file = InputFile(CA_FILE, certificates.create_ca(root_key, self._now))
        ca = CAChain(file.content, file.name)
        if stored is not None and CAChain(stored.content, stored.name).root.public_key() != ca.root.public_key():
            raise UsageFailed(f"{file.name} has another root CA than {stored.name}, which the nodes and clients trust")
        self._directory.stage_file(CA_FILE, ca.pem)
        key_file = key_file or self._read_stored_file(CA_KEY_FILE, is_key=True)
        if key_file is None:
            return ca, None
        key = certificates.parse_key(key_file.content, key_file.name)
        ca.check_key(key)
        return ca, key

    def _build_initialize_stanza(self) -> str:
        if not self.seal.is_auto_unseal:
            raise UsageFailed("-initialize needs auto-unseal; specify -seal-config")
        if not self.settings.password_hash:
            passwords = import_module("strongroom_node.auth.userpass.passwords")
            password = self._directory.stage_secret(PASSWORD_FILE, secrets.token_hex(16).encode())
            if not 0 < len(password) <= passwords.PASSWORD_BYTES_MAX or not password.decode().isprintable():
                raise UsageFailed(f"{self._directory.path / PASSWORD_FILE} must have 1 to 72 bytes and no line break")
            self.settings = replace(self.settings, password_hash=passwords.hash_password(password.decode()).decode())
        return templates.render_initialize(_read_template("compose/config/initialize.hcl"), self.settings.password_hash)

    def _stage_node(self, node: Host, stanzas: list[str]) -> None:
        directory = self._directory
        template = _read_template("systemd/server.hcl")
        config = templates.render_server(template, self.settings, node, directory.path / node.name)
        directory.stage_directory(node.name)
        directory.stage_file(f"{node.name}/server.hcl", "\n".join([config, *stanzas]).encode(), PRIVATE)
        directory.stage_file(f"{node.name}/{CA_FILE}", self._ca.pem)
        if self.settings.is_local:
            directory.stage_directory(f"{node.name}/data")
            directory.stage_directory(f"{node.name}/logs")
        else:
            for name, mode in _SYSTEMD_FILES.items():
                directory.stage_file(f"{node.name}/{name}", _read_template(f"systemd/{name}").encode(), mode)

    def _stage_certificate(self, node: Host, *, is_renewal: bool) -> None:
        name = f"{node.name}/tls.pem"
        if self._directory.is_edited(name):
            self._directory.edited_files.append(name)
            return
        key_name = f"{node.name}/tls.key"
        key = certificates.parse_key(self._directory.stage_secret(key_name, certificates.generate_key()), key_name)
        hosts = [node, parse_host(self.settings.balancer)] if self.settings.balancer else [node]
        pem = self._directory.read(name)
        if pem is None or is_renewal or certificates.parse_certificates(pem, name)[0].public_key() != key.public_key():
            if self._ca_key is None:
                raise UsageFailed(f"the certificate of {node.name} needs the CA's key; specify -ca-key")
            pem = self._ca.issue_certificate(self._ca_key, key, hosts, self._now)
        certificate = certificates.parse_certificates(pem, name)[0]
        if not certificates.has_names(certificate, hosts):
            raise UsageFailed(f"the certificate of {node.name} lacks the balancer's name; add -renew, for all hosts")
        self._directory.stage_file(name, pem)
        self.expiry_by_host[node.name] = certificate.not_valid_after_utc
