"""The certificate record: a file beside a template's destination that maps `pkiCert` certificates to their requests.

A certificate does not show the role or the arguments of its request, and a file may hold several certificates or only
parts of one. The record omits private keys and keystores, which stay only where the template puts them.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import quote, unquote

import msgspec

from strongroom_client.common.paths import path_exists
from strongroom_node.agent.atomic_file import build_hidden_path, read_regular_file
from strongroom_node.agent.errors import describe_error
from strongroom_node.agent.template import PEMBundle, PKICertificate, Result
from strongroom_node.agent.template.certificates import find_private_key
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS


class CertificateNotReusable(Exception):
    """The agent cannot reuse a certificate that it rendered earlier.

    The message gives the reason. It is empty if no destination file exists yet.
    """


@dataclass(frozen=True, slots=True)
class _Record:
    certificates: tuple[PEMBundle, ...]
    files: tuple[str, ...]
    """The files that the template wrote, which may hold the private keys. Percent-encoded, as JSON needs UTF-8."""


def build_record_path(destination: str) -> Path:
    """Return the path of a destination's record."""
    return build_hidden_path(Path(destination), "pkicert")


def encode_record(destination: str, result: Result) -> bytes:
    """Return the record of the certificates that a template evaluation used, or empty bytes if none is reusable."""
    outputs = (result.output, *(write.contents for write in result.writes))
    certificates = tuple(
        replace(bundle, private_key="", keystore=b"")
        for bundle in result.certificates
        if not bundle.private_key or any(find_private_key(output, bundle.key_digest) for output in outputs)
    )
    if not certificates:
        return b""
    paths = dict.fromkeys((destination, *(write.path for write in result.writes)))
    files = tuple(quote(os.fsencode(Path(path).absolute())) for path in paths)
    return msgspec.json.encode(_Record(certificates, files))


def restore_certificate(request: PKICertificate, request_digest: str) -> PEMBundle:
    """Return the latest certificate for a request, with its key and its keystore if files hold them.

    This does blocking I/O. Raises CertificateNotReusable, or LocalError for invalid keystore arguments.
    """
    records: list[_Record] = []
    reason = ""
    for destination in request.destinations:
        if not path_exists(destination, follow_symlinks=False, on_error=True):  # the reason then names the error
            continue
        try:
            records.append(_read_record(destination))
        except CertificateNotReusable as error:  # this destination may belong to another request
            reason = str(error)
    bundles = [
        bundle for record in records for bundle in record.certificates if bundle.request_digest == request_digest
    ]
    if not bundles:
        if records and not reason:
            reason = "the path, the arguments or the server changed, or the key is not stored as PEM"
        raise CertificateNotReusable(reason)
    bundle = max(bundles, key=lambda bundle: bundle.not_after)
    if request.has_keystore:
        from strongroom_node.agent import keystores  # noqa: PLC0415 - most agents never need it

        bundle = keystores.restore_keystore(bundle, keystores.parse_options(request), _read_files(records))
    for contents in _read_files(records):
        if key := find_private_key(contents, bundle.key_digest):
            return replace(bundle, private_key=key)
    return bundle


def _read_files(records: Iterable[_Record]) -> Iterator[bytes]:
    """Yield the contents of each readable file that the templates wrote."""
    for path in (unquote(path, errors="surrogateescape") for record in records for path in record.files):
        with suppress(OSError):
            yield read_regular_file(Path(path))[0]


def _read_record(destination: str) -> _Record:
    path = build_record_path(destination)
    try:
        contents, status = read_regular_file(path)
        record = msgspec.json.decode(contents, type=_Record)
    except OSError as error:
        raise CertificateNotReusable(f"cannot read the certificate record: {describe_error(error)}") from None
    except JSON_ERRORS:
        raise CertificateNotReusable(f"{path} is corrupt") from None
    # A forged record could make the agent copy any private key that it can read, or install another CA.
    if status.st_uid != os.geteuid():
        raise CertificateNotReusable(f"{path} is owned by another user")
    return record
