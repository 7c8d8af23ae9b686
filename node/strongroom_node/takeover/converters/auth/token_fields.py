"""The `token_*` parameters, which the roles and users of all auth methods share."""

from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, Final

from strongroom_node.sdk.token_fields import TokenParams, parse_token_params
from strongroom_node.takeover.converters.core.mounts import TOKEN_TYPES
from strongroom_node.takeover.errors import omit_on_error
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


def read_token_params(fields: JSONFields, *legacy: str, stored_as: Mapping[str, str] | None = None) -> TokenParams:
    """Return the token parameters of a record, validated as in the API. Raises Omitted to skip the record.

    Before Vault 1.2 the parameters had no `token_` prefix, and upgrades do not rewrite records. `legacy` lists the
    unprefixed fields of this record type. `stored_as` adds legacy fields that are stored under another name, such as
    `MaxTTL` for `max_ttl`. A legacy field applies only if its `token_` field is empty.
    """
    legacy_names = {name: name for name in legacy} | dict(stored_as or {})
    values: dict[str, Any] = {
        "alias_metadata": fields.text_map("alias_metadata"),
        "token_type": fields.choice("token_type", TOKEN_TYPES),
    }
    for name, read in _READERS.items():
        value = read(fields, f"token_{name}")
        if name in legacy_names and (legacy_value := read(fields, legacy_names[name])):
            values[name] = value or legacy_value  # under the old name, so that a read returns both, as in Vault
        else:
            values[f"token_{name}"] = value
    with omit_on_error("its token parameters contradict each other, or its bound CIDRs are not IP addresses"):
        return parse_token_params(SimpleNamespace(fields=values, has=values.__contains__))
