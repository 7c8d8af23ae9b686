"""The broker of `strongroom run`: a proxy on loopback for one program, and that program's environment."""

import hmac
import os
import re
import secrets
import ssl
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from strongroom_client.common.paths import is_directory, list_matching, path_exists
from strongroom_client.common.tls import Verification, create_client_context
from strongroom_client.decoding import decode_document
from strongroom_client.session import Session
from strongroom_node.broker.caller import Caller, RequestRecord
from strongroom_node.broker.config import Service, parse_local_config
from strongroom_node.broker.dialer import connect, describe_error
from strongroom_node.broker.errors import BrokerFailed, Cause, RelayFailed
from strongroom_node.broker.headers import parse_proxy_password
from strongroom_node.broker.listener import Listener, bind_socket
from strongroom_node.broker.manifest import PEM_CERTIFICATE, Manifest, is_tool_ca_variable
from strongroom_node.broker.remote import RemoteBroker
from strongroom_node.broker.sources import SecretSources
from strongroom_node.broker.streams import join_streams
from strongroom_node.broker.targets import Authority

if TYPE_CHECKING:
    from strongroom_node.broker.interceptor import Interceptor

OPEN_FILES_MIN: Final = 1024
"""What the limits on connections assume. The default of macOS is 256."""

_HASHED_NAME: Final = re.compile(r"[0-9a-f]{8}\.[0-9]+")
"""The files that OpenSSL reads in a directory of CAs."""

_TunnelServer = Callable[[Caller, Authority], Awaitable[None]]


@asynccontextmanager
async def open_broker(
    source: str, session: Session, token: str, *, find_effect: Callable[[str], str], warn: Callable[[str], None]
) -> AsyncIterator[dict[str, str]]:
    """Serve the broker of a file, or relay to that of a URL, and yield the program's variables. Raises BrokerFailed.

    `session` reads a file's secrets, and a URL gets `token`. `find_effect` tells how a variable controls a program.
    """

    def warn_about_internal_error(record: RequestRecord) -> None:
        if record.error is not None and record.error.cause is Cause.INTERNAL_ERROR:
            warn(f"{record.error}: {record.error.detail}")

    serve_tunnel: _TunnelServer
    async with AsyncExitStack() as cleanup:
        if "://" in source:
            remote = RemoteBroker(source, session.settings, token)
            manifest = await remote.fetch_manifest()
            serve_tunnel = remote.serve_tunnel
        else:
            sources = SecretSources(session, warn)
            cleanup.push_async_callback(sources.close)
            interceptor = _create_interceptor(_load_services(Path(source)), sources)
            cleanup.callback(interceptor.close)
            await interceptor.check_keys()
            manifest = interceptor.manifest
            serve_tunnel = interceptor.serve_tunnel
        for name in sorted(manifest.placeholder_names):
            if effect := find_effect(name):
                raise BrokerFailed(f"the broker's env cannot list {name}, which {effect}")
        _raise_file_limit()
        password = secrets.token_hex(16)
        listener = Listener(partial(_serve_program, password, manifest, serve_tunnel), warn_about_internal_error)
        bundle_path = _write_bundle([*_list_trusted_roots(), manifest.ca_pem], cleanup)
        tool_variables = _write_tool_bundles(manifest.ca_pem, cleanup)
        listening_socket = cleanup.enter_context(bind_socket(Authority("127.0.0.1", 0)))
        await cleanup.enter_async_context(listener.serve(listening_socket))
        proxy_url = f"http://broker:{password}@127.0.0.1:{listening_socket.getsockname()[1]}"
        yield tool_variables | manifest.build_variables(proxy_url, bundle_path, os.environ)


async def _serve_program(password: str, manifest: Manifest, serve_tunnel: _TunnelServer, caller: Caller) -> None:
    request = await caller.receive_request()
    authority = caller.parse_connect(request)
    if not hmac.compare_digest(parse_proxy_password(request), password):  # other users can reach the port too
        raise RelayFailed(Cause.PASSWORD_REQUIRED, "the proxy's password is wrong; use HTTPS_PROXY as it was set")
    caller.mark_authorized()
    if authority in manifest.authorities:
        await serve_tunnel(caller, authority)
    else:
        with closing(await connect(authority)) as target:
            await join_streams(await caller.accept_tunnel(), target)


def _raise_file_limit() -> None:
    """Raise the limit on open files only as far as needed, because the program inherits it."""
    if sys.platform != "win32":
        import resource  # noqa: PLC0415 -- Windows lacks it

        soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft_limit < OPEN_FILES_MIN:
            with suppress(OSError, ValueError):  # a system call filter may deny it
                resource.setrlimit(resource.RLIMIT_NOFILE, (min(OPEN_FILES_MIN, hard_limit), hard_limit))


def _load_services(path: Path) -> Sequence[Service]:
    if path.name.lower() == ".strongroom.hcl":
        raise BrokerFailed("a project file cannot configure a broker, because a clone would choose where keys go")
    try:
        return parse_local_config(decode_document(path.read_bytes(), "the file"))
    except (OSError, ValueError) as error:
        raise BrokerFailed(f"{path}: {describe_error(error)}") from error


def _create_interceptor(services: Sequence[Service], sources: SecretSources) -> Interceptor:
    try:
        from strongroom_node.broker.interceptor import Interceptor  # noqa: PLC0415 -- loads cryptography
    except ImportError as error:
        message = 'a local broker needs the package "cryptography", which Intel Macs lack. Install it, or use a URL'
        raise BrokerFailed(message) from error
    return Interceptor(services, sources)


def _write_tool_bundles(ca_pem: str, cleanup: AsyncExitStack) -> dict[str, str]:
    """Return a replacement for each inherited variable that selects a tool's CAs.

    The tool keeps its own CAs, which it needs for other hosts. A value that is no path, such as conda's `true`, stays.
    """
    return {
        name: _write_bundle([*_read_certificates(path), ca_pem], cleanup)
        for name, path in os.environ.items()
        if is_tool_ca_variable(name) and path_exists(path, on_error=False)
    }


def _write_bundle(certificates: Sequence[str], cleanup: AsyncExitStack) -> str:
    try:
        directory = cleanup.enter_context(
            tempfile.TemporaryDirectory(prefix="strongroom-broker-", ignore_cleanup_errors=True)
        )
        path = Path(directory, "bundle.pem")
        path.write_text("".join(f"{pem.strip()}\n" for pem in certificates), "ascii")
    except OSError as error:
        raise BrokerFailed(f"the broker cannot write a temporary file: {describe_error(error)}") from error
    return str(path)


def _list_trusted_roots() -> list[str]:
    """List the CAs that this process trusts, in PEM."""
    paths = ssl.get_default_verify_paths()  # these follow SSL_CERT_FILE and SSL_CERT_DIR
    roots = [pem for path in (paths.cafile, paths.capath) if path for pem in _read_certificates(path)]
    if sys.platform == "win32":
        context = create_client_context(Verification.FULL, has_own_cas=False)
        roots += map(ssl.DER_cert_to_PEM_cert, context.get_ca_certs(binary_form=True))
    return list(dict.fromkeys(roots))


def _read_certificates(location: str) -> list[str]:
    """Read the PEM certificates of a file or a directory of CAs. Whatever else is there, such as a key, is left out."""
    path = Path(location)
    files = [path]
    with suppress(OSError):
        if is_directory(path):
            files = [file for file in list_matching(path, "*") if _HASHED_NAME.fullmatch(file.name)]
    certificates: list[str] = []
    for file in files:
        with suppress(OSError):  # OpenSSL also skips a file that it cannot read
            certificates += PEM_CERTIFICATE.findall(file.read_text("latin-1"))
    return certificates
