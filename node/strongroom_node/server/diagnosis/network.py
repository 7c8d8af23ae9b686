"""Checks of the node's listeners, their certificates, and its advertised addresses."""

import datetime as dt
import errno
import time
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from cryptography import x509

from strongroom_node.config.addresses import split_address
from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.http.server.sockets import bind_tcp
from strongroom_node.http.server.tls import TLSInvalid, create_tls_context, find_first_to_expire
from strongroom_node.server.certificates import is_self_signed, load_stored_certificate
from strongroom_node.server.diagnosis.finding import Finding, failure, warning
from strongroom_node.server.listeners import build_listener_settings
from strongroom_node.server.plan import WILDCARD_HOSTS
from strongroom_node.storages.raft_settings import extract_dial_address

EXPIRY_WARNING_DAYS: Final = 30
"""A certificate that expires within this many days should be renewed, as most CAs also recommend."""

_STANDALONE_TYPES: Final = frozenset({"file", "inmem"})


def check_listeners(config: ServerConfig) -> Iterator[Finding]:
    """Check that each TCP listener can bind its addresses and has a usable certificate."""
    is_standalone = config.storage is None or config.storage.type in _STANDALONE_TYPES
    for number, listener in enumerate(listener for listener in config.listeners if listener.type == "tcp"):
        has_cluster_port = number == 0 and not is_standalone
        for address in (listener.address, *((listener.cluster_address,) if has_cluster_port else ())):
            yield from _check_bind(address)
        is_certificate_created_at_startup = (
            listener.tls_pki_path and load_stored_certificate(Path(listener.tls_cert_file)) is None
        )
        if listener.uses_acme:
            certificate = load_stored_certificate(Path(listener.tls_cert_file))
            is_certificate_created_at_startup = certificate is None or is_self_signed(certificate)
        if not listener.tls_disable and not is_certificate_created_at_startup:
            yield from _check_certificate(listener, _parse_host(config.api_addr))
    if any(listener.uses_acme for listener in config.listeners):
        yield from _check_acme(config)


def _check_acme(config: ServerConfig) -> Iterator[Finding]:
    """Check the ACME settings and the challenge ports, and report the last errors. The CA is not contacted."""
    from strongroom_node.server.acme.settings import load_acme_settings  # noqa: PLC0415 -- rarely needed
    from strongroom_node.server.acme.state import load_state  # noqa: PLC0415 -- as above

    try:
        settings_by_address = load_acme_settings(config.listeners)
    except ConfigInvalid as error:
        yield failure("listener", str(error), "Correct this error. It prevents the server from starting.")
        return
    for host, port in sorted({settings.challenge_address for settings in settings_by_address.values()}):
        yield from _check_bind(f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
    for address, settings in settings_by_address.items():
        try:
            reason = load_state(settings.state_file).describe_error(time.time())
        except OSError as error:
            reason = str(error)
        if reason:
            repair = f"Correct the cause. To order without the delay, delete {settings.state_file}, and send a SIGHUP."
            yield warning(f"listener {address}", f"the certificate was not renewed: {reason}", repair)


def _check_bind(address: str) -> Iterator[Finding]:
    component = f"listener {address}"
    (host, port) = split_address(address)
    try:
        for bound_socket in bind_tcp(host, port):
            bound_socket.close()
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            repair = f"Expected if this server is running. Otherwise find the process: ss -ltnp 'sport = :{port}'"
            yield warning(component, "the address is already in use", repair)
        else:
            text = f"the address cannot be bound: {error.strerror}"
            yield failure(component, text, "Use a local address, and a port that the server's user may bind.")


def _check_certificate(listener: ListenerConfig, public_host: str) -> Iterator[Finding]:
    component = f"listener {listener.address}"
    settings = build_listener_settings(listener, 0.0).tls
    try:
        if settings is not None:
            create_tls_context(settings)
        chain = x509.load_pem_x509_certificates(Path(listener.tls_cert_file).read_bytes())
        first_to_expire = find_first_to_expire(chain)
    except (TLSInvalid, OSError, ValueError) as error:
        yield failure(component, str(error), "Install a valid certificate and key that the server's user can read.")
        return
    now = dt.datetime.now(dt.UTC)
    certificate = chain[0]
    not_after = certificate.not_valid_after_utc
    repair = f"Renew {listener.tls_cert_file}, then send the server a SIGHUP."
    if listener.tls_pki_path:
        repair = "Start the server and unseal it: it requests a new one automatically."
    elif listener.uses_acme:
        repair = "Start the server: it orders a new one automatically."
    is_renewed_automatically = listener.tls_pki_path or listener.uses_acme
    if not_after <= now:
        yield failure(component, f"the certificate expired on {not_after:%Y-%m-%d}, so clients cannot connect", repair)
    elif certificate.not_valid_before_utc > now:
        text = f"the certificate is not valid before {certificate.not_valid_before_utc:%Y-%m-%d %H:%M} UTC"
        yield failure(component, text, "Check the clock of this machine: timedatectl")
    elif not_after <= now + dt.timedelta(days=EXPIRY_WARNING_DAYS) and not is_renewed_automatically:
        yield warning(component, f"the certificate expires on {not_after:%Y-%m-%d}", repair)
    chain_not_after = first_to_expire.not_valid_after_utc
    if chain_not_after < min(not_after, now + dt.timedelta(days=EXPIRY_WARNING_DAYS)):
        text = f"the CA {first_to_expire.subject.rfc4514_string()} is valid only until {chain_not_after:%Y-%m-%d}"
        yield warning(component, text, f"Replace the chain in {listener.tls_cert_file}, then send the server a SIGHUP.")
    if public_host and not is_valid_for_host(certificate, public_host):
        text = f"the certificate is not valid for {public_host}, the host in api_addr"
        yield warning(component, text, "Issue a certificate for that name, or change api_addr.")


def is_valid_for_host(certificate: x509.Certificate, host: str) -> bool:
    """Return whether a certificate is valid for a host. A `*` matches only the first label (RFC 6125, section 6.4)."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return False
    try:
        return ip_address(host) in names.get_values_for_type(x509.IPAddress)
    except ValueError:
        dns_names = {name.lower() for name in names.get_values_for_type(x509.DNSName)}
        return not dns_names.isdisjoint({host.lower(), "*." + host.lower().partition(".")[2]})


def _parse_host(address: str) -> str:
    """Return the host of a URL or a bare address, or an empty string if it has none or is malformed."""
    try:
        url = urlsplit(address if "://" in address else f"//{address}")
        port = url.port
    except ValueError:
        return ""
    return "" if port == 0 else url.hostname or ""


def check_addresses(config: ServerConfig) -> Iterator[Finding]:
    """Check `api_addr` and `cluster_addr`, which are advertised to other nodes and redirected clients."""
    is_standalone = config.storage is None or config.storage.type in _STANDALONE_TYPES
    has_tls = any(listener.type == "tcp" and not listener.tls_disable for listener in config.listeners)
    for name, address in (("api_addr", config.api_addr), ("cluster_addr", config.cluster_addr)):
        if is_standalone and not address:
            continue
        repair = f"Set {name} to the address at which other machines reach this node."
        if not address:
            yield warning("address", f"{name} is not set, and other nodes need it", repair)
        elif _parse_host(address) in WILDCARD_HOSTS:
            yield warning("address", f"{name} is {address}, which clients cannot connect to", repair)
    if not is_standalone:
        yield from _check_cluster_port(config)
    if config.api_addr.startswith("http://") and has_tls:
        yield warning("address", "api_addr uses http, but the listener has TLS enabled", "Change the scheme to https.")


def _check_cluster_port(config: ServerConfig) -> Iterator[Finding]:
    """Compare the port of `cluster_addr` with the bound cluster port.

    `cluster_addr` does not affect where the node listens, which is the API port plus one by default.
    """
    first_listener = next((listener for listener in config.listeners if listener.type == "tcp"), None)
    if first_listener is None or not _parse_host(config.cluster_addr):
        return
    host, port = split_address(first_listener.cluster_address)
    advertised_port = int(extract_dial_address(config.cluster_addr).rpartition(":")[2])
    api_ports = {listener.port for listener in config.listeners if listener.type == "tcp"}
    if port == first_listener.port and host == first_listener.host:
        text = f"the listener's cluster_address is its API address, {first_listener.address}"
        yield failure("address", text, f"Remove cluster_address, or give it another port, such as {port + 1}.")
    elif advertised_port != port and advertised_port in api_ports:
        text = f"cluster_addr advertises port {advertised_port}, which is the API port; the cluster port is {port}"
        address = extract_dial_address(config.cluster_addr).rpartition(":")[0]
        yield warning("address", text, f'Set cluster_addr = "https://{address}:{port}".')
    elif advertised_port != port:
        text = f"cluster_addr advertises port {advertised_port}, but this node listens on {port}"
        setting = f'cluster_address = "{host}:{advertised_port}"'
        repair = f"Unless that port is forwarded, set {setting} in the listener."
        yield warning("address", text, repair)
