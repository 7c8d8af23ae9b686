"""Role evaluation: the only module that decides whether a name is allowed. No I/O.

Every issuance path calls `evaluate_request`, which collects all violations in the order in which Vault checks them.
"""

from collections.abc import Callable, Iterator
from typing import Final

import msgspec

from strongroom_node.engines.pki.records import Role
from strongroom_node.engines.pki.x509.keypair import RSA_BITS_MIN, KeySpec
from strongroom_node.engines.pki.x509.template import PLACEHOLDER_VALIDITY, ApprovedRequest
from strongroom_node.engines.pki.x509.validity import (
    IssuanceRejected,
    RuleViolation,
    ValidityLimits,
    ValidityPeriod,
    ValidityRequest,
    compute_validity,
    format_timestamp,
)
from strongroom_node.sdk.crypto.x509 import COMMON_NAME_CHARACTERS_MAX
from strongroom_node.sdk.names.domains import match_domains
from strongroom_node.sdk.names.hosts import (
    NameInvalid,
    ParsedName,
    canonicalize_ip_address,
    is_hostname,
    is_lenient_hostname,
    is_mailbox,
    is_uri,
    is_wildcard_label,
    parse_ip_address,
    parse_name,
    to_ascii,
)
from strongroom_node.sdk.parsing.cidr import is_address_allowed
from strongroom_node.sdk.parsing.globs import GlobIndex, matches_any

NAMES_MAX: Final = 100
"""Maximum names per certificate. Each name adds an entry to the index of issued certificates."""

URI_BYTES_MAX: Final = 2048

TOTAL_NAME_CHARACTERS_MAX: Final = 64 << 10
"""Maximum total length of a request's names, equal to the maximum size of a CSR.

The limit bounds CPU time, because each name is compared with each of the role's patterns.
"""


_INLINE_COMPARISONS_MAX: Final = 500
"""Maximum number of name-to-pattern comparisons that run on the event loop: about a millisecond at worst."""
_INLINE_IDNA_CHARACTERS_MAX: Final = 128
"""Maximum number of characters that are converted to Punycode on the event loop: about a millisecond."""

_LOCALHOST_DOMAINS: Final = ("localhost", "localdomain")
_LOCALHOST_SUFFIXES: Final = tuple(f".{domain}" for domain in _LOCALHOST_DOMAINS)


_TOO_MANY_NAMES: Final = RuleViolation(
    f"a certificate can have at most {NAMES_MAX} names",
    f"the names can have at most {TOTAL_NAME_CHARACTERS_MAX} characters in total",
)
_NO_COMMON_NAME: Final = RuleViolation(
    'the common_name field is required, or must be provided in a CSR with "use_csr_common_name" set to true, '
    'unless "require_cn" is set to false',
    "require_cn: there is no common name",
)
_COMMON_NAME_TOO_LONG: Final = f"the common name has more than {COMMON_NAME_CHARACTERS_MAX} characters"
_INVALID_MAILBOX: Final = (
    "an email address must be an ASCII mailbox, such as ann@example.com (RFC 5280, section 4.2.1.6)"
)
_DEFAULT_VALIDITY: Final = ValidityRequest()


class CertificateRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The names and validity requested by an API call and its CSR. `san_source` is the origin of the SANs."""

    common_name: str = ""
    serial_number: str = ""
    names: tuple[str, ...] = ()
    """Host names and email addresses."""
    other_sans: tuple[str, ...] = msgspec.field(name="others", default=())
    """As `<oid>;UTF8:<value>`."""
    addresses: tuple[str, ...] = ()
    """IP SANs."""
    uris: tuple[str, ...] = ()
    user_ids: tuple[str, ...] = ()
    validity: ValidityRequest = msgspec.field(name="times", default=_DEFAULT_VALIDITY)
    """The requested validity period."""
    key: KeySpec | None = None
    exclude_common_name: bool = False
    san_source: str = msgspec.field(name="source", default="the API")
    keeps_subject: bool = False
    """Whether the CSR's subject is copied verbatim instead of being built."""
    unsupported_san_types: tuple[str, ...] = msgspec.field(name="unsupported", default=())
    """Types of the CSR's SANs that a role cannot validate, and that are therefore not issued."""


def evaluate_request(
    role: Role, request: CertificateRequest, display_name: str, limits: ValidityLimits, now: int
) -> ApprovedRequest | tuple[RuleViolation, ...]:
    """Evaluate a request against a role, and return what to issue or every reason for rejecting the request.

    The role's templates must already be expanded. `display_name` is the display name of the caller's token.
    """
    if _exceeds_name_limits(request):
        return (_TOO_MANY_NAMES,)
    violated_rule_by_name: dict[str, str] = {}

    def find_violation(name: str) -> str:
        if name not in violated_rule_by_name:  # the common name is often also a DNS SAN
            violated_rule_by_name[name] = find_violated_rule(role, name, display_name)
        return violated_rule_by_name[name]

    candidate, warnings, malformed = _classify_names(role, request, find_violation)
    # Most certificates have only a common name and DNS SANs, so skip the rules for name types that are absent.
    violations = [] if request.key is None else list(_find_key_violations(role, request.key))
    if not request.common_name and role.require_cn:
        violations.append(_NO_COMMON_NAME)
    violations += malformed
    if request.common_name:
        violations += _find_common_name_violations(role, request.common_name, find_violation)
    if request.serial_number:
        violations += _find_serial_number_violations(role, request.serial_number)
    violations += _find_name_violations("subject alternate name", candidate.hosts, find_violation)
    if candidate.emails or request.other_sans or candidate.addresses or request.uris:
        violations += _find_name_violations(
            "email address", candidate.emails, lambda name: find_violation(name) or _find_violated_mailbox_rule(name)
        )
        violations += _find_other_san_violations(role, request.other_sans)
        violations += _find_ip_san_violations(role, candidate.addresses, request.san_source)
        violations += _find_uri_san_violations(role, request)
    validity = PLACEHOLDER_VALIDITY
    try:
        validity = compute_validity(role, request.validity, limits, now)
    except IssuanceRejected as error:
        violations.append(error.violation)
    violations += _find_user_id_violations(role, request.user_ids)
    violations += _find_fixed_limit_violations(request, candidate, validity)
    if violations:
        return tuple(violations)
    other_sans = tuple(map(parse_other_san, request.other_sans))
    return msgspec.structs.replace(
        candidate, other_sans=other_sans, validity=validity, warnings=(*validity.warnings, *warnings)
    )


def is_expensive_to_evaluate(role: Role, request: CertificateRequest) -> bool:
    """Return whether `evaluate_request` may take more than a few milliseconds, and so belongs in a thread."""
    names = (
        request.common_name,
        *request.names,
        *request.other_sans,
        *request.addresses,
        *request.uris,
        *request.user_ids,
    )
    text = "".join(names)
    pattern_count = (
        len(role.allowed_domains)
        + len(role.allowed_uri_sans)
        + len(role.allowed_other_sans)
        + len(role.allowed_ip_sans_cidr)
        + len(role.allowed_user_ids)
        + len(role.allowed_serial_numbers)
    )
    if (len(names) + len(text) // 64) * (pattern_count + 1) > _INLINE_COMPARISONS_MAX:
        return True
    return len(text) > _INLINE_IDNA_CHARACTERS_MAX and not text.isascii()


def _exceeds_name_limits(request: CertificateRequest) -> bool:
    """Return whether the request exceeds the limits on names, beyond which comparisons would take too long."""
    names = (*request.names, *request.other_sans, *request.addresses, *request.uris, *request.user_ids)
    characters = len(request.common_name) + len(request.serial_number) + sum(map(len, names))
    return len(names) > NAMES_MAX or characters > TOTAL_NAME_CHARACTERS_MAX


def _classify_names(
    role: Role, request: CertificateRequest, find_violation: Callable[[str], str]
) -> tuple[ApprovedRequest, list[str], list[RuleViolation]]:
    """Sort the requested names, the common name included, by SAN type. Also return warnings and syntax errors."""
    warnings: list[str] = []
    violations: list[RuleViolation] = []
    hosts, emails, addresses = [], [], [canonicalize_ip_address(text) or text for text in request.addresses]
    common_names = [(request.common_name, True)] if request.common_name and not request.exclude_common_name else []
    candidates = [(name, False) for name in request.names]
    for name, is_common_name in (
        [*candidates, *common_names] if request.san_source == "CSR" else [*common_names, *candidates]
    ):
        if "@" in name:
            is_free_text = is_common_name and role.cn_validations == ("disabled",) and " " in name
            if not is_free_text:
                emails.append(name)
        elif is_common_name and (address := canonicalize_ip_address(name)):
            addresses.append(address)
        elif not is_common_name and request.san_source == "CSR":
            hosts.append(name)  # a CSR's names are validated as they are, never converted
        else:
            try:
                hosts.append(
                    _convert_common_name(role, name, find_violation)
                    if is_common_name
                    else _convert_to_dns_san(role, name)
                )
            except IssuanceRejected as error:
                violations.append(error.violation)
    common_name = request.common_name
    if not request.keeps_subject:
        if len(common_name) > COMMON_NAME_CHARACTERS_MAX:
            warnings.append(f"{_COMMON_NAME_TOO_LONG}, so it appears only in the SANs")
            common_name = ""
        if request.unsupported_san_types:
            types = ", ".join(request.unsupported_san_types)
            warnings.append(f"the CSR's SANs of type {types} were omitted, because a role cannot validate them")
    approved = ApprovedRequest(
        common_name=common_name,
        serial_number=request.serial_number,
        hosts=tuple(dict.fromkeys(filter(None, hosts))),
        emails=tuple(dict.fromkeys(emails)),
        addresses=tuple(dict.fromkeys(addresses)),
        uris=request.uris,
        user_ids=request.user_ids,
    )
    return approved, warnings, violations


def _convert_to_ascii(name: str) -> str:
    try:
        return to_ascii(name)
    except NameInvalid as error:
        raise IssuanceRejected(
            str(error), "a host name must have labels of 1 to 63 characters, and no trailing dot"
        ) from None


def _convert_to_dns_san(role: Role, name: str) -> str:
    """Return the DNS SAN for an item of `alt_names`. Raises IssuanceRejected."""
    host = _convert_to_ascii(name)
    if is_hostname(host) or is_lenient_hostname(host, allow_underscore=not role.enforce_hostnames):
        return host
    raise IssuanceRejected(
        f"subject alternate name {name} is not a valid DNS name and cannot be included as a SAN",
        "alt_names: a DNS label may contain only letters, digits and interior hyphens; "
        "underscores require enforce_hostnames=false",
    )


def _convert_common_name(role: Role, name: str, find_violation: Callable[[str], str]) -> str:
    """Return the DNS SAN for a common name, or "" if it is not a host name. Raises IssuanceRejected."""
    if " " in name:
        return ""
    try:
        host = _convert_to_ascii(name)
    except IssuanceRejected:
        if name.isascii():
            raise
        return ""
    if is_hostname(host):
        return host
    # `svc_backup` may be a user name, so it becomes a SAN only if the role allows that SAN.
    is_san = is_lenient_hostname(host, allow_underscore=not role.enforce_hostnames) and not find_violation(host)
    return host if is_san else ""


def _find_violated_mailbox_rule(name: str) -> str:
    return "" if is_mailbox(name) else f"{_INVALID_MAILBOX}: {name}"


# --- individual rules


def _find_key_violations(role: Role, key: KeySpec) -> Iterator[RuleViolation]:
    """Check the key of a CSR. A generated key always matches the role."""
    if role.key_type not in {"any", key.type}:
        yield RuleViolation(
            f"role requires keys of type {role.key_type}", f"key_type: the CSR's key is of type {key.type}"
        )
    elif key.type == "rsa" and key.bits < RSA_BITS_MIN:
        yield RuleViolation(
            "RSA keys < 2048 bits are unsafe and not supported", f"key_bits: the CSR's key has {key.bits} bits"
        )
    elif role.key_type != "any" and key.bits < role.key_bits:
        yield RuleViolation(
            f"role requires a minimum of a {role.key_bits}-bit key, but CSR's key is {key.bits} bits",
            "key_bits: the key is weaker than the role requires",
        )


def _find_common_name_violations(
    role: Role, name: str, find_violation: Callable[[str], str]
) -> Iterator[RuleViolation]:
    if role.cn_validations == ("disabled",):
        return
    kind = "email" if "@" in name else "hostname"
    rule = find_violation(name)
    if not rule and role.cn_validations and kind not in role.cn_validations:
        rule = f"cn_validations: {kind} is not in the list"
    if rule:
        yield RuleViolation(f"common name {name} not allowed by this role", rule)


def _find_name_violations(
    kind: str, names: tuple[str, ...], find_violation: Callable[[str], str]
) -> Iterator[RuleViolation]:
    for name in names:
        if rule := find_violation(name):
            yield RuleViolation(f"{kind} {name} not allowed by this role", rule)


def find_violated_rule(role: Role, text: str, display_name: str) -> str:
    """Return the rule that rejects a host name or an email address, or "" if the role allows it."""
    try:
        name = parse_name(text)
    except NameInvalid as error:
        return f"{error}: {text}"
    if name.wildcard and not role.allow_wildcard_certificates:
        return f"allow_wildcard_certificates: {text} is a wildcard"
    if role.enforce_hostnames and not _is_valid_hostname(name):
        return f"enforce_hostnames: {text} is not a host name"
    if role.enforce_hostnames and name.is_email and not is_mailbox(f"{text.partition('@')[0]}@{to_ascii(name.host)}"):
        return f"{_INVALID_MAILBOX}: {text}"
    is_allowed = (
        role.allow_any_name
        or (role.allow_localhost and _is_localhost(name.host, role.allow_subdomains))
        or (
            role.allow_token_displayname
            and bool(display_name)
            and _matches_display_name(role, name, display_name.lower())
        )
    )
    return "" if is_allowed else _find_violated_domain_rule(role, name)


def _is_valid_hostname(name: ParsedName) -> bool:
    if name.wildcard and not is_wildcard_label(name.wildcard):
        return False
    try:
        return (not name.host and bool(name.wildcard)) or is_hostname(to_ascii(name.host))
    except NameInvalid:
        return False


def _is_localhost(host: str, with_subdomains: bool) -> bool:
    return host in _LOCALHOST_DOMAINS or (with_subdomains and host.endswith(_LOCALHOST_SUFFIXES))


def _matches_display_name(role: Role, name: ParsedName, display_name: str) -> bool:
    if name.text.lower() == display_name:
        return True
    if not role.allow_subdomains:
        return False
    _, _, mail_domain = display_name.partition("@")
    if name.is_email and mail_domain and name.host.endswith(f".{mail_domain}"):
        return True
    return name.host.endswith(f".{display_name}") or (bool(name.wildcard) and name.host == display_name)


def _find_violated_domain_rule(role: Role, name: ParsedName) -> str:
    """Return the rule that excludes a name from the role's domains, or "" if the name belongs to one."""
    match = match_domains(role.allowed_domains, name)
    reason = ""
    if match.is_bare:
        if role.allow_bare_domains:
            return ""
        reason = f"allow_bare_domains: {name.text} is a bare allowed domain, and the role has allow_bare_domains=false"
    if parent := match.parent:
        if role.allow_subdomains:
            return ""
        reason = (
            reason
            or f"allow_subdomains: {name.text} is a subdomain of {parent}, and the role has allow_subdomains=false"
        )
    if glob := match.glob:
        if role.allow_glob_domains:
            return ""
        reason = reason or f"allow_glob_domains: {name.text} matches {glob}, and the role has allow_glob_domains=false"
    return reason or f"allowed_domains: {name.text} does not match any allowed domain"


def _find_serial_number_violations(role: Role, serial_number: str) -> Iterator[RuleViolation]:
    if not matches_any(serial_number, role.allowed_serial_numbers):
        yield RuleViolation(
            f"serial_number {serial_number} not allowed by this role", "allowed_serial_numbers: no pattern matches"
        )


def _find_other_san_violations(role: Role, texts: tuple[str, ...]) -> Iterator[RuleViolation]:
    try:
        other_sans = [parse_other_san(text) for text in texts]
    except NameInvalid as error:
        yield RuleViolation(
            f"could not parse requested other SAN: {error}", "other_sans: the format must be <oid>;UTF8:<value>"
        )
        return
    if role.allowed_other_sans == ("*",):
        return
    allowed = [parse_other_san(text) for text in role.allowed_other_sans]
    for oid, value in other_sans:
        patterns = [pattern for allowed_oid, pattern in allowed if allowed_oid == oid]
        if not patterns:
            yield RuleViolation(
                f"other SAN OID {oid} not allowed by this role", f"allowed_other_sans: OID {oid} is not in the list"
            )
        elif not matches_any(value, patterns):
            yield RuleViolation(
                f"other SAN {value} not allowed for OID {oid} by this role", "allowed_other_sans: no pattern matches"
            )


def parse_other_san(text: str) -> tuple[str, str]:
    """Parse `<oid>;UTF8:<value>` into the OID and the value. Raises NameInvalid."""
    oid, semicolon, typed_value = text.partition(";")
    kind, colon, value = typed_value.partition(":")
    if not semicolon or not colon:
        raise NameInvalid(f'expected a {"colon" if semicolon else "semicolon"} in other SAN "{text[:200]}"')
    if kind.lower() not in {"utf8", "utf-8"}:
        raise NameInvalid(f'only utf8 other SANs are supported; found non-supported type in other SAN "{text[:200]}"')
    return oid, value


def _find_ip_san_violations(role: Role, addresses: tuple[str, ...], san_source: str) -> Iterator[RuleViolation]:
    invalid = [text for text in addresses if parse_ip_address(text) is None]
    for text in invalid:
        yield RuleViolation(
            f'the value "{text}" is not a valid IP address',
            "ip_sans: each value must be an IP address, not a host name or a CIDR block",
        )
    if addresses and not role.allow_ip_sans:
        yield RuleViolation(
            f"IP Subject Alternative Names are not allowed in this role, but was provided via {san_source}",
            "allow_ip_sans: the role has allow_ip_sans=false",
        )
        return
    for text in addresses:
        if text not in invalid and not is_address_allowed(text, role.allowed_ip_sans_cidr):
            yield RuleViolation(
                f'the IP address "{text}" is not allowed in this role',
                "allowed_ip_sans_cidr: the address is not in any allowed CIDR block",
            )


def _find_uri_san_violations(role: Role, request: CertificateRequest) -> Iterator[RuleViolation]:
    if request.uris and not role.allowed_uri_sans:
        yield RuleViolation(
            f"URI Subject Alternative Names are not allowed in this role, but were provided via {request.san_source}",
            "allowed_uri_sans: the list is empty",
        )
        return
    globs = GlobIndex(role.allowed_uri_sans if request.uris else ())
    for uri in request.uris:
        if globs.find(uri) is None:
            yield RuleViolation(
                f"URI Subject Alternative Names were provided via {request.san_source}"
                " which are not valid for this role",
                f"allowed_uri_sans: no pattern matches {uri[:200]}",
            )
        elif len(uri) > URI_BYTES_MAX or not is_uri(uri):
            yield RuleViolation(
                f'the provided URI Subject Alternative Name "{uri[:200]}" is not a valid URI',
                "uri_sans: a URI must conform to RFC 3986, have a scheme, "
                f"and be at most {URI_BYTES_MAX} ASCII characters long",
            )


def _find_user_id_violations(role: Role, user_ids: tuple[str, ...]) -> Iterator[RuleViolation]:
    if not user_ids:
        return
    globs = GlobIndex(map(str.lower, role.allowed_user_ids))
    for user_id in user_ids:
        if globs.find(user_id.lower()) is None:
            yield RuleViolation(
                f"user_id {user_id} is not allowed by this role", "allowed_user_ids: no pattern matches"
            )


def _find_fixed_limit_violations(
    request: CertificateRequest, candidate: ApprovedRequest, validity: ValidityPeriod
) -> Iterator[RuleViolation]:
    """Check the limits that no role can override: a valid period, the number of names and the common name's length."""
    if validity.not_before >= validity.not_after:
        relation = "equal to" if validity.not_before == validity.not_after else "later than"
        yield RuleViolation(
            f"The certificate's Not Before ({format_timestamp(validity.not_before)}) is {relation} "
            "the certificate's Not After "
            f"({format_timestamp(validity.not_after)})",
            "not_before: must be earlier than not_after",
        )
    names = (*candidate.hosts, *candidate.emails, *candidate.addresses, *candidate.uris)
    if len(names) > NAMES_MAX:
        yield _TOO_MANY_NAMES
    if request.common_name != candidate.common_name and not _is_among_sans(request.common_name, candidate):
        yield RuleViolation(
            _COMMON_NAME_TOO_LONG, "common_name: a longer name does not fit in the subject, and must be a SAN"
        )


def _is_among_sans(name: str, candidate: ApprovedRequest) -> bool:
    try:
        return name in candidate.emails or to_ascii(name) in candidate.hosts
    except NameInvalid:
        return False
