"""Convert login MFA: methods, enforcements and TOTP seeds.

A record is *omitted* if it cannot be converted. An enforcement is stored even if all
its methods are omitted, so that the logins that it applies to fail instead of skipping MFA.

`namespace.item(...)` converts one object atomically. Raising `Obsolete` in it drops an object that no client can use.
"""

from base64 import b32decode
from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.identity.mfa.settings import PARSERS
from strongroom_node.identity.keys import encode_name
from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.records import Enforcement, MFAMethod
from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.identity import buckets
from strongroom_node.takeover.errors import Obsolete, Omitted
from strongroom_node.takeover.fields import ProtobufFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome, Record

_METHODS_PREFIX: Final = "sys/login-mfa/method/"
_SEEDS_PREFIX: Final = "sys/mfa/totpkeys/"
_HOST_FIELDS: Final = {"duo": "api_hostname", "okta": "base_url", "pingid": "settings_file_base64"}
_ALGORITHMS: Final = {0: "SHA1", 1: "SHA256", 2: "SHA512"}


def convert_mfa(namespace: SourceNamespace) -> None:
    """Convert the methods and the enforcements."""
    for record in namespace.scan(_METHODS_PREFIX):
        with namespace.item(_build_method_path(record.name), "mfa_methods") as item:
            fields = item.read_protobuf(record)
            owner = buckets.find_record_namespace(namespace, fields.text(10))
            if owner is None:
                raise Obsolete
            method = _read_method(namespace, item, fields)
            if method.name and owner.path:
                item.report_change("clients must send its ID or its name, no longer prefixed with its namespace's path")
            item.tx.for_view(owner.components.identity.mfa.view).put(
                records.METHOD_PREFIX + method.id, records.encode(method)
            )
    for record in namespace.scan("sys/login-mfa/enforcement/", include_processed=True):
        with buckets.require_readable(record):
            _convert_enforcement(namespace, record)


def _build_method_path(method_id: str) -> str:
    return f"identity/mfa/method/{method_id}"


def _read_method(namespace: SourceNamespace, item: Item, fields: ProtobufFields) -> MFAMethod:
    """Read a method, and validate its settings as the API does."""
    method_type = fields.text(1)
    if method_type not in _READERS:
        raise Omitted("its type is not supported")
    field_number, read_settings = _READERS[method_type]
    request_fields = read_settings(fields.message(field_number)) | {"username_format": fields.text(5)}
    method_id = buckets.require_id(fields.text(3))
    try:
        settings = PARSERS[method_type](Request(Operation.UPDATE, "", fields=request_fields))
    except RequestError as error:
        # The parsers' messages contain the field's name, except those for a host.
        names = (name for name in request_fields if name in str(error))
        raise Corrections(namespace, item, "replace").build_omission(
            next(names, _HOST_FIELDS.get(method_type, "settings")),
            path=f"identity/mfa/method/{method_type}/{method_id}",
        ) from error
    return MFAMethod(id=method_id, name=fields.text(2), settings=settings)


def _read_totp_parameters(fields: ProtobufFields) -> dict[str, Any]:
    """Read the fields that a TOTP method and a seed share."""
    return {
        "period": fields.integer(2),
        "algorithm": _ALGORITHMS[fields.integer(3)],
        "digits": fields.integer(4),
        "skew": fields.integer(5),
    }


def _read_totp(fields: ProtobufFields) -> dict[str, Any]:
    fields.ignore(9)  # self-enrollment, which only Vault Enterprise implements
    return _read_totp_parameters(fields) | {
        "issuer": fields.text(1),
        "key_size": fields.integer(6),
        "qr_size": fields.integer(7),
        "max_validation_attempts": fields.integer(8),
    }


def _read_okta(fields: ProtobufFields) -> dict[str, Any]:
    return {
        "org_name": fields.text(1),
        "api_token": fields.text(2),
        "production": fields.boolean(3),
        "base_url": fields.text(4),
        "primary_email": fields.boolean(5),
    }


def _read_duo(fields: ProtobufFields) -> dict[str, Any]:
    return {
        "integration_key": fields.text(1),
        "secret_key": fields.text(2),
        "api_hostname": fields.text(3),
        "push_info": fields.text(4),
        "use_passcode": fields.boolean(5),
    }


def _read_pingid(fields: ProtobufFields) -> dict[str, Any]:
    """Rebuild the settings file that the method was created from."""
    names = {1: "use_base64_key", 3: "token", 4: "idp_url", 5: "org_alias", 6: "admin_url", 7: "authenticator_url"}
    lines = [f"{name}={fields.text(number)}" for number, name in names.items()]
    lines.append(f"use_signature={str(fields.boolean(2)).lower()}")
    return {"settings_file_base64": encode_base64("\n".join(lines).encode())}


_READERS: Final[dict[str, tuple[int, Callable[[ProtobufFields], dict[str, Any]]]]] = {
    "totp": (6, _read_totp),
    "okta": (7, _read_okta),
    "duo": (8, _read_duo),
    "pingid": (9, _read_pingid),
}
"""By method type: the protobuf field with its settings, and the function that returns them under their API names."""


def _convert_enforcement(namespace: SourceNamespace, record: Record) -> None:
    fields = ProtobufFields(record.peek())
    owner = buckets.find_record_namespace(namespace, fields.text(2))
    if owner is None:
        namespace.discard(record)
        return
    enforcement = Enforcement(
        id=fields.text(8),
        name=fields.text(1),
        mfa_method_ids=fields.texts(3),
        auth_method_accessors=fields.texts(4),
        auth_method_types=fields.texts(5),
        identity_group_ids=fields.texts(6),
        identity_entity_ids=fields.texts(7),
    )
    with owner.item(f"identity/mfa/login-enforcement/{enforcement.name}", "mfa_enforcements") as item:
        item.claim(record)
        item.track(fields)  # omit the item if a non-zero field was not read
    if not item.is_converted:
        enforcement = replace(enforcement, mfa_method_ids=())
    methods = list(filter(None, (_find_method(owner, method_id) for method_id in enforcement.mfa_method_ids)))
    _put_enforcement(owner, enforcement, methods, "")
    for other_namespace in namespace.conversion.namespaces.values():
        if (
            other_namespace is not owner
            and other_namespace.path.startswith(owner.path)
            and _may_apply_in(other_namespace, enforcement)
        ):
            _put_enforcement(
                other_namespace, enforcement, methods, f"it is a copy of the enforcement in {owner.path or 'root'}"
            )


def _find_method(namespace: SourceNamespace, method_id: str) -> MFAMethod | None:
    methods = (
        ancestor.components.identity.mfa.get_method(method_id)
        for ancestor in buckets.list_namespace_and_ancestors(namespace)
    )
    return next(filter(None, methods), None)


def _may_apply_in(descendant: SourceNamespace, enforcement: Enforcement) -> bool:
    """Return whether a descendant needs a copy of an enforcement. Only OpenBao applies enforcements to descendants."""
    identity_ids = (*enforcement.identity_entity_ids, *enforcement.identity_group_ids)
    return (
        bool(enforcement.auth_method_types)
        or not descendant.mounts_by_accessor.keys().isdisjoint(enforcement.auth_method_accessors)
        or any(identity_id.endswith(descendant.namespace.suffix) for identity_id in identity_ids)
    )


def _put_enforcement(namespace: SourceNamespace, enforcement: Enforcement, methods: list[MFAMethod], note: str) -> None:
    """Store an enforcement, and copy its methods into the namespace, since they may belong to an ancestor."""
    store = namespace.components.identity.mfa
    path = f"identity/mfa/login-enforcement/{enforcement.name}"
    if store.get_enforcement(enforcement.name):
        enforcement = replace(enforcement, name=f"{enforcement.name}-{enforcement.id}")
        namespace.report_change(path, f"another enforcement has the same name, so it is renamed to {enforcement.name}")
    with store.view.transaction() as tx:
        for method in methods:
            tx.put(records.METHOD_PREFIX + method.id, records.encode(method))
        tx.put(records.ENFORCEMENT_PREFIX + encode_name(enforcement.name), records.encode(enforcement))
    if note:
        namespace.report_change(path, note)
    if not methods:
        namespace.report_change(path, "it has no method, so the logins that it applies to fail")


def convert_totp_seeds(namespace: SourceNamespace, entity_id: str, entity: ProtobufFields) -> None:
    """Convert an entity's TOTP seeds. The entity has each seed's settings, and a separate record has its key."""
    for entry in entity.messages(10):
        method_id = entry.text(1)
        with namespace.item(f"{_build_method_path(method_id)}/{entity_id}", "mfa_seeds") as item:
            secret = item.track(ProtobufFields(entry.data(2)))
            if namespace.components.identity.mfa.get_method(method_id) is None:
                raise Obsolete
            secret.ignore(1)  # the method's name
            fields = secret.message(2)
            fields.ignore(1, 6, 8)  # the issuer, key size and account name of the enrollment
            key_records = (
                ancestor.get(f"{_SEEDS_PREFIX}{method_id}/{entity_id}")
                for ancestor in buckets.list_namespace_and_ancestors(namespace)
            )
            record = next(filter(None, key_records), None)
            inline_key = fields.text(9)
            key = inline_key if record is None else item.read_json(record).text("key")
            if not key:
                # Merging entities in Vault moves a seed's settings but not its key, so the seed was already unusable.
                raise Obsolete
            seed = TOTP(secret=b32decode(key + "=" * (-len(key) % 8)), **_read_totp_parameters(fields)).validate()
            tx = item.tx.for_view(namespace.components.identity.mfa.view)
            tx.put(f"{records.SECRET_PREFIX}{method_id}/{entity_id}", records.encode(seed))


def discard_unused_seeds(namespace: SourceNamespace) -> None:
    """Omit the seeds of omitted methods. Discard destroyed seeds, and the seeds of deleted methods and entities."""
    for record in namespace.scan(_METHODS_PREFIX, include_processed=True):
        if record.outcome == Outcome.OMITTED:
            namespace.omit(_build_method_path(record.name), "the method is omitted", f"{_SEEDS_PREFIX}{record.name}/")
    namespace.discard(_SEEDS_PREFIX)
