"""The one way from a decision to a certificate."""

import msgspec

from strongroom_node.engines.pki.addresses import addresses_of
from strongroom_node.engines.pki.constraints import Allowed
from strongroom_node.engines.pki.contents import CSR, leaf_contents
from strongroom_node.engines.pki.engine import ISSUING, OpenIssuer, PKIEngine, open_issuer
from strongroom_node.engines.pki.inventory import entries_of, found_by, names_of, put_certificate
from strongroom_node.engines.pki.records import Addresses, Role
from strongroom_node.engines.pki.serials import new_serial
from strongroom_node.engines.pki.signing import Issued, Signer, SigningWay, read_back
from strongroom_node.engines.pki.together import Steps
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.intents import Write
from strongroom_storage.transaction import Transaction


class Issuing(msgspec.Struct, frozen=True):
    """An issuer that may sign certificates, with all that the store says of it at one moment. `name` is its id."""

    name: str
    issuer: OpenIssuer
    signer: Signer
    way: list[OpenIssuer]
    addresses: Addresses
    now: int


def issuing_by(engine: PKIEngine, reference: str) -> Issuing:
    """The issuer that is meant. Raises BadRequest if there is none, or if it may not or cannot sign certificates."""
    name = engine.find_issuer(reference)
    issuer = engine.issuer(name)
    signer, addresses = engine.signer(name, issuer, ISSUING), addresses_of(engine, name, issuer)
    return Issuing(name, issuer, signer, engine.way(issuer), addresses, engine.now())


def certify(
    by: Issuing, role: Role, allowed: Allowed, key: bytes, names: tuple[str, str], verbatim: CSR | None = None
) -> Steps[tuple[Issued, Write | None]]:
    """Sign what was allowed, for a key in DER. The certificate, and what stores it; None if the role forbids that.

    Whoever has more to store, such as a lease, does it in the same transaction: else a crash between the two would
    leave a certificate without its lease.

    `names` are those of the role and of who asks; `verbatim` is a CSR whose subject and extensions are taken over.
    """
    contents = leaf_contents(role, allowed, by.addresses, verbatim)
    yield
    way = SigningWay(role.signature_bits, role.use_pss)
    made = yield from by.signer.certificate(contents, new_serial(by.now), key, way)
    checked = None if verbatim is None else read_back(made)
    if role.no_store:
        return made, None
    found = found_by(allowed.hosts, allowed.addresses) if checked is None else names_of(checked)
    entries = entries_of(made, by.name, found, *names)

    def store(tx: Transaction) -> None:
        require_issuing(tx, by.name)
        put_certificate(tx, entries)

    return made, store


def require_issuing(tx: Transaction, issuer: str) -> None:
    """Raise BadRequest if an issuer was revoked while it signed what is about to be stored."""
    if ISSUING not in open_issuer(tx, issuer).stored.usage:
        raise BadRequest("the issuer was revoked meanwhile; nothing was issued")
