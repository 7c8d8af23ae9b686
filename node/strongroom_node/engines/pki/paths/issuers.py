"""Issuer management: read, rename, restrict usage, set the default, and delete."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.pki import records, responses
from strongroom_node.engines.pki.chains import CHAIN_LENGTH_MAX
from strongroom_node.engines.pki.engine import (
    CRL_SIGNING,
    ISSUER_DIRECTORY,
    ISSUER_PREFIX,
    ISSUING_CERTIFICATES,
    KEY_DIRECTORY,
    KEY_PREFIX,
    LoadedIssuer,
    PKIEngine,
    find_issuer,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.formats import format_chain
from strongroom_node.engines.pki.issuer_store import (
    NO_CRL_SIGN_WARNING,
    has_crl_sign,
    list_permitted_usages,
    precompute_chain_signatures,
    put_issuer,
    remove_from_directory,
    rename_in_directory,
    update_chains,
)
from strongroom_node.engines.pki.paths.urls import FIELDS as URL_FIELDS
from strongroom_node.engines.pki.paths.urls import update_urls
from strongroom_node.engines.pki.records import USAGES, CertificateURLs, Issuer, NameDirectory
from strongroom_node.engines.pki.url_templates import URL_LIST_NAMES
from strongroom_node.engines.pki.x509.algorithms import ALGORITHMS, RSASignatureOptions, select_algorithm
from strongroom_node.engines.pki.x509.keypair import get_key_spec
from strongroom_node.engines.pki.x509.validity import LEAF_NOT_AFTER_BEHAVIORS, format_timestamp
from strongroom_node.sdk.crypto.x509 import format_serial
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Field, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_warning_response, listing
from strongroom_storage.transaction import Transaction

_ALGORITHM_NAMES: Final = {name.lower(): name for name in ALGORITHMS} | {"pureed25519": "Ed25519"}


def describe_issuer(engine: PKIEngine, issuer_id: str) -> dict[str, Any]:
    """Describe an issuer and its settings in Vault's response format."""
    issuer = engine.get_issuer(issuer_id)
    stored = issuer.stored
    data: dict[str, Any] = {
        "issuer_id": issuer_id,
        "issuer_name": engine.get_issuer_directory().names.get(issuer_id, ""),
        "key_id": stored.key,
        "certificate": issuer.pem + "\n",
        "ca_chain": [text + "\n" for text in format_chain(engine, issuer)],
        "manual_chain": stored.manual_chain or None,
        "leaf_not_after_behavior": stored.leaf_not_after_behavior,
        "revocation_signature_algorithm": stored.revocation_signature_algorithm,
        "usage": ",".join(sorted({*stored.usage, "read-only"})),
        "revoked": bool(stored.revoked_at),
        "enable_aia_url_templating": stored.urls is not None and stored.urls.enable_templating,
        **{field: [] for field in URL_LIST_NAMES},
    }
    if stored.urls is not None and stored.urls.has_urls:
        data |= {field: getattr(stored.urls, field) or None for field in URL_LIST_NAMES}
    if stored.revoked_at:
        data |= {"revocation_time": stored.revoked_at, "revocation_time_rfc3339": format_timestamp(stored.revoked_at)}
    return data


async def read(engine: PKIEngine, request: Request) -> Response | None:
    """Return an issuer with its settings."""
    issuer_id = engine.find_issuer_or_raise_500(request.fields["issuer_ref"])
    return Response(data=describe_issuer(engine, issuer_id))


async def write(engine: PKIEngine, request: Request) -> Response | None:
    """Replace an issuer's settings, or with PATCH update only those provided."""
    is_patch = request.operation is Operation.PATCH
    with engine.view.transaction() as tx:
        directory = load_directory(tx, ISSUER_DIRECTORY)
        issuer_id = find_issuer(directory, request.fields["issuer_ref"])
        issuer = load_issuer(tx, issuer_id)
        permitted_usages = list_permitted_usages(issuer.certificate)
        updated = _apply_request(
            issuer.stored if is_patch else _reset_settings(issuer.stored, permitted_usages), request
        )
        if request.has("manual_chain"):
            chain = _resolve_manual_chain(request.fields["manual_chain"], directory, issuer_id)
            updated = msgspec.structs.replace(updated, manual_chain=chain)
        if updated.revoked_at and ISSUING_CERTIFICATES in updated.usage:
            raise BadRequest(
                "This issuer was revoked; unable to modify its usage to include certificate signing again. "
                "Remove issuing-certificates from `usage`."
            )
        if request.has("issuer_name") or not is_patch:
            rename_in_directory(tx, ISSUER_DIRECTORY, issuer_id, request.get("issuer_name", ""))
        put_issuer(tx, issuer_id, updated)
    await tx.commit()
    response = Response(data=describe_issuer(engine, issuer_id))
    if CRL_SIGNING in updated.usage and not has_crl_sign(issuer.certificate):
        response.warn(NO_CRL_SIGN_WARNING.format(issuer_id))
    if updated.revocation_signature_algorithm not in {"", *(algorithms := _list_algorithms(issuer))}:
        response.warn(f"revocation_signature_algorithm has no effect: this key signs with {' or '.join(algorithms)}")
    return response


def _list_algorithms(issuer: LoadedIssuer) -> list[str]:
    """Return the signature algorithms that an issuer's key can use. An EC key has only one, set by its curve."""
    key_spec = get_key_spec(issuer.certificate.public_key())
    if key_spec.type == "rsa":
        return [name for name in ALGORITHMS if "RSA" in name]
    return [select_algorithm(key_spec, RSASignatureOptions()).name]


def _reset_settings(issuer: Issuer, usage: tuple[str, ...]) -> Issuer:
    return Issuer(
        certificate=issuer.certificate, key=issuer.key, chain=issuer.chain, usage=usage, revoked_at=issuer.revoked_at
    )


def _apply_request(issuer: Issuer, request: Request) -> Issuer:
    changes: dict[str, Any] = {}
    if request.has("leaf_not_after_behavior"):
        changes["leaf_not_after_behavior"] = behavior = request.fields["leaf_not_after_behavior"]
        if behavior not in LEAF_NOT_AFTER_BEHAVIORS:
            raise BadRequest(
                "Unknown value for field `leaf_not_after_behavior`. Possible values are `err`, `truncate`, and "
                "`permit`. `always_enforce_err` applies `err` to CA and ACME certificates too."
            )
    if request.has("usage"):
        changes["usage"] = _parse_usage(request.fields["usage"]) or ("read-only",)
    if request.has("revocation_signature_algorithm"):
        algorithm = request.fields["revocation_signature_algorithm"].lower()
        changes["revocation_signature_algorithm"] = _ALGORITHM_NAMES.get(algorithm, "")
        if algorithm and algorithm not in _ALGORITHM_NAMES:
            raise BadRequest(f"Unknown signature algorithm value; valid values are {', '.join(ALGORITHMS)}")
    if any(request.has(field) for field in (*URL_LIST_NAMES, "enable_aia_url_templating")):
        urls = update_urls(issuer.urls or CertificateURLs(), request, "enable_aia_url_templating")
        changes["urls"] = None if urls == CertificateURLs() else urls
    return msgspec.structs.replace(issuer, **changes)


def _parse_usage(names: list[str]) -> tuple[str, ...]:
    usage = tuple(dict.fromkeys(names))
    if unknown := [name for name in usage if name not in USAGES]:
        raise BadRequest(f"Unable to parse specified usages: unknown name for usage: {unknown[0][:64]}")
    return usage


def _resolve_manual_chain(references: list[str], directory: NameDirectory, own_id: str) -> tuple[str, ...]:
    """Return the ids of a manual chain. `self` is the issuer being changed, unless an issuer has that name."""
    chain = tuple(
        (directory.find(reference) or own_id) if reference == "self" else find_issuer(directory, reference)
        for reference in references
    )
    if len(chain) > CHAIN_LENGTH_MAX or len(set(chain)) != len(chain):
        raise BadRequest(f"manual_chain can have at most {CHAIN_LENGTH_MAX} issuers, without duplicates")
    return chain


async def delete(engine: PKIEngine, request: Request) -> Response | None:
    """Delete an issuer. Its key and the certificates that it issued remain."""
    reference = request.fields["issuer_ref"]
    issuer_id = engine.get_issuer_directory().find(reference)
    if issuer_id is None:
        return None
    signature_checks = await precompute_chain_signatures(engine, {}, [issuer_id])
    with engine.view.transaction() as tx:
        issuer_id = find_issuer(load_directory(tx, ISSUER_DIRECTORY), reference)
        was_default = remove_issuer(tx, issuer_id)
        update_chains(tx, signature_checks)
    await tx.commit()
    if was_default:
        return build_warning_response(
            f"Deleted issuer {issuer_id} (via issuer_ref {reference}); this was configured as the default issuer. "
            "Operations without an explicit issuer will not work until a new default is configured."
        )
    return None


def remove_issuer(tx: Transaction, issuer_id: str) -> bool:
    """Delete an issuer and remove it from all manual chains. Return whether it was the default."""
    tx.delete(ISSUER_PREFIX + issuer_id)
    was_default = remove_from_directory(tx, ISSUER_DIRECTORY, issuer_id)
    for other_id in load_directory(tx, ISSUER_DIRECTORY).names:
        stored = load_issuer(tx, other_id).stored
        if issuer_id in stored.manual_chain:
            chain = tuple(chain_id for chain_id in stored.manual_chain if chain_id != issuer_id)
            put_issuer(tx, other_id, msgspec.structs.replace(stored, manual_chain=chain))
    return was_default


async def delete_root(engine: PKIEngine, _request: Request) -> Response | None:
    """Permanently delete all issuers and keys."""
    with engine.view.transaction() as tx:
        for prefix, path in ((ISSUER_PREFIX, ISSUER_DIRECTORY), (KEY_PREFIX, KEY_DIRECTORY)):
            for record_id in load_directory(tx, path).names:
                tx.delete(prefix + record_id)
            default_follows_latest_issuer = load_directory(tx, path).default_follows_latest_issuer
            tx.put(path, records.encode(NameDirectory(default_follows_latest_issuer=default_follows_latest_issuer)))
    await tx.commit()
    return None


async def list_issuers(engine: PKIEngine, request: Request) -> Response | None:
    """List the IDs and names of issuers. No token is required, so that relying parties can call this."""
    directory = engine.get_issuer_directory()
    issuer_ids = directory.list_ids(*request.page)
    issuers = {issuer_id: engine.get_issuer(issuer_id) for issuer_id in issuer_ids}
    return listing(
        issuer_ids,
        {
            issuer_id: {
                "issuer_name": directory.names[issuer_id],
                "is_default": issuer_id == directory.default,
                "key_id": issuer.stored.key,
                "serial_number": format_serial(issuer.certificate.serial_number),
            }
            for issuer_id, issuer in issuers.items()
        },
    )


async def read_config(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the default issuer."""
    return _describe_config(engine.get_issuer_directory())


def _describe_config(directory: NameDirectory) -> Response:
    return Response(
        data={"default": directory.default, "default_follows_latest_issuer": directory.default_follows_latest_issuer}
    )


async def write_config(engine: PKIEngine, request: Request) -> Response | None:
    """Set the default issuer."""
    reference = str(request.get("default", ""))
    with engine.view.transaction() as tx:
        directory = load_directory(tx, ISSUER_DIRECTORY)
        issuer_id = directory.find(reference) if reference else directory.default
        if issuer_id is None:
            raise BadRequest(
                f"Error resolving issuer reference: unable to find PKI issuer for reference: {reference[:64]}"
            )
        default_follows_latest_issuer = request.get(
            "default_follows_latest_issuer", directory.default_follows_latest_issuer
        )
        directory = msgspec.structs.replace(
            directory, default=issuer_id, default_follows_latest_issuer=default_follows_latest_issuer
        )
        tx.put(ISSUER_DIRECTORY, records.encode(directory))
    await tx.commit()
    response = _describe_config(directory)
    if issuer_id and not engine.get_issuer(issuer_id).stored.key:
        response.warn(
            "This selected default issuer has no key associated with it. Some operations like issuing certificates and "
            "signing CRLs will be unavailable with the requested default issuer until a key is imported or the default "
            "issuer is changed."
        )
    return response


_FIELDS: Final[dict[str, Field]] = {
    "issuer_ref": Text("`default`, or the issuer's id or name.", values_from="issuers", label="Issuer"),
    "issuer_name": Text("Name of the issuer."),
    "leaf_not_after_behavior": Text(
        "Behavior if a certificate would outlive the issuer: err, truncate, permit or always_enforce_err.",
        default="err",
        choices=LEAF_NOT_AFTER_BEHAVIORS,
    ),
    "usage": StringList("What the issuer may be used for: read-only, issuing-certificates, crl-signing, ocsp-signing."),
    "manual_chain": StringList(
        "CA chain to return in responses: `self`, then IDs or names. Built automatically if empty."
    ),
    "revocation_signature_algorithm": Text("Signature algorithm for CRLs. Default: chosen by the key type."),
    "enable_aia_url_templating": Bool("Whether to expand templates such as `{{issuer_id}}` in the URLs."),
    **URL_FIELDS,
}
_CONFIG_FIELDS: Final[dict[str, Field]] = {
    "default": Text("ID or name of the default issuer.", values_from="issuers"),
    "default_follows_latest_issuer": Bool("Whether each new issuer with a key becomes the default."),
}

PATHS = (
    Path("issuers", fields=PAGE_FIELDS, list=list_issuers, unauthenticated=True, help="List the issuers."),
    Path(
        "issuer/{issuer_ref}",
        fields=_FIELDS,
        read=read,
        update=write,
        patch=write,
        delete=delete,
        response_fields=responses.ISSUER,
        help="Read, update or delete an issuer.",
    ),
    Path(
        "config/issuers",
        fields=_CONFIG_FIELDS,
        read=read_config,
        update=write_config,
        help="Read or set the default issuer.",
        title="Default issuer",
    ),
    Path(
        "root/replace",
        fields={"default": Text("The issuer that becomes the default.", default="next", values_from="issuers")},
        update=write_config,
        help="Make the next root the default issuer.",
        title="Switch to the next root",
        button="Switch",
    ),
    Path("root", delete=delete_root, sudo=True, help="Delete all issuers and keys."),
)
