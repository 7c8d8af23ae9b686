"""Log in with a client certificate, and renew the resulting tokens."""

from collections.abc import Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from strongroom_node.auth.cert import ocsp, rejections
from strongroom_node.auth.cert.constraints import CertificateNames, decode_extensions, satisfies_constraints
from strongroom_node.auth.cert.engine import CertEngine, LoadedRole
from strongroom_node.auth.cert.records import CRLS, REVOCATION_MARKER_KEY, ROLES, StoredCRL
from strongroom_node.auth.cert.trust import CertificateUntrusted, Chain, complete_pinned_chain
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.concurrency.record_scan import RecordScan
from strongroom_node.sdk.crypto.certificates import PARSE_ERRORS, ensure_parsed
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.login import Login, Renewal, require_same_policies
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

PUBLIC_KEY_HASH_FIELD: Final = "public_key"
KEY_IDS_FIELD: Final = "key_ids"
"""Internal data field with the subject and authority key IDs. Migrated tokens may have it instead of the key hash."""


class RoleMatch(NamedTuple):
    """A role that matches a certificate, and the chain from that certificate to the role's CA."""

    name: str
    loaded_role: LoadedRole
    chain: Chain


async def login(engine: CertEngine, request: Request) -> Response | None:
    """Log in with the requested role, or with the first role that matches the client certificate."""
    chain = _parse_client_chain(request)
    match = await _find_matching_role(engine, chain, str(request.get("name", "")).lower())
    role = match.loaded_role.role
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    leaf = chain[0]
    metadata = _build_metadata(match, leaf)
    return Response(
        login=Login(
            alias=metadata["common_name"],
            alias_metadata=metadata if engine.get_config().enable_identity_alias_metadata else {},
            display_name=role.display_name,
            metadata=metadata,
            internal={PUBLIC_KEY_HASH_FIELD: hash_public_key(leaf)},
            token=role.token,
            records=(ROLES.prefix + match.name, REVOCATION_MARKER_KEY),
        )
    )


async def renew(engine: CertEngine, request: Request) -> Response | None:
    """Renew a token if the client presents the same key and the role still accepts it. Otherwise raise BadRequest."""
    token = request.auth
    name = "" if token is None else token.meta.get("cert_name", "")
    loaded_role = engine.get_role(name) if name else None
    if token is None or loaded_role is None:
        raise BadRequest("failed to renew entry: the role no longer exists")
    if not engine.get_config().disable_binding:
        chain = _parse_client_chain(request)
        await _find_matching_role(engine, chain, name)
        if not _is_same_client(request.secret_data, token.meta, chain[0]):
            raise BadRequest(
                "failed to renew entry: client identity during renewal not matching client identity used during login"
            )
    params = loaded_role.role.token
    require_same_policies(token, params)
    return Response(login=Renewal(token=params))


def _is_same_client(internal: Mapping[str, Any], metadata: Mapping[str, str], leaf: x509.Certificate) -> bool:
    """Return whether a certificate identifies the client that logged in.

    Key IDs are optional, and a CA may copy them from a CSR, so the common name must match as well.
    """
    if KEY_IDS_FIELD not in internal:
        return internal.get(PUBLIC_KEY_HASH_FIELD) == hash_public_key(leaf)
    key_ids = [_format_key_id(leaf, x509.SubjectKeyIdentifier), _format_key_id(leaf, x509.AuthorityKeyIdentifier)]
    return list(internal[KEY_IDS_FIELD]) == key_ids and metadata.get("common_name", "") == _get_common_name(leaf)


def _get_common_name(leaf: x509.Certificate) -> str:
    return next(iter(CertificateNames(leaf).common_names), "")


def _parse_client_chain(request: Request) -> Chain:
    """Return the client's certificate and intermediates. Raise BadRequest if they are missing or malformed."""
    if not request.client_certificate:
        raise rejections.build_no_certificate_error()
    try:
        encoded_chain = (request.client_certificate, *request.client_chain)
        return tuple(ensure_parsed(x509.load_der_x509_certificate(der)) for der in encoded_chain)
    except PARSE_ERRORS:
        raise BadRequest("the client certificate cannot be parsed") from None


async def _find_matching_role(engine: CertEngine, chain: Chain, name: str) -> RoleMatch:
    """Return the first matching role, trying only `name` if it is set. Raise BadRequest if none matches."""
    requested_role = engine.get_role(name) if is_name(name) else None
    roles = await engine.load_roles() if not name else {name: requested_role} if requested_role is not None else {}
    now = engine.system.now()
    matches = await engine.system.run_blocking(match_roles, roles, chain, datetime.fromtimestamp(now, UTC))
    revoked_chains: set[Chain] = set()  # many roles may share a CA
    ocsp_failure = ""
    async for match in iter_time_sliced(matches):
        if match.chain in revoked_chains:
            continue
        role = match.loaded_role.role
        if role.ocsp_enabled and len(match.chain) > 1:
            query = ocsp.OCSPQuery(
                match.chain[0], match.chain[1], match.loaded_role.responders, role.ocsp_this_update_max_age
            )
            cache_size = engine.get_config().ocsp_cache_size
            try:
                if not await ocsp.passes_ocsp_check(engine.web_client, role, query, engine.ocsp_cache, now, cache_size):
                    continue
            except ocsp.OCSPStatusUnknown as error:
                ocsp_failure = str(error)
                continue
        revoking_crls = RecordScan(engine.view, CRLS.prefix, CRLS.decode, select=partial(_is_revoked, match.chain))
        await revoking_crls.load()
        if revoking_crls.finish() or _is_revoked_by_pki_mount(engine, match.chain):
            revoked_chains.add(match.chain)
            continue
        current_role = engine.get_role(match.name)  # the role may have changed or been deleted during the checks
        if current_role is not None and current_role.role == role:
            return match
    raise rejections.build_no_match_error(ocsp_failure)


def match_roles(roles: Mapping[str, LoadedRole], chain: Chain, now: datetime) -> list[RoleMatch]:
    """Return the roles that match a certificate, shortest chain first. Raise BadRequest if no role trusts it.

    Each distinct CA bundle is verified once, however many roles share it, and takes up to a few milliseconds.
    """
    leaf, *intermediates = chain
    chains: dict[str, Chain] = {}
    reasons = [""]
    for ca_bundle, loaded_role in {candidate.role.certificate: candidate for candidate in roles.values()}.items():
        try:
            chains[ca_bundle] = loaded_role.trust_anchors.verify_chain(leaf, tuple(intermediates), now)
        except CertificateUntrusted as error:
            reasons.append(str(error))
    if not chains:
        raise rejections.build_untrusted_error(max(reasons, key=bool))
    matches = [
        RoleMatch(name, loaded_role, chains[loaded_role.role.certificate])
        for name, loaded_role in roles.items()
        if loaded_role.role.certificate in chains and satisfies_constraints(loaded_role.role, leaf)
    ]
    return [_add_issuers_if_pinned(match) for match in sorted(matches, key=lambda match: len(match.chain))]


def _add_issuers_if_pinned(match: RoleMatch) -> RoleMatch:
    """Complete the chain of a directly trusted certificate from its role, because a client could omit the issuers."""
    if len(match.chain) > 1:
        return match
    certificates = (*match.loaded_role.certificates, *match.loaded_role.responders)
    return match._replace(chain=complete_pinned_chain(match.chain[0], certificates))


def _is_revoked(chain: Chain, crl: StoredCRL) -> bool:
    return any(crl.is_revoked(certificate) for certificate in chain)


def _is_revoked_by_pki_mount(engine: CertEngine, chain: Chain) -> bool:
    certificates = [certificate.public_bytes(Encoding.DER) for certificate in chain]
    return engine.system._is_any_certificate_revoked(certificates)  # noqa: SLF001 -- not for plugins


def hash_public_key(leaf: x509.Certificate) -> str:
    """Return the SHA-256 of the public key. A new certificate for the same key identifies the same client."""
    digest = hashes.Hash(hashes.SHA256())
    digest.update(leaf.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    return digest.finalize().hex()


def _build_metadata(match: RoleMatch, leaf: x509.Certificate) -> dict[str, str]:
    """Build the token metadata. OIDs are written with dashes, because dots separate the parts of a template."""
    extension_values = decode_extensions(leaf)
    allowed = match.loaded_role.role.allowed_metadata_extensions
    return {
        **{oid.replace(".", "-"): extension_values[oid] for oid in allowed if oid in extension_values},
        "authority_key_id": _format_key_id(leaf, x509.AuthorityKeyIdentifier),
        "cert_name": match.name,
        "common_name": _get_common_name(leaf),
        "serial_number": str(leaf.serial_number),
        "subject_key_id": _format_key_id(leaf, x509.SubjectKeyIdentifier),
    }


def _format_key_id(leaf: x509.Certificate, kind: type[x509.AuthorityKeyIdentifier | x509.SubjectKeyIdentifier]) -> str:
    try:
        key_identifier = leaf.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return ""
    return (key_identifier.key_identifier or b"").hex(":")


PATHS = (
    Path(
        "login",
        fields={"name": Text("Name of the role to log in with. Default: try all roles.")},
        update=login,
        unauthenticated=True,
        help="Log in with the TLS client certificate.",
    ),
)
