"""Login MFA: methods, enforcements and TOTP seeds.

An enforcement without a method that returns gets a TOTP method without seeds, so that its logins fail.
"""

import uuid
from base64 import b32encode
from collections.abc import Iterator
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.handback.context import HandbackNamespace
from strongroom_node.handback.converters.identity import mfa_messages as messages
from strongroom_node.handback.converters.identity.names import open_identity_store, qualify_id
from strongroom_node.handback.converters.identity.references import select_groups_by_name
from strongroom_node.handback.converters.route_names import report_unroutable_name
from strongroom_node.handback.layout import Layout
from strongroom_node.identity.mfa import records
from strongroom_node.identity.mfa.records import (
    DuoSettings,
    Enforcement,
    MFAMethod,
    OktaSettings,
    PingIDSettings,
    TOTPSettings,
    WebAuthnSettings,
)
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.parsing.protobuf_messages import encode_message
from strongroom_node.takeover.errors import Obsolete, Omitted

_METHOD: Final = Layout(MFAMethod, custom="id name settings")
_TOTP: Final = Layout(
    TOTPSettings,
    copied="issuer period key_size qr_size digits skew max_validation_attempts",
    custom="algorithm",
    changed={"enable_self_enrollment": "people can no longer enroll themselves during a login"},
)
_DUO: Final = Layout(
    DuoSettings, copied="secret_key integration_key api_hostname push_info use_passcode", custom="username_format"
)
_OKTA: Final = Layout(OktaSettings, copied="org_name api_token base_url primary_email", custom="username_format")
_PINGID: Final = Layout(
    PingIDSettings,
    copied="token org_alias idp_url admin_url authenticator_url use_signature",
    custom="key username_format",
)
_WEBAUTHN: Final = Layout(
    WebAuthnSettings,
    unsupported=dict.fromkeys(
        ("rp_id", "rp_name", "allowed_origins", "challenge_key", "enrollment_method_ids"),
        "the target has no passkeys, so the method's passkeys and invitations are lost",
    ),
)
_ENFORCEMENT: Final = Layout(
    Enforcement,
    copied="id name mfa_method_ids auth_method_accessors auth_method_types",
    custom="identity_group_ids identity_entity_ids",
)

NOT_RETURNED: Final = (records.Invitation, records.Passkey, records.UsedChallenge)
"""The report omits their method, and each enforcement that has it."""

_ALGORITHMS: Final = ("SHA1", "SHA256", "SHA512")
_METHODS_PREFIX: Final = "sys/login-mfa/method/"
_BLOCKED_NAME: Final = "handback-blocked"


def convert_methods(namespace: HandbackNamespace) -> dict[str, MFAMethod]:
    """Convert the methods, and return by ID those that the namespace has in the target."""
    methods = {}
    for record in namespace.scan(f"mfa/{records.METHOD_PREFIX}"):
        with namespace.item(f"identity/mfa/method/{record.name}", "mfa_methods") as item:
            method = item.decode(record, _METHOD)
            # A takeover copies a method into the descendants that use it, but OpenBao has one index of all IDs.
            original = next(filter(None, (store.get_method(method.id) for store in _iter_ancestors(namespace))), None)
            if original not in {None, method}:
                raise Omitted("an ancestor namespace has a different method with its ID")
            if original is not None:
                methods[method.id] = method
                raise Obsolete
            if method.name and namespace.path:
                item.report_change("clients must send its ID, or its name prefixed with its namespace's path")
            item.put(_METHODS_PREFIX + method.id, _encode_method(namespace, method))
            methods[method.id] = method
    return methods


def _iter_ancestors(namespace: HandbackNamespace) -> Iterator[MFAStore]:
    return (open_identity_store(ancestor).mfa for ancestor in namespace.list_ancestors())


def _encode_method(namespace: HandbackNamespace, method: MFAMethod) -> bytes:
    config: Any
    match settings := method.settings:
        case TOTPSettings():
            algorithm = _ALGORITHMS.index(settings.algorithm)
            config = messages.TOTPConfigMessage(algorithm=algorithm, **_TOTP.encode(settings))
        case DuoSettings():
            config = messages.DuoConfigMessage(**_DUO.encode(settings))
        case OktaSettings():
            config = messages.OktaConfigMessage(**_OKTA.encode(settings))
        case PingIDSettings():
            key = encode_base64(settings.key)
            config = messages.PingIDConfigMessage(use_base64_key=key, **_PINGID.encode(settings))
    return encode_message(
        messages.MethodMessage(
            type=method.type,
            name=method.name,
            id=method.id,
            username_format=select_groups_by_name(namespace, getattr(settings, "username_format", "")),
            namespace_id=namespace.namespace.id,
            **{method.type: config},
        )
    )


def convert_enforcements(namespace: HandbackNamespace, methods: dict[str, MFAMethod]) -> None:
    """Convert the enforcements, each with those of its methods that return."""
    ancestor_ids = {other.id for store in _iter_ancestors(namespace) for other in store.iter_enforcements()}
    paths = [other.path for other in namespace.handback.namespaces.values() if other is not namespace]
    has_descendants = any(path.startswith(namespace.path) for path in paths)
    for record in namespace.scan(f"mfa/{records.ENFORCEMENT_PREFIX}"):
        with namespace.item("identity/mfa/login-enforcement/", "mfa_enforcements", is_essential=True) as item:
            enforcement = item.decode(record, _ENFORCEMENT)
            item.path += enforcement.name
            report_unroutable_name(namespace.handback, item, enforcement.name)
            method_ids = tuple(filter(methods.__contains__, enforcement.mfa_method_ids))
            if not method_ids:
                item.report_change("none of its methods returns, so the logins that it applies to fail")
            if _accepts_passkeys(namespace, enforcement):
                remedy = "only its other methods remain" if method_ids else "add another method to allow logins"
                item.omit_restriction("passkeys", f"the target cannot require a passkey; {remedy}")
            if enforcement.auth_method_types and has_descendants:
                item.report_change("its auth_method_types also apply in the namespaces below")
            if enforcement.id in ancestor_ids:  # a takeover's copy, which would replace the original in OpenBao's index
                enforcement = replace(enforcement, id=_derive_id(namespace, enforcement.id))
            _put_enforcement(namespace, replace(enforcement, mfa_method_ids=method_ids))


def _accepts_passkeys(namespace: HandbackNamespace, enforcement: Enforcement) -> bool:
    methods = map(open_identity_store(namespace).mfa.get_method, enforcement.mfa_method_ids)
    return any(method is not None and isinstance(method.settings, WebAuthnSettings) for method in methods)


def block_logins(namespace: HandbackNamespace, kind: str, identity_id: str, reason: str) -> None:
    """Make the logins of an "entity" or a "group" fail, because it loses a restriction, and report an omission.

    A policy could not do this, because a more specific rule overrides its `deny`.
    """
    name = f"{_BLOCKED_NAME}-{identity_id}"
    enforcement = Enforcement(
        id=_derive_id(namespace, name),
        name=name,
        mfa_method_ids=(),
        identity_entity_ids=(identity_id,) if kind == "entity" else (),
        identity_group_ids=(identity_id,) if kind == "group" else (),
    )
    _put_enforcement(namespace, enforcement)
    advice = f"its logins fail until you delete the login enforcement {name}"
    namespace.omit(f"identity/{kind}/id/{identity_id}", f"{reason}; {advice}")


def _derive_id(namespace: HandbackNamespace, name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"{namespace.namespace.id}/{name}"))


def _put_enforcement(namespace: HandbackNamespace, enforcement: Enforcement) -> None:
    if not enforcement.mfa_method_ids:
        method = MFAMethod(id=_derive_id(namespace, ""), name="", settings=TOTPSettings(issuer=_BLOCKED_NAME))
        namespace.put(_METHODS_PREFIX + method.id, _encode_method(namespace, method))
        enforcement = replace(enforcement, mfa_method_ids=(method.id,))
    # We also match an entity by the IDs that were merged into it; the target matches only its own.
    entities = filter(None, map(open_identity_store(namespace).get_entity, enforcement.identity_entity_ids))
    entity_ids = dict.fromkeys((*enforcement.identity_entity_ids, *(entity.id for entity in entities)))
    message = messages.EnforcementMessage(
        namespace_id=namespace.namespace.id,
        identity_group_ids=[qualify_id(namespace, group_id) for group_id in enforcement.identity_group_ids],
        identity_entity_ids=[qualify_id(namespace, entity_id) for entity_id in entity_ids],
        **_ENFORCEMENT.encode(enforcement),
    )
    namespace.put(f"sys/login-mfa/enforcement/{enforcement.id}", encode_message(message))


def convert_seeds(
    namespace: HandbackNamespace, entity_id: str, methods: dict[str, MFAMethod]
) -> dict[str, messages.SecretMessage]:
    """Write the keys of an entity's TOTP seeds, and return their settings by method ID."""
    secrets = {}
    target_id = qualify_id(namespace, entity_id)
    for method in methods.values():
        if not isinstance(method.settings, TOTPSettings):
            continue
        if (record := namespace.get(f"mfa/{records.SECRET_PREFIX}{method.id}/{entity_id}")) is None:
            continue
        with namespace.item(f"identity/mfa/method/{method.id}/{entity_id}", "mfa_seeds") as item:
            seed = records.decode_secret(item.read(record))
            settings = messages.TOTPSecretMessage(
                issuer=method.settings.issuer,
                period=seed.period,
                algorithm=_ALGORITHMS.index(seed.algorithm),
                digits=seed.digits,
                skew=seed.skew,
                key_size=len(seed.secret),
                account_name=target_id,
            )
            item.put(f"sys/mfa/totpkeys/{method.id}/{target_id}", {"key": b32encode(seed.secret).decode().rstrip("=")})
            secrets[method.id] = messages.SecretMessage(method.name, settings)
    return secrets


def discard_unused_records(namespace: HandbackNamespace) -> None:
    """Discard pending logins, attempts, and the secrets of deleted entities and of methods that are reported."""
    attempts = namespace.scan(f"mfa/{records.ATTEMPTS_PREFIX}")
    if any(records.decode_attempts(record.peek()).failures for record in attempts):
        namespace.report_change("identity/mfa/method/", "the counts of failed attempts start at zero")
    prefixes = (*records.ENTITY_PREFIXES, records.LOGIN_PREFIX, records.LOGIN_EXPIRY_PREFIX)
    namespace.discard(*(f"mfa/{prefix}" for prefix in prefixes))
