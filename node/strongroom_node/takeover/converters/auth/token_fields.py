"""The `token_*` parameters, which the roles and users of all auth methods share."""

from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.parsing.cidr import parse_cidrs
from strongroom_node.sdk.token_fields import TokenParams, parse_token_params
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.fields import JSONFields

GO_STRUCT_FIELD_NAMES: Final = {
    "bound_cidrs": "BoundCIDRs",
    "max_ttl": "MaxTTL",
    "period": "Period",
    "policies": "Policies",
    "ttl": "TTL",
}
"""The stored names of the legacy fields in a record whose Go struct has no JSON tags."""

COMMON_LEGACY_FIELDS: Final = ("max_ttl", "period", "policies", "ttl")
"""The legacy fields that the roles of most auth methods have."""

_READERS: Final = {
    "bound_cidrs": JSONFields.texts,
    "explicit_max_ttl": JSONFields.seconds,
    "max_ttl": JSONFields.seconds,
    "no_default_policy": JSONFields.boolean,
    "num_uses": JSONFields.integer,
    "period": JSONFields.seconds,
    "policies": JSONFields.texts,
    "strictly_bind_ip": JSONFields.boolean,
    "ttl": JSONFields.seconds,
}


def read_token_params(
    corrections: Corrections, fields: JSONFields, *legacy: str, stored_as: Mapping[str, str] | None = None
) -> TokenParams:
    """Return the token parameters of a record, with the effect that they have in Vault. Raises Omitted.

    Before Vault 1.2 the parameters had no `token_` prefix, and upgrades do not rewrite records. `legacy` lists the
    unprefixed fields of this record type. `stored_as` adds legacy fields that are stored under another name, such as
    `MaxTTL` for `max_ttl`. A legacy field applies only if its `token_` field is empty.
    """
    legacy_names = {name: name for name in legacy} | dict(stored_as or {})
    values: dict[str, Any] = {"alias_metadata": fields.text_map("alias_metadata")}
    field_names = {}
    for name, read in _READERS.items():
        value = read(fields, f"token_{name}")
        if name in legacy_names and (legacy_value := read(fields, legacy_names[name])):
            field_names[name] = name  # the old name, so that a read returns both, as in Vault
            values[name] = value or legacy_value
        else:
            field_names[name] = f"token_{name}"
            values[f"token_{name}"] = value
    for name in ("explicit_max_ttl", "max_ttl", "period", "ttl"):
        values[field_names[name]] = max(values[field_names[name]], 0.0)  # Vault treats a negative duration as unset
    ttl, max_ttl, cidrs = (field_names[name] for name in ("ttl", "max_ttl", "bound_cidrs"))
    values[ttl] = corrections.cap(ttl, values[ttl], max_ttl, values[max_ttl])
    values[cidrs] = select_ip_cidrs(corrections, cidrs, values[cidrs])
    params = corrections.validate(
        values, lambda subset: parse_token_params(SimpleNamespace(fields=dict(subset), has=subset.__contains__))
    )
    # The type is not validated: old records combine `batch` with a period or a use limit, which a login handles.
    return replace(params, type=fields.choice("token_type", TOKEN_TYPES))


def select_ip_cidrs(corrections: Corrections, field: str, cidrs: tuple[str, ...]) -> tuple[str, ...]:
    """Drop the entries that Vault took for Unix sockets, such as `10.0.0.0/33`, which match no IP address.

    Raises Omitted if none is left, because an empty list allows every address.
    """
    ip_cidrs = tuple(filter(is_ip_cidr, cidrs))
    if cidrs and not ip_cidrs:
        raise corrections.build_omission(field, "has no IP address", "CIDRS")
    if ip_cidrs != cidrs:
        corrections.report_change(f"its {field} loses the entries that are not IP addresses")
    return ip_cidrs


def is_ip_cidr(text: str) -> bool:
    """Return whether a bound address is an IP address or a CIDR block."""
    try:
        parse_cidrs([text])
    except BadRequest:
        return False
    return True
