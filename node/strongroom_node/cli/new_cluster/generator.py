"""Decide which files a run creates, updates or leaves alone, and stage them."""

import secrets
from collections.abc import Collection, Iterator
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Final

from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.manual_links import find_manual_root
from strongroom_node.cli.new_cluster import certificates, templates
from strongroom_node.cli.new_cluster.directory import (
    EXECUTABLE,
    PRIVATE,
    PUBLIC,
    InputFile,
    OutputDirectory,
    decode_text,
)
from strongroom_node.cli.new_cluster.hosts import Host
from strongroom_node.cli.new_cluster.listener_ca import CARequest, stage_ca
from strongroom_node.cli.new_cluster.seal_config import SealStanzas, join_stanzas, parse_seal_config
from strongroom_node.cli.new_cluster.settings import PASSWORD_FILE, SEAL_FILE, ClusterSettings
lazy from strongroom_node.auth.userpass.passwords import PASSWORD_BYTES_MAX, hash_password

_SYSTEMD_FILES: Final = {
    "strongroom.service": PUBLIC,
    "sysusers.conf": PUBLIC,
    "needrestart.conf": PUBLIC,
    "install.sh": EXECUTABLE,
    "strongroom-diagnose": EXECUTABLE,
}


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
        ca_request: CARequest,
    ) -> None:
        self._directory = directory
        self._now = now
        self.settings = settings
        self.seal = self._load_seal(seal_config)
        self.expiry_by_host: dict[str, datetime] = {}
        self._is_improved_by_host: dict[str, bool] = {}
        self._ca = stage_ca(directory, settings, ca_request, now)

    def stage_files(self, renewed_hosts: Collection[str]) -> None:
        """Stage every file that is missing or out of date."""
        stanzas = [self.seal.text] if self.seal.text else []
        if self.settings.initializes_itself:
            stanzas.append(self._build_initialize_stanza())
        for node in self.settings.nodes:
            self._stage_node(node, stanzas)
            self._stage_certificate(node, is_renewal=node.name in renewed_hosts)
        if self._is_improved_by_host and not any(self._is_improved_by_host.values()):
            raise UsageFailed(
                f"renewing {', '.join(self._is_improved_by_host)} gains no time, because the CA expires on "
                f"{self._ca.issuer.expiry:%Y-%m-%d}; {certificates.CA_REPLACEMENT_ADVICE}"
            )
        for name, text in {
            "haproxy.cfg": templates.render_haproxy(_read_template("balancers/haproxy.cfg"), self.settings),
            "prometheus.yml": templates.render_prometheus(_read_template("monitoring/prometheus.yml"), self.settings),
            "rules.yml": _read_template("monitoring/rules.yml"),
        }.items():
            self._directory.stage_file(name, text.encode())

    def iter_ca_warnings(self) -> Iterator[str]:
        """Describe the defects of the CA that will issue future certificates."""
        ca = self._ca.trusted[-1]
        for defect in ca.iter_strictness_defects():
            yield f"{defect}. Clients that verify strictly, such as Python 3.13 and later, will reject the nodes."
        if ca.expiry < self._now + certificates.NODE_LIFETIME:
            yield f"The CA expires on {ca.expiry:%Y-%m-%d}. Before then, {certificates.CA_REPLACEMENT_ADVICE}."

    def _load_seal(self, requested: InputFile | None) -> SealStanzas:
        if not self.settings.has_seal_config:
            return SealStanzas()
        stored = self._directory.read_input(SEAL_FILE)
        file = requested or stored
        if file is None:
            raise UsageFailed(f"{self._directory.path / SEAL_FILE} is missing; specify -seal-config again")
        if stored is None:
            self._directory.stage_secret(SEAL_FILE, file.content)
        elif decode_text(stored.content, stored.name) != decode_text(file.content, file.name):
            raise UsageFailed(
                f"{file.name} differs from {stored.name}. Nodes cannot unseal with another seal; "
                "for new credentials or a seal migration, edit the second file and omit -seal-config"
            )
        return parse_seal_config(file.content, file.name, _read_template("systemd/server.hcl"))

    def _build_initialize_stanza(self) -> str:
        if not self.seal.is_auto_unseal:
            raise UsageFailed("-initialize needs auto-unseal; specify -seal-config")
        if not self.settings.password_hash:
            password = self._directory.stage_secret(PASSWORD_FILE, secrets.token_hex(16).encode())
            is_printable = password.decode(errors="surrogateescape").isprintable()
            if not 0 < len(password) <= PASSWORD_BYTES_MAX or not is_printable:
                raise UsageFailed(
                    f"{self._directory.path / PASSWORD_FILE} must have 1 to 72 bytes of UTF-8, "
                    "and no line break or byte-order mark"
                )
            self.settings = replace(self.settings, password_hash=hash_password(password.decode()).decode())
        return templates.render_initialize(_read_template("compose/config/initialize.hcl"), self.settings.password_hash)

    def _stage_node(self, node: Host, stanzas: list[str]) -> None:
        directory = self._directory
        template = _read_template("systemd/server.hcl")
        config = templates.render_server(template, self.settings, node, directory.path / node.name)
        directory.stage_directory(node.name)
        directory.stage_file(f"{node.name}/server.hcl", join_stanzas([config, *stanzas]).encode(), PRIVATE)
        if self.settings.is_local:
            directory.stage_directory(f"{node.name}/data")
            directory.stage_directory(f"{node.name}/logs")
        else:
            for name, mode in _SYSTEMD_FILES.items():
                directory.stage_file(f"{node.name}/{name}", _read_template(f"systemd/{name}").encode(), mode)

    def _stage_certificate(self, node: Host, *, is_renewal: bool) -> None:
        name = f"{node.name}/tls.pem"
        pem = self._directory.read(name)
        if self._directory.is_edited(name):
            if pem and self._is_superseded(pem, name):
                raise UsageFailed(f"{name} was edited, and needs the other root CA; replace it, or move it away")
            self._directory.edited_files.append(name)
            return
        key_name = f"{node.name}/tls.key"
        key = certificates.parse_key(self._directory.stage_secret(key_name, certificates.generate_key()), key_name)
        if (
            pem is None
            or certificates.parse_certificates(pem, name)[0].public_key() != key.public_key()
            or self._is_superseded(pem, name)
        ):
            pem = self._issue_certificate(node, key)
        elif is_renewal:
            old_pem = pem
            pem = self._issue_certificate(node, key)
            self._is_improved_by_host[node.name] = self._is_improvement(node, old_pem, pem)
        certificate = certificates.parse_certificates(pem, name)[0]
        if not certificates.has_names(certificate, self.settings.list_names(node)):
            raise UsageFailed(f"the certificate of {node.name} lacks the balancer's name; add -renew, for all hosts")
        self._directory.stage_file(name, pem)
        self.expiry_by_host[node.name] = certificate.not_valid_after_utc

    def _is_superseded(self, pem: bytes, name: str) -> bool:
        """Check whether a certificate needs the root that this step of a rotation must not use."""
        if self._ca.superseded is None:
            return False
        chain = certificates.parse_certificates(pem, name)
        return self._ca.superseded.has_issued_any(chain) and not self._ca.issuer.is_root_of(chain)

    def _issue_certificate(self, node: Host, key: certificates.PrivateKey) -> bytes:
        if self._ca.key is None and self._ca.superseded is not None:
            raise UsageFailed(
                f"the certificate of {node.name} needs the key of {self._ca.issuer.name!a}; specify -ca-key"
            )
        if self._ca.key is None:
            raise UsageFailed(
                f"the certificate of {node.name} needs the CA's key; specify -ca-key. "
                "If it is lost, change the root with -rotate-ca=trust"
            )
        return self._ca.issuer.issue_certificate(self._ca.key, key, self.settings.list_names(node), self._now)

    def _is_improvement(self, node: Host, old_pem: bytes, pem: bytes) -> bool:
        """Check whether a renewed certificate gains time, a name or another issuer."""
        old_certificate, *old_issuers = certificates.parse_certificates(old_pem, node.name)
        return (
            self._ca.issuer.expiry > old_certificate.not_valid_after_utc
            or not certificates.has_names(old_certificate, self.settings.list_names(node))
            or certificates.parse_certificates(pem, node.name)[1:] != old_issuers
        )
