"""CA key management: generate, import, rename and delete.

The key directory is the stored index of a mount's keys. It maps key IDs to names, and records the default key.
"""

from typing import Any, Final

import msgspec
from cryptography import x509

from strongroom_node.engines.pki import records, responses
from strongroom_node.engines.pki.crl_publisher import publish_missing_crls
from strongroom_node.engines.pki.engine import (
    ISSUER_DIRECTORY,
    KEY_DIRECTORY,
    KEY_PREFIX,
    LoadedKey,
    PKIEngine,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.issuer_store import (
    add_key,
    check_name,
    list_crl_sign_warnings,
    remove_from_directory,
    rename_in_directory,
)
from strongroom_node.engines.pki.pem_input import require_pem_block, require_pem_field
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.keypair import KeySpec
from strongroom_node.sdk.crypto.certificates import parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Field, Int, Text, Unsupported
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response, listing

EXTERNAL_KEY_TYPE: Final = "external-key"
_MESSAGE_LIMIT_WARNING: Final = (
    "The HSM or KMS must receive each whole CRL to sign it with this type of key, and may limit its size. AWS KMS "
    "signs at most 4096 bytes, or about 100 revoked certificates. Beyond the limit, the CRL is no longer updated, "
    "and expires. Prefer an RSA or ECDSA key."
)
MANAGED_KEY_FIELDS: Final = dict.fromkeys(
    ("managed_key_id", "managed_key_name"), Unsupported("use `kms` with external_key_ref for a key in an HSM or KMS")
)
_UNUSED_FIELDS_BY_KEY_SOURCE: Final = {
    "existing": ("key_type", "key_bits", "key_name"),
    "kms": ("key_type", "key_bits"),
}


def resolve_key(engine: PKIEngine, reference: str) -> tuple[str, LoadedKey]:
    """Resolve `default`, an ID or a name, and return the key's ID and the key. Raises BadRequest."""
    key_id = engine.get_key_directory().find(reference)
    key = None if key_id is None else engine.view.get_cached(KEY_PREFIX + key_id, LoadedKey)
    if key_id is None or key is None:
        raise BadRequest(f"unable to find PKI key for reference: {reference[:64]}")
    return key_id, key


def _describe_key(engine: PKIEngine, key_id: str, key: LoadedKey) -> dict[str, Any]:
    data = {"key_id": key_id, "key_name": engine.get_key_directory().names.get(key_id, "")}
    if key.stored.external_key_ref:
        return data | {"key_type": EXTERNAL_KEY_TYPE, "external_key_ref": key.stored.external_key_ref}
    return data | {"key_type": keypair.get_key_type(key.signing_key)}


async def generate_key(engine: PKIEngine, request: Request) -> Response | None:
    """Generate and store a key, or store the reference to an external key."""
    source = request.fields["exported"]
    if source not in {"internal", "exported", "kms"}:
        raise BadRequest('keys must be generated as "internal", "exported" or "kms"')
    key = await create_ca_key(engine, request, source)
    response = await _store_key(engine, request, key)
    response.warnings += [*list_unused_key_field_warnings(request, source), *list_message_limit_warnings(key)]
    return response


async def create_ca_key(engine: PKIEngine, request: Request, source: str) -> keypair.SigningKey:
    """Generate a key, or return the existing or external one that the request names. Raises RequestError."""
    reference = request.get("external_key_ref", "")
    if reference and source != "kms":
        raise BadRequest(f'cannot specify "external_key_ref" on "{source}"-typed generation requests; use .../kms')
    if source == "existing":
        return resolve_key(engine, request.get("key_ref"))[1].signing_key
    if source == "kms" and not reference:
        raise BadRequest('"external_key_ref" is required for kms typed key generation')
    check_name(engine.get_key_directory(), KEY_DIRECTORY, request.get("key_name", ""))
    if source == "kms":
        engine.require_active()
        return keypair.pin_external_key(reference, await engine.system.external_keys.fetch_public_key(reference))
    key_spec = keypair.parse_key_spec(request.get("key_type"), request.get("key_bits"))
    if key_spec.type == "any":
        raise BadRequest("unknown key type any")
    engine.require_active()
    return await generate_private_key(engine, key_spec)


def list_unused_key_field_warnings(request: Request, source: str) -> list[str]:
    """Return a warning if the request sets key generation fields, but uses an existing or external key."""
    unused = [name for name in _UNUSED_FIELDS_BY_KEY_SOURCE.get(source, ()) if request.fields.get(name)]
    kind = "an external" if source == "kms" else "an existing"
    return [f"{', '.join(unused)} had no effect, because {kind} key was used"] if unused else []


def list_message_limit_warnings(key: keypair.SigningKey) -> list[str]:
    """Return a warning if the key is external and cannot sign a digest, because CRLs may outgrow its provider."""
    if not isinstance(key, keypair.ExternalKey) or keypair.get_key_type(key.public) in {"rsa", "ec"}:
        return []
    return [_MESSAGE_LIMIT_WARNING]


async def generate_private_key(engine: PKIEngine, key_spec: KeySpec) -> keypair.PrivateKey:
    """Generate a private key, off the event loop for RSA and ML-DSA."""
    if key_spec.type == "rsa":
        return await engine.system.run_long(keypair.generate_key, key_spec)
    if key_spec.type == "mldsa":
        return await engine.system.run_blocking(keypair.generate_key, key_spec)
    return await engine.batch_scheduler.run(keypair.generate_key, key_spec)


async def _store_key(engine: PKIEngine, request: Request, key: keypair.SigningKey) -> Response:
    """Store a key, and build the first CRL of each issuer that was imported without this key."""
    with engine.view.transaction() as tx:
        key_id, is_new = add_key(tx, key, request.get("key_name", ""))
        name = load_directory(tx, KEY_DIRECTORY).names[key_id]
    await tx.commit()
    data = {"key_id": key_id, "key_name": name, "key_type": keypair.get_key_type(key.public_key())}
    if isinstance(key, keypair.ExternalKey):
        data["external_key_ref"] = key.reference
    elif request.relative == "keys/generate/exported":
        data["private_key"] = keypair.encode_key_pem(key, "") + "\n"
    response = Response(data=data, warnings=await publish_missing_crls(engine, key_id))
    response.warnings += list_crl_sign_warnings(engine, {key_id})
    if not is_new:
        response.warn("Key already imported, use key/ endpoint to update name.")
    return response


async def import_key(engine: PKIEngine, request: Request) -> Response | None:
    """Import a key."""
    text = require_pem_field(request, "pem_bundle", "data for import")
    require_pem_block(text, "pem_bundle", keypair.PRIVATE_KEY_PEM_LABELS, "the key cannot be read")
    try:
        blocks = [block for block in parse_pem_blocks(text) if block.label in keypair.PRIVATE_KEY_PEM_LABELS]
    except ValueError as error:
        raise BadRequest(f"the key cannot be read: {error}") from None
    if len(blocks) != 1:
        raise BadRequest(f"only a single key can be present within the pem_bundle for importing, not {len(blocks)}")
    private = await engine.system.run_blocking(keypair.parse_ca_key, blocks[0])
    return await _store_key(engine, request, private)


async def read_key(engine: PKIEngine, request: Request) -> Response | None:
    """Return a key's metadata. The private key is never returned."""
    key_id, key = resolve_key(engine, request.fields["key_ref"])
    public: Any = key.signing_key.public_key()
    identifier = x509.SubjectKeyIdentifier.from_public_key(public).digest.hex(":")
    return Response(data={**_describe_key(engine, key_id, key), "subject_key_id": identifier})


async def rename_key(engine: PKIEngine, request: Request) -> Response | None:
    """Rename a key."""
    key_id, key = resolve_key(engine, request.fields["key_ref"])
    with engine.view.transaction() as tx:
        if request.has("key_name"):
            rename_in_directory(tx, KEY_DIRECTORY, key_id, request.fields["key_name"])
    await tx.commit()
    return Response(data=_describe_key(engine, key_id, key))


async def delete_key(engine: PKIEngine, request: Request) -> Response | None:
    """Permanently delete a key. Raises BadRequest if an issuer uses it."""
    key_id = engine.get_key_directory().find(request.fields["key_ref"])
    if key_id is None:
        return None
    with engine.view.transaction() as tx:
        for issuer_id in load_directory(tx, ISSUER_DIRECTORY).names:
            if load_issuer(tx, issuer_id).stored.key == key_id:
                raise BadRequest(f"Failed to Delete Key.  Key in Use by Issuer: {issuer_id}; delete that issuer first")
        tx.delete(KEY_PREFIX + key_id)
        was_default = remove_from_directory(tx, KEY_DIRECTORY, key_id)
    await tx.commit()
    if was_default:
        return build_warning_response(
            f"Deleted key {key_id} (via key_ref {request.fields['key_ref']}); this was configured as the default key. "
            "Operations without an explicit key will not work until a new default is configured."
        )
    return None


async def list_keys(engine: PKIEngine, request: Request) -> Response | None:
    """List the IDs and names of keys."""
    directory = engine.get_key_directory()
    key_ids = directory.list_ids(*request.page)
    return listing(
        key_ids,
        {
            key_id: {"key_name": directory.names[key_id], "is_default": key_id == directory.default}
            for key_id in key_ids
        },
    )


async def read_config(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the default key."""
    return Response(data={"default": engine.get_key_directory().default})


async def write_config(engine: PKIEngine, request: Request) -> Response | None:
    """Set the default key."""
    reference = str(request.get("default", ""))
    if not reference:
        raise BadRequest("Invalid key specification; must be non-empty and can't be 'default'")
    key_id, _ = resolve_key(engine, reference)
    with engine.view.transaction() as tx:
        directory = msgspec.structs.replace(load_directory(tx, KEY_DIRECTORY), default=key_id)
        tx.put(KEY_DIRECTORY, records.encode(directory))
    await tx.commit()
    return Response(data={"default": key_id})


KEY_FIELDS: Final[dict[str, Field]] = {
    "key_type": Text(
        "Type of the new key: rsa, ec, ed25519 or mldsa.",
        default="rsa",
        common=True,
        options=("rsa", "ec", "ed25519", "mldsa"),
    ),
    "key_bits": Int("Key size in bits, or 44, 65 or 87 for mldsa; 0 for the key type's default.", default=0),
    "key_name": Text("Name of the key."),
    "external_key_ref": Text(
        "For `kms`: the key in an HSM or KMS, as `CONFIG:KEY` (see sys/external-keys).",
        alias_of=("managed_key_name", "managed_key_id"),
    ),
    **MANAGED_KEY_FIELDS,
}

PATHS = (
    Path("keys", fields=PAGE_FIELDS, list=list_keys, help="List the keys."),
    Path(
        "keys/generate/{exported}",
        fields={"exported": Text("`internal`, `exported` to return the private key once, or `kms`."), **KEY_FIELDS},
        update=generate_key,
        response_fields=responses.NEW_KEY,
        write_exposure=responses.classify_key_generation,
        help="Generate a key, or register an external key with `kms`.",
        title="Generate a key",
        shown_once=True,
    ),
    Path(
        "keys/import",
        fields={
            "key_name": Text("Name of the key."),
            "pem_bundle": Text("The private key in PEM.", secret=True, syntax="file"),
        },
        update=import_key,
        response_fields=responses.KEY,
        help="Import a key.",
    ),
    Path(
        "key/{key_ref}",
        fields={
            "key_ref": Text("`default`, or the key's id or name.", values_from="keys", label="Key"),
            "key_name": Text("Name of the key."),
        },
        read=read_key,
        update=rename_key,
        delete=delete_key,
        response_fields=responses.KEY,
        help="Read, rename or delete a key.",
    ),
    Path(
        "config/keys",
        fields={"default": Text("ID or name of the default key.", values_from="keys")},
        read=read_config,
        update=write_config,
        help="Read or set the default key.",
        title="Default key",
    ),
)
