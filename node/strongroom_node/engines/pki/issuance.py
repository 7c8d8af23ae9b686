"""The single code path from an approved request to a signed certificate."""

import msgspec

from strongroom_node.engines.pki.batch import Steps
from strongroom_node.engines.pki.engine import ISSUING, OpenIssuer, PKIEngine, open_issuer
from strongroom_node.engines.pki.inventory import entries_of, found_by, names_of, put_certificate
from strongroom_node.engines.pki.paths.urls import addresses_of
from strongroom_node.engines.pki.records import Addresses, Role
from strongroom_node.engines.pki.role_policy import Allowed, Asked, decide, is_expensive
from strongroom_node.engines.pki.x509.certificate import Certificate
from strongroom_node.engines.pki.x509.csr import CSR
from strongroom_node.engines.pki.x509.serials import new_serial
from strongroom_node.engines.pki.x509.signer import Issued, Signer, SigningWay
from strongroom_node.engines.pki.x509.template import leaf_contents
from strongroom_node.engines.pki.x509.validity import Limits, Refusal
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.intents import Write
from strongroom_node.sdk.request import Request
from strongroom_storage.transaction import Transaction


class Issuing(msgspec.Struct, frozen=True):
    """A snapshot of an issuer that may sign certificates, with its signer, chain and URLs. `name` is its ID."""

    name: str
    issuer: OpenIssuer
    signer: Signer
    way: list[OpenIssuer]
    addresses: Addresses
    now: int


def issuing_by(engine: PKIEngine, reference: str) -> Issuing:
    """Resolve an issuer reference for signing. Raise BadRequest if it is unknown or cannot issue certificates."""
    name = engine.find_issuer(reference)
    issuer = engine.issuer(name)
    signer, addresses = engine.signer(name, issuer, ISSUING), addresses_of(engine, name, issuer)
    return Issuing(name, issuer, signer, engine.way(issuer), addresses, engine.now())


async def select_issuer(engine: PKIEngine, request: Request, fallback: str = "default") -> Issuing:
    """Return the issuer that a request names in its path or body, else `fallback`. Raises RequestError.

    Policies restrict issuers through the path `issuer/<ref>/...`. Vault also takes `issuer_ref` from the body of the
    paths without that prefix, which would bypass such a policy, so the caller must be allowed on the prefixed path too.
    """
    reference = request.get("issuer_ref", "")
    if request.relative.startswith("issuer/"):
        return issuing_by(engine, reference)
    if reference in {"", "default"}:
        return issuing_by(engine, fallback)
    if engine.find_issuer(reference) != engine.issuers().find(fallback):
        path = f"issuer/{reference}/{request.relative.removeprefix('root/')}"
        if not await engine.system.is_allowed_at(request, path):
            raise PermissionDenied(f"permission denied: issuer_ref in the body needs a policy that allows {path}")
    return issuing_by(engine, reference)


async def evaluate_role(
    engine: PKIEngine, role: Role, asked: Asked, display_name: str, limits: Limits, now: int
) -> Allowed | tuple[Refusal, ...]:
    """Call `decide`, in a thread if there are many names or patterns to compare."""
    if is_expensive(role, asked):
        return await engine.system.run_blocking(decide, role, asked, display_name, limits, now)
    return decide(role, asked, display_name, limits, now)


def certify(
    by: Issuing, role: Role, allowed: Allowed, key: bytes, names: tuple[str, str], verbatim: CSR | None = None
) -> Steps[tuple[Issued, Write | None]]:
    """Sign an approved certificate for a DER public key, and return it with a function that stores it.

    The function is None if the role sets `no_store`. A caller that also stores a lease must do so in the same
    transaction; otherwise a crash could leave a certificate without its lease.

    `names` holds the names of the role and the requester. `verbatim` is a CSR whose subject and extensions are copied.
    """
    contents = leaf_contents(role, allowed, by.addresses, verbatim)
    yield
    way = SigningWay(role.signature_bits, role.use_pss)
    made = yield from by.signer.certificate(contents, new_serial(by.now), key, way)
    if role.no_store:
        return made, None
    found = found_by(allowed.hosts, allowed.addresses) if verbatim is None else names_of(Certificate(made.der))
    entries = entries_of(made, by.name, found, *names)

    def store(tx: Transaction) -> None:
        require_issuing(tx, by.name)
        put_certificate(tx, entries)

    return made, store


def require_issuing(tx: Transaction, issuer: str) -> None:
    """Raise BadRequest if the issuer was revoked between signing a certificate and storing it."""
    if ISSUING not in open_issuer(tx, issuer).stored.usage:
        raise BadRequest("the issuer was revoked meanwhile; nothing was issued")
