"""`pki`: verify, list and create issuers across mounts."""

from collections.abc import Sequence
from typing import Any, Final

from strongroom_node.cli.bulk import Call, read_all
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.data_input import parse_data
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, OUTPUT, Flag
from strongroom_node.cli.formats.table import format_table
from strongroom_node.cli.output import print_secret, print_value

_CSR_ONLY_FIELDS: Final = ("key_type", "key_bits", "key_name", "key_ref", "external_key_ref", "add_basic_constraints")
_SIGN_ONLY_FIELDS: Final = ("ttl", "not_after", "max_path_length", "permitted_dns_domains", "use_pss")
_SUBJECT_FIELDS: Final = ("ou", "organization", "country", "locality", "province", "street_address", "postal_code")
_KEY_SOURCES: Final = ("internal", "existing", "kms")
_CRITERIA: Final = (
    (
        Flag("subject_match", "Require the child's issuer name to match the parent's subject.", "bool", "true"),
        "subject_match",
    ),
    (
        Flag("key_id_match", "Require the child's authority key ID to match the parent's key ID.", "bool", "true"),
        "key_id_match",
    ),
    (Flag("direct_sign", "Require a signature by the parent's key.", "bool", "true"), "signature_match"),
    (
        Flag("indirect_sign", "Require the parent to have signed the child, or to be in its CA chain.", "bool", "true"),
        "trust_match",
    ),
    (Flag("path_match", "Require the parent in the CA chain.", "bool"), "path_match"),
)
"""The flags of `list-intermediates`, each with the `verify-sign` check that must pass if the flag is true."""


def _read_issuer(context: Context, path: str) -> dict[str, Any]:
    """Read an issuer's certificate and chain by its path, such as `pki/issuer/default`."""
    return _read_issuers(context, [path])[0]


def _read_issuers(context: Context, paths: Sequence[str]) -> list[dict[str, Any]]:
    calls = []
    for path in paths:
        issuer_path = path.strip("/").removesuffix("/json")
        if "/issuer/" not in f"/{issuer_path}":
            raise UsageFailed(f"{path} is not an issuer path, such as pki/issuer/default")
        calls.append(Call(f"Error reading {path}", "GET", f"{issuer_path}/json"))
    issuers = [response.data() for response in read_all(context, calls, "issuers")]
    for path, issuer in zip(paths, issuers, strict=True):
        if not issuer.get("certificate"):
            raise CommandFailed(f"There is no certificate at {path}")
    return issuers


def _evaluate_issuance_criteria(parent: dict[str, Any], child: dict[str, Any]) -> dict[str, bool]:
    """Return the result of each check that indicates whether `parent` issued `child`."""
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature

    parent_certificate, child_certificate = (
        x509.load_pem_x509_certificate(str(issuer["certificate"]).encode()) for issuer in (parent, child)
    )
    try:
        child_certificate.verify_directly_issued_by(parent_certificate)
        is_signed = True
    except ValueError, TypeError, InvalidSignature:
        is_signed = False
    chain = [str(text).strip() for text in child.get("ca_chain") or []]
    is_in_chain = str(parent["certificate"]).strip() in chain
    return {
        "signature_match": is_signed,
        "subject_match": child_certificate.issuer == parent_certificate.subject,
        "path_match": is_in_chain,
        "trust_match": is_signed or is_in_chain,
        "key_id_match": _read_key_id(child_certificate, x509.AuthorityKeyIdentifier)
        == _read_key_id(parent_certificate, x509.SubjectKeyIdentifier),
    }


def _read_key_id(certificate: Any, extension_type: Any) -> bytes | None:
    for extension in certificate.extensions:
        if isinstance(extension.value, extension_type):
            value = extension.value
            return bytes(value.key_identifier) if hasattr(value, "key_identifier") else bytes(value.digest)
    return None


def _verify_sign(context: Context) -> int:
    parent, child = context.arguments
    criteria_results = _evaluate_issuance_criteria(_read_issuer(context, parent), _read_issuer(context, child))
    if context.format != "table":
        return print_value(context, criteria_results)
    context.streams.print_line(f"issuer:{parent}\nissued:{child}\n")
    context.streams.print_line(
        format_table(("field", "value"), [(name, str(value).lower()) for name, value in criteria_results.items()])
    )
    return OK


def _list_intermediates(context: Context) -> int:
    parent = _read_issuer(context, context.arguments[0])
    paths = _list_issuers(context, context.arguments[1:] or _list_pki_mounts(context))
    matches_by_path: dict[str, bool] = {}
    for path, child in zip(paths, _read_issuers(context, paths), strict=True):
        criteria_met = _evaluate_issuance_criteria(parent, child)
        name = child.get("issuer_name") if context.flags.get_bool("use_names") else ""
        matches_by_path[f"{path.partition('/issuer/')[0]}/issuer/{name}" if name else path] = all(
            criteria_met[criterion] for flag, criterion in _CRITERIA if context.flags.get_bool(flag.name)
        )
    if context.format != "table":
        return print_value(context, matches_by_path)
    rows = [(path, str(is_match).lower()) for path, is_match in sorted(matches_by_path.items())]
    context.streams.print_line(format_table(("intermediate", "match?"), rows))
    return OK


def _list_pki_mounts(context: Context) -> list[str]:
    mounts = context.call("Error listing mounts", "GET", "sys/mounts").data()
    return [path for path, mount in mounts.items() if isinstance(mount, dict) and mount.get("type") == "pki"]


def _list_issuers(context: Context, paths: Sequence[str]) -> list[str]:
    """Replace the path of each mount by those of its issuers."""
    calls = {
        mount: Call(
            f"Error listing {mount}", "GET", f"{mount.strip('/')}/issuers", query={"list": "true"}, not_found_ok=True
        )
        for mount in paths
        if "/issuer/" not in mount
    }
    issuers_by_mount = {
        mount: [f"{mount.strip('/')}/issuer/{name}" for name in response.data().get("keys") or []]
        for mount, response in zip(calls, read_all(context, list(calls.values()), "mounts"), strict=True)
    }
    return [issuer_path for path in paths for issuer_path in issuers_by_mount.get(path, [path])]


def _issue_intermediate(context: Context) -> int:
    parent, mount, *pairs = context.arguments
    return _create_intermediate(context, parent, mount, parse_data(pairs, context.streams))


def _reissue_intermediate(context: Context) -> int:
    parent, template, mount, *pairs = context.arguments
    overrides = parse_data(pairs, context.streams)
    return _create_intermediate(
        context, parent, mount, {**_derive_request_fields(_read_issuer(context, template)), **overrides}
    )


def _derive_constraint_fields(certificate: Any) -> dict[str, Any]:
    """Return a CA's name constraints and path length limit as request fields, so that the reissued CA keeps them."""
    from cryptography import x509

    suffixes = {
        x509.DNSName: "dns_domains",
        x509.IPAddress: "ip_ranges",
        x509.RFC822Name: "email_addresses",
        x509.UniformResourceIdentifier: "uri_domains",
    }
    fields: dict[str, Any] = {}
    for value in (extension.value for extension in certificate.extensions):
        if isinstance(value, x509.BasicConstraints) and value.path_length is not None:
            fields["max_path_length"] = value.path_length
        elif isinstance(value, x509.NameConstraints):
            for kind, names in (("permitted", value.permitted_subtrees), ("excluded", value.excluded_subtrees)):
                for name in names or ():
                    if type(name) not in suffixes:
                        raise CommandFailed(
                            f"The template has a {type(name).__name__} name constraint, which cannot be copied; "
                            "use `pki issue` to create an issuer without it"
                        )
                    fields.setdefault(f"{kind}_{suffixes[type(name)]}", []).append(str(name.value))
    return fields


def _derive_request_fields(template: dict[str, Any]) -> dict[str, Any]:
    """Derive request fields from a template issuer: subject, constraints, key type and size, and TTL."""
    from cryptography import x509
    from cryptography.x509.oid import NameOID

    certificate = x509.load_pem_x509_certificate(str(template["certificate"]).encode())
    oids = (
        NameOID.ORGANIZATIONAL_UNIT_NAME,
        NameOID.ORGANIZATION_NAME,
        NameOID.COUNTRY_NAME,
        NameOID.LOCALITY_NAME,
        NameOID.STATE_OR_PROVINCE_NAME,
        NameOID.STREET_ADDRESS,
        NameOID.POSTAL_CODE,
    )
    values = {
        field: [str(attribute.value) for attribute in certificate.subject.get_attributes_for_oid(oid)]
        for field, oid in zip(_SUBJECT_FIELDS, oids, strict=True)
    }
    common_names = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    request_fields: dict[str, Any] = {name: value for name, value in values.items() if value}
    request_fields |= {
        **_derive_constraint_fields(certificate),
        **_derive_key_fields(certificate.public_key()),
        "ttl": f"{int(lifetime.total_seconds())}s",
        "common_name": str(common_names[-1].value) if common_names else "",
    }
    return request_fields


def _derive_key_fields(key: object) -> dict[str, Any]:
    """Return the request fields for a new key of the same type and size."""
    from cryptography.hazmat.primitives.asymmetric import ec, mldsa, rsa

    if isinstance(key, (rsa.RSAPublicKey, ec.EllipticCurvePublicKey)):
        return {"key_type": "rsa" if isinstance(key, rsa.RSAPublicKey) else "ec", "key_bits": key.key_size}
    for bits, key_class in ((44, mldsa.MLDSA44PublicKey), (65, mldsa.MLDSA65PublicKey), (87, mldsa.MLDSA87PublicKey)):
        if isinstance(key, key_class):
            return {"key_type": "mldsa", "key_bits": bits}
    return {"key_type": "ed25519"}


def _create_intermediate(context: Context, parent: str, mount: str, data: dict[str, Any]) -> int:
    """Generate a key and CSR in one mount, have an issuer in another mount sign it, and import the certificate."""
    if not data:
        raise UsageFailed("The new issuer requires a common name: specify common_name=...")
    key_source = context.flags.get_string("type") if context.flags.is_declared("type") else "internal"
    if key_source not in _KEY_SOURCES:
        raise UsageFailed(f"Invalid -type: {key_source} (use {', '.join(_KEY_SOURCES)})")
    child_mount = mount.strip("/")
    parent_path = parent.strip("/").removesuffix("/json")
    _read_issuer(context, parent_path)
    csr_fields = {name: value for name, value in data.items() if name not in _SIGN_ONLY_FIELDS}
    csr_response = context.call(
        "Error generating a CSR", "PUT", f"{child_mount}/intermediate/generate/{key_source}", csr_fields
    ).data()
    sign_fields = {name: value for name, value in data.items() if name not in _CSR_ONLY_FIELDS}
    sign_fields |= {"csr": csr_response["csr"], "format": "pem_bundle"}
    sign_response = context.call(
        f"Error signing with {parent}", "PUT", f"{parent_path}/sign-intermediate", sign_fields
    ).data()
    body = {"certificate": sign_response["certificate"]}
    import_response = context.call(
        "Error importing the issuer", "PUT", f"{child_mount}/intermediate/set-signed", body
    ).data()
    mapping = import_response.get("mapping")
    key_ids_by_issuer = mapping if isinstance(mapping, dict) else {}
    imported_issuers = import_response.get("imported_issuers") or ()  # an existing key may have older issuers too
    issuer = next(
        (
            name
            for name in (*imported_issuers, *key_ids_by_issuer)
            if key_ids_by_issuer.get(name) == csr_response["key_id"]
        ),
        "",
    )
    if name := context.flags.get_string("issuer_name"):
        context.call("Error naming the issuer", "PUT", f"{child_mount}/issuer/{issuer}", {"issuer_name": name})
    return print_secret(context, context.call("", "GET", f"{child_mount}/issuer/{issuer}").envelope())


_ISSUER_NAME_FLAG: Final = Flag("issuer_name", "Name of the new issuer.")

VERIFY_SIGN: Final = Command(
    "[options] ISSUER ISSUED",
    """Shows whether one issuer has signed another.

    $ vault pki verify-sign root/issuer/default pki/issuer/default""",
    _verify_sign,
    flags=(FORMAT,),
    arguments_min=2,
    arguments_max=2,
)
LIST_INTERMEDIATES: Final = Command(
    "[options] ISSUER [ISSUED | MOUNT]...",
    """Shows which of the given issuers were signed by ISSUER. By default, it checks all PKI mounts.

    $ vault pki list-intermediates root/issuer/default""",
    _list_intermediates,
    flags=(
        FORMAT,
        Flag("use_names", "Show issuers by name, if they have one, instead of by ID.", kind="bool"),
        *(flag for flag, _ in _CRITERIA),
    ),
    arguments_min=1,
    arguments_max=UNLIMITED,
)
ISSUE: Final = Command(
    "[options] ISSUER MOUNT K=V...",
    """Creates an intermediate CA in a mount, signed by an issuer of another mount.

    $ vault pki issue root/issuer/default pki common_name="Example Issuing" ttl=8760h""",
    _issue_intermediate,
    flags=(
        *OUTPUT,
        _ISSUER_NAME_FLAG,
        Flag(
            "type",
            'The source of the key: "internal" generates one, "existing" uses key_ref, and "kms" external_key_ref.',
            default="internal",
            choices=_KEY_SOURCES,
        ),
    ),
    arguments_min=3,
    arguments_max=UNLIMITED,
)
REISSUE: Final = Command(
    "[options] ISSUER TEMPLATE MOUNT [K=V...]",
    """Creates an intermediate CA with a new key, using another issuer as the template.

    $ vault pki reissue root/issuer/default pki/issuer/default pki""",
    _reissue_intermediate,
    flags=(*OUTPUT, _ISSUER_NAME_FLAG),
    arguments_min=3,
    arguments_max=UNLIMITED,
)
