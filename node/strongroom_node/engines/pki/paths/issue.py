"""Issuance of leaf certificates, for a generated key or for the key of a CSR."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec
from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki import responses
from strongroom_node.engines.pki.batch import Steps
from strongroom_node.engines.pki.cert_request import (
    CSR_FIELD,
    FIELDS,
    expand_role_templates,
    load_csr,
    parse_certificate_request,
)
from strongroom_node.engines.pki.engine import ROLES, LoadedIssuer, PKIEngine
from strongroom_node.engines.pki.formats import FIELDS as FORMAT_FIELDS
from strongroom_node.engines.pki.formats import (
    add_private_key,
    build_certificate_data,
    convert_to_keystore,
    format_certificates,
    list_keystore_warnings,
    parse_format,
)
from strongroom_node.engines.pki.issuance import (
    SigningIssuer,
    evaluate_against_role,
    require_unrevoked_issuer,
    resolve_signing_issuer,
    select_issuer,
    sign_certificate,
)
from strongroom_node.engines.pki.paths.form_sections import FORM_SECTIONS
from strongroom_node.engines.pki.paths.keys import generate_private_key
from strongroom_node.engines.pki.paths.revoke import LEASE
from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.role_policy import is_expensive_to_evaluate
from strongroom_node.engines.pki.x509 import keypair
from strongroom_node.engines.pki.x509.csr import CSR
from strongroom_node.engines.pki.x509.extensions import decode_basic_constraints
from strongroom_node.engines.pki.x509.keypair import KeySpec
from strongroom_node.engines.pki.x509.template import ApprovedRequest, list_unknown_usage_warnings, require_known_usages
from strongroom_node.engines.pki.x509.validity import RuleViolation, format_timestamp
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Bool, Field, Ignored, Int, StringList, Text
from strongroom_node.sdk.intents import Write
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret

VIOLATIONS_MAX: Final = 20
_OVERRIDDEN_BY_CSR: Final = {
    "common_name": "use_csr_common_name",
    "alt_names": "use_csr_sans",
    "ip_sans": "use_csr_sans",
    "uri_sans": "use_csr_sans",
}


async def issue(engine: PKIEngine, request: Request) -> Response | None:
    """Issue a certificate for a new private key, which is returned but not stored."""
    role = engine.get_role(request.fields["role"])
    requests_key_type = request.has("key_type") or request.has("key_bits")
    response = await _issue_certificate(engine, request, _apply_key_type(request, role), None)
    if requests_key_type and role.key_type != "any":
        response.warn("parameters key_type and key_bits ignored as role had specific values")
    return response


def _apply_key_type(request: Request, role: Role) -> Role:
    """Apply the request's key type and size to a role that allows any type. Raises BadRequest."""
    if role.key_type != "any":
        return role
    if request.get("key_type", "any") == "any":
        raise BadRequest(
            'role key type "any" not allowed for issuing certificates without providing key_type and/or key_bits '
            "request parameters"
        )
    key_spec = keypair.parse_key_spec(request.fields["key_type"], request.get("key_bits", 0))
    return msgspec.structs.replace(role, key_type=key_spec.type, key_bits=key_spec.bits)


async def sign_csr(engine: PKIEngine, request: Request) -> Response | None:
    """Sign a CSR, with the names that the role allows."""
    role = engine.get_role(request.fields["role"])
    response = await _issue_certificate(engine, request, role, await load_csr(engine, request.get("csr", "")))
    _warn_of_overridden_fields(request, role, response)
    return response


def _warn_of_overridden_fields(request: Request, role: Role, response: Response) -> None:
    for field, setting in _OVERRIDDEN_BY_CSR.items():
        if request.fields.get(field) and getattr(role, setting):
            response.warn(f'the {field} field was provided but the role is set with "{setting}" set to true')


async def sign_verbatim(engine: PKIEngine, request: Request) -> Response | None:
    """Sign a CSR with its own subject and extensions. A caller with access to this path can get any name."""
    name = await _select_verbatim_role(engine, request)
    role = build_verbatim_role(request, engine.get_role(name) if name else Role())
    require_known_usages(role)
    csr = await load_csr(engine, request.get("csr", ""))
    response = await _issue_certificate(engine, request, role, csr, is_verbatim=True)
    _warn_of_overridden_fields(request, role, response)
    response.warnings += list_unknown_usage_warnings(role)
    if not request.get("dry_run", False):
        response.warnings += _list_omitted_extension_warnings(csr)
    return response


def _list_omitted_extension_warnings(csr: CSR) -> list[str]:
    constraints = decode_basic_constraints(csr.extensions)
    omitted = {
        "Basic Constraints": constraints is not None and constraints.is_ca,
        "Name Constraints": ExtensionOID.NAME_CONSTRAINTS in csr.extensions,
    }
    return [
        f"specified CSR contained a {name} extension that was ignored during issuance; "
        "use sign-intermediate to sign a CA certificate"
        for name, is_omitted in omitted.items()
        if is_omitted
    ]


async def _select_verbatim_role(engine: PKIEngine, request: Request) -> str:
    """Return the name of the role, or "". Raises PermissionDenied.

    Policies restrict roles through the path, so a role in the body requires access to `sign-verbatim/<role>` too.
    """
    name = str(request.get("role", ""))
    is_in_path = request.declaration is not None and request.declaration.pattern.endswith("{role}")
    if name and not is_in_path:
        path = f"{request.relative}/{name}"
        if not await engine.system.is_allowed_at(request, path):
            raise PermissionDenied(
                f"permission denied: setting role in the request body requires a policy that allows {path[:300]}"
            )
    return name


def build_verbatim_role(request: Request, role: Role) -> Role:
    """Build a role that allows any name, keeping only the named role's validity, issuer and storage settings."""
    return Role(
        allow_any_name=True,
        allow_backdating=role.allow_backdating and role.not_before_bound == "permit",
        allow_not_after_beyond_max_ttl=role.allow_not_after_beyond_max_ttl,
        allowed_other_sans=("*",),
        allowed_serial_numbers=("*",),
        allowed_uri_sans=("*",),
        allowed_user_ids=("*",),
        basic_constraints_valid_for_non_ca=bool(request.get("basic_constraints_valid_for_non_ca", False)),
        client_flag=False,
        cn_validations=("disabled",),
        enforce_hostnames=False,
        ext_key_usage=tuple(request.get("ext_key_usage", ())),
        ext_key_usage_oids=tuple(request.get("ext_key_usage_oids", ())),
        generate_lease=role.generate_lease,
        issuer_ref=role.issuer_ref,
        key_bits=0,
        key_type="any",
        key_usage=tuple(request.get("key_usage", ())),
        max_ttl=role.max_ttl,
        no_store=role.no_store,
        not_before_duration=role.not_before_duration,
        require_cn=False,
        server_flag=False,
        signature_bits=request.get("signature_bits", 0),
        ttl=role.ttl,
        use_pss=bool(request.get("use_pss", False)),
    )


# --- the common issuance path


async def _issue_certificate(
    engine: PKIEngine, request: Request, role: Role, csr: CSR | None, *, is_verbatim: bool = False
) -> Response:
    """Check the request against the role, generate a key if needed, sign and store. A dry run only checks."""
    output_format, keystore_options = parse_format(request)
    if is_verbatim:
        signing_issuer = await select_issuer(engine, request, role.issuer_ref)
    else:  # the role chooses the issuer, unless the path does
        signing_issuer = resolve_signing_issuer(
            engine, request.get("issuer_ref") if request.relative.startswith("issuer/") else role.issuer_ref
        )
    cert_request = parse_certificate_request(request, role, csr, is_verbatim=is_verbatim)
    limits = engine.get_validity_limits(signing_issuer.issuer)
    decision = await evaluate_against_role(
        engine,
        expand_role_templates(engine, request, role),
        cert_request,
        _get_display_name(request),
        limits,
        signing_issuer.now,
    )
    chain = signing_issuer.chain
    if isinstance(decision, ApprovedRequest) and (warnings := _list_constraint_warnings(chain, decision.hosts)):
        decision = msgspec.structs.replace(decision, warnings=(*decision.warnings, *warnings))
    if request.get("dry_run", False):
        return _describe_dry_run(decision)
    if not isinstance(decision, ApprovedRequest):
        first_violation = decision[0]
        raise BadRequest(*first_violation)
    if csr is None and role.key_type == "rsa" and not role.no_store:
        engine.require_active()  # fail before slow key generation; the write checks again
    secret = (
        Secret(LEASE.name, ttl=decision.validity.not_after - signing_issuer.now, renewable=False)
        if role.generate_lease
        else None
    )
    intent = None if secret is None else engine.system.prepare_intent(request, secret)
    key = await generate_private_key(engine, KeySpec(role.key_type, role.key_bits)) if csr is None else csr
    if csr is None or is_expensive_to_evaluate(role, cert_request):
        # The issuer may have been revoked in the meantime.
        signing_issuer = resolve_signing_issuer(engine, signing_issuer.issuer_id)
    steps = _sign_and_build_response_data(
        request, signing_issuer, role, decision, key, output_format, is_verbatim=is_verbatim
    )
    data, store_certificate = await engine.run_steps(signing_issuer.signer.key, steps)
    if keystore_options is not None:
        await convert_to_keystore(engine, data, keystore_options, None if isinstance(key, CSR) else key)
    if store_certificate is None and signing_issuer.signer.is_external:
        require_unrevoked_issuer(engine.view, signing_issuer.issuer_id)
    if secret is not None:
        secret.internal["serial_number"] = data["serial_number"]
    response = await (
        _store_and_respond(engine, data, store_certificate)
        if intent is None
        else intent.issue_lease(data, store_certificate)
    )
    response.warnings += (*decision.warnings, *list_keystore_warnings(keystore_options))
    return response


def _sign_and_build_response_data(
    request: Request,
    signing_issuer: SigningIssuer,
    role: Role,
    approved: ApprovedRequest,
    key: CSR | keypair.PrivateKey,
    output_format: str,
    *,
    is_verbatim: bool,
) -> Steps[tuple[dict[str, Any], Write | None]]:
    """Sign a certificate for a CSR or a new key. Return the response data and a function to store the certificate."""
    if isinstance(key, CSR):
        private_key_block, public_key_der, verbatim_csr = None, key.key, key if is_verbatim else None
    else:
        private_key_block = keypair.encode_key_block(key, request.get("private_key_format"))
        public_key_der, verbatim_csr = keypair.derive_public_der(key, private_key_block), None
        yield None
    issued, store_certificate = yield from sign_certificate(
        signing_issuer,
        role,
        approved,
        public_key_der,
        (request.get("role", ""), _get_display_name(request)),
        verbatim_csr,
    )
    yield None
    chain = format_certificates(signing_issuer.chain, without_roots=request.get("remove_roots_from_chain", False))
    data = build_certificate_data(issued, signing_issuer.issuer.pem, chain, output_format)
    if private_key_block is not None:
        add_private_key(data, private_key_block, role.key_type, output_format)
    data["not_before"] = approved.validity.not_before
    data["authority_key_id"] = (signing_issuer.signer.key_id.key_identifier or b"").hex(":")
    return data, store_certificate


def _list_constraint_warnings(chain: Sequence[LoadedIssuer], hosts: Sequence[str]) -> list[str]:
    """Return a warning for each host that violates the name constraints of a CA in the chain."""
    violations = dict.fromkeys(
        host for chain_issuer in chain for host in chain_issuer.dns_constraints.find_violations(hosts)
    )
    return [f"clients will reject {host}: it is outside of the name constraints of the issuer" for host in violations]


async def _store_and_respond(engine: PKIEngine, data: dict[str, Any], store_certificate: Write | None) -> Response:
    """Store the certificate if required, then return the response."""
    if store_certificate is not None:
        with engine.view.transaction() as tx:
            store_certificate(tx)
        await tx.commit()
    return Response(data=data)


def _get_display_name(request: Request) -> str:
    return "" if request.auth is None else request.auth.display_name


def _describe_dry_run(decision: ApprovedRequest | tuple[RuleViolation, ...]) -> Response:
    """Build the response to a dry run: what would be issued, or each rejection with its rule."""
    if not isinstance(decision, ApprovedRequest):
        violations = [{"error": violation.text, "rule": violation.rule} for violation in decision[:VIOLATIONS_MAX]]
        return Response(data={"would_issue": False, "refusals": violations})
    data: dict[str, Any] = {"would_issue": True, "refusals": [], "common_name": decision.common_name}
    data |= {field: list(getattr(decision, field)) for field in ("hosts", "emails", "addresses", "uris", "user_ids")}
    data["others"] = [f"{oid};UTF8:{value}" for oid, value in decision.other_sans]
    data["not_before"] = format_timestamp(decision.validity.not_before)
    data["not_after"] = format_timestamp(decision.validity.not_after)
    return Response(data=data, warnings=list(decision.warnings))


_COMMON_FIELDS: Final[dict[str, Field]] = {
    **FIELDS,
    **FORMAT_FIELDS,
    "role": Text("Name of the role.", values_from="roles"),
    "issuer_ref": Ignored(
        "the role determines the issuer; use the path issuer/<ref>/... to override it", default="default"
    ),
    "cert_metadata": Ignored("certificate metadata is a feature of Vault Enterprise, and is not stored"),
    "remove_roots_from_chain": Bool("Whether to omit the root from the chain."),
    "dry_run": Bool("Return what would be issued, or every reason for rejection, without issuing anything."),
}
_ISSUE_FIELDS: Final[dict[str, Field]] = {
    **_COMMON_FIELDS,
    "key_type": Text(
        "Type of the new key, if the role's key_type is `any`.", options=("rsa", "ec", "ed25519", "mldsa")
    ),
    "key_bits": Int("Key size in bits; 0 for the key type's default."),
}
_SIGN_FIELDS: Final[dict[str, Field]] = {**_COMMON_FIELDS, "csr": CSR_FIELD}
_VERBATIM_FIELDS: Final[dict[str, Field]] = {
    **_SIGN_FIELDS,
    "issuer_ref": Text(
        "Signing issuer. The caller also needs access to issuer/<ref>/sign-verbatim.",
        values_from="issuers",
        label="Issuer",
    ),
    "key_usage": StringList("Key usages.", default=["DigitalSignature", "KeyAgreement", "KeyEncipherment"]),
    "ext_key_usage": StringList("Extended key usages, by name."),
    "ext_key_usage_oids": StringList("Extended key usages, by OID."),
    "signature_bits": Int("Hash size in bits for an RSA issuer's signatures.", default=0),
    "use_pss": Bool("Whether an RSA issuer signs with PSS."),
    "basic_constraints_valid_for_non_ca": Bool(
        "Whether to add basic constraints that mark the certificate as not a CA."
    ),
}
_ROLE_IN_BODY: Final[dict[str, Field]] = {
    "role": Text("Name of the role. The caller also needs access to sign-verbatim/<role>.", values_from="roles")
}
_ISSUER_FIELDS: Final[dict[str, Field]] = {
    "issuer_ref": Text("Signing issuer: `default`, its ID or its name.", values_from="issuers", label="Issuer")
}


def _stores_certificate_or_lease(engine: PKIEngine, captures: Mapping[str, str]) -> bool:
    """Return whether issuing with the URL's role writes a certificate or a lease to the store."""
    name = captures.get("role", "")
    role = ROLES.get(engine.view, name) if name else Role()
    return role is not None and (role.generate_lease or not role.no_store)


def _build_paths() -> Iterator[Path]:
    """Yield each path twice: once for the role's issuer, and once with an issuer in the URL."""
    for prefix, extra_fields in (("", {}), ("issuer/{issuer_ref}/", _ISSUER_FIELDS)):
        yield Path(
            prefix + "issue/{role}",
            fields={**_ISSUE_FIELDS, **extra_fields},
            update=issue,
            where=Where.ANY_NODE,
            predict_write=_stores_certificate_or_lease,
            response_fields=responses.ISSUED,
            write_exposure=Exposure.CERTIFICATE,
            help="Generate a private key and issue a certificate.",
            title="Issue a certificate",
            shown_once=True,
            form_sections=FORM_SECTIONS,
        )
        yield Path(
            prefix + "sign/{role}",
            fields={**_SIGN_FIELDS, **extra_fields},
            update=sign_csr,
            where=Where.ANY_NODE,
            predict_write=_stores_certificate_or_lease,
            response_fields=responses.SIGNED,
            write_exposure=Exposure.CERTIFICATE,
            help="Sign a CSR.",
            form_sections=FORM_SECTIONS,
        )
        for pattern, role_fields in (("sign-verbatim", _ROLE_IN_BODY), ("sign-verbatim/{role}", {})):
            yield Path(
                prefix + pattern,
                fields={**_VERBATIM_FIELDS, **role_fields, **extra_fields},
                update=sign_verbatim,
                where=Where.ANY_NODE,
                predict_write=_stores_certificate_or_lease,
                response_fields=responses.SIGNED,
                write_exposure=Exposure.CERTIFICATE,
                help="Sign a CSR verbatim.",
                form_sections=FORM_SECTIONS,
            )


PATHS = tuple(_build_paths())
