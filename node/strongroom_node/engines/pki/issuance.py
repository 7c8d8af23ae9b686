"""The single code path from an approved request to a signed certificate."""

import msgspec

from strongroom_node.engines.pki.batch import Steps
from strongroom_node.engines.pki.engine import ISSUING_CERTIFICATES, LoadedIssuer, PKIEngine, load_issuer
from strongroom_node.engines.pki.inventory import (
    build_storage_entries,
    extract_indexed_names,
    normalize_index_names,
    put_certificate,
)
from strongroom_node.engines.pki.records import CertificateURLs, Role
from strongroom_node.engines.pki.role_policy import CertificateRequest, evaluate_request, is_expensive_to_evaluate
from strongroom_node.engines.pki.url_templates import resolve_issuer_urls
from strongroom_node.engines.pki.x509.algorithms import RSASignatureOptions
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.csr import CSR
from strongroom_node.engines.pki.x509.serials import generate_serial
from strongroom_node.engines.pki.x509.signer import CASigner, IssuedCertificate
from strongroom_node.engines.pki.x509.template import ApprovedRequest, build_leaf_template
from strongroom_node.engines.pki.x509.validity import RuleViolation, ValidityLimits
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.intents import Write
from strongroom_node.sdk.request import Request
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView


class SigningIssuer(msgspec.Struct, frozen=True):
    """An issuer that may sign certificates, as resolved at the time `now`, with its signer, chain and URLs."""

    issuer_id: str = msgspec.field(name="name")
    issuer: LoadedIssuer
    signer: CASigner
    chain: list[LoadedIssuer] = msgspec.field(name="way")
    """The issuer's CA chain, from the issuer itself to its root."""
    urls: CertificateURLs = msgspec.field(name="addresses")
    """The AIA, CRL and OCSP URLs, with their templates expanded."""
    now: int


def resolve_signing_issuer(engine: PKIEngine, reference: str) -> SigningIssuer:
    """Resolve an issuer reference for signing. Raise BadRequest if it is unknown or cannot issue certificates."""
    issuer_id = engine.find_issuer(reference)
    issuer = engine.get_issuer(issuer_id)
    signer, urls = (
        engine.get_signer(issuer_id, issuer, ISSUING_CERTIFICATES),
        resolve_issuer_urls(engine, issuer_id, issuer),
    )
    return SigningIssuer(issuer_id, issuer, signer, engine.get_chain(issuer), urls, engine.now())


async def select_issuer(engine: PKIEngine, request: Request, fallback: str = "default") -> SigningIssuer:
    """Return the issuer that a request names in its path or body, else `fallback`. Raises RequestError.

    Policies restrict issuers through the path `issuer/<ref>/...`. On paths without that prefix, Vault also takes
    `issuer_ref` from the body, which would bypass such a policy. The caller therefore needs access to the prefixed path
    too.
    """
    reference = request.get("issuer_ref", "")
    if request.relative.startswith("issuer/"):
        return resolve_signing_issuer(engine, reference)
    if reference in {"", "default"}:
        return resolve_signing_issuer(engine, fallback)
    if engine.find_issuer(reference) != engine.get_issuer_directory().find(fallback):
        path = f"issuer/{reference}/{request.relative.removeprefix('root/')}"
        if not await engine.system.is_allowed_at(request, path):
            raise PermissionDenied(
                f"permission denied: setting issuer_ref in the request body requires a policy that allows {path}"
            )
    return resolve_signing_issuer(engine, reference)


async def evaluate_against_role(
    engine: PKIEngine, role: Role, cert_request: CertificateRequest, display_name: str, limits: ValidityLimits, now: int
) -> ApprovedRequest | tuple[RuleViolation, ...]:
    """Call `evaluate_request`, in a thread if there are many names or patterns to compare."""
    if is_expensive_to_evaluate(role, cert_request):
        return await engine.system.run_blocking(evaluate_request, role, cert_request, display_name, limits, now)
    return evaluate_request(role, cert_request, display_name, limits, now)


def sign_certificate(
    signing_issuer: SigningIssuer,
    role: Role,
    approved: ApprovedRequest,
    public_key: bytes,
    role_and_requester: tuple[str, str],
    verbatim_csr: CSR | None = None,
) -> Steps[tuple[IssuedCertificate, Write | None]]:
    """Sign an approved certificate for a DER public key, and return it with a function that stores it.

    The function is None if the role sets `no_store`. A caller that also stores a lease must do so in the same
    transaction; otherwise a crash could leave a certificate without its lease.

    The subject and extensions of `verbatim_csr` are copied.

    This is a generator (`Steps`), so that `batch.py` can run each step for several requests together.
    """
    template = build_leaf_template(role, approved, signing_issuer.urls, verbatim_csr)
    yield None
    options = RSASignatureOptions(role.signature_bits, role.use_pss)
    issued = yield from signing_issuer.signer.sign_certificate(
        template, generate_serial(signing_issuer.now), public_key, options
    )
    if role.no_store:
        return issued, None
    index_names = (
        normalize_index_names(approved.hosts, approved.addresses)
        if verbatim_csr is None
        else extract_indexed_names(ParsedCertificate(issued.der))
    )
    entries = build_storage_entries(issued, signing_issuer.issuer_id, index_names, *role_and_requester)

    def store_certificate(tx: Transaction) -> None:
        require_unrevoked_issuer(tx, signing_issuer.issuer_id)
        put_certificate(tx, entries)

    return issued, store_certificate


def require_unrevoked_issuer(store: StorageView | Transaction, issuer_id: str) -> None:
    """Raise BadRequest if the issuer was revoked between signing a certificate and storing or returning it."""
    if ISSUING_CERTIFICATES not in load_issuer(store, issuer_id).stored.usage:
        raise BadRequest("the issuer was revoked during the request; nothing was issued")
