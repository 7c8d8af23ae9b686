"""Reject a request that misspells a restriction, because it would succeed without that restriction.

Other unknown fields stay accepted: clients send the fields of later Vault versions, and write back what they have read.
The pipeline checks the declared fields. A handler checks the keys of a nested object itself.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from itertools import islice
from typing import Any, Final

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.spelling import find_intended_name

_RESTRICTING_FIELD: Final = re.compile(
    r"polic|bound|bind_|allow|deny|denied|disable|enforce|exclude|permitted|require|verif|validat|cidr|filter|audience"
    r"|ttl|period|expir|not_after|num_uses|max_|min_|renewable|token_type|lockout|mfa|tls|ocsp|ca_cert|ca_pem|issuer"
    r"|^certificate|^identity_|^auth_method_|^assignments|^member_|groups|_flag$|key_usage|critical_options|server_id"
    r"|ca_file|ca_path|trusted_ca|associated_data|delete_version_after|revocation_statements|pgp_key|^dry_run"
    r"|hide_root|rotation_|use_csr_|reject_|end_sessions|not_before|leeway|serial_number_source|supported_algs|^scheme$"
    r"|^key_(type|bits)$|^derived$|^lease(_max)?$|block_interval|secondary_rate|inheritable|metadata_cas|local_secret_ids"
    r"|valid_principals|session_tags|deletion_ldif|kms_key|enable_kms|side_encryption|password_authentication"
)
"""Matches the names of the fields that decide who gets access, to what, or for how long."""

UNKNOWN_FIELDS_CHECKED_MAX: Final = 100
"""Bounds the work for one request to 50 ms on the path with the most fields, a PKI role, which has 56."""

_CLIENT_MISSPELLINGS: Final = frozenset({"min_encryption_versoin"})
"""Terraform's provider sends this whenever it creates a transit key, which then has only one version."""

_EMPTY_VALUES: Final[tuple[object, ...]] = (None, "", [], {})
"""False and 0 are not among them, because `allow_localhost=false` and `max_path_length=0` are restrictions."""

_AFFIXES: Final = re.compile(r"^(?:token_|secret_id_|bound_|allowed_|default_|explicit_)+|s$")
"""The parts by which the names of one restriction differ between paths, as in `token_policies` and `policies`."""

_UNSET_VALUES: Final = (*_EMPTY_VALUES, 0, "0", "0s")
"""Clients that share one structure between paths send these for the fields of the other paths."""


def reject_misspelled_restrictions(data: Mapping[str, Any], known_names: Collection[str]) -> None:
    """Raise BadRequest if an unknown field has a value, and its name is nearly that of a restriction."""
    misspellings = iter_misspelled_restrictions(data, known_names)
    if errors := [f'unknown parameter "{name}": did you mean "{field}"?' for name, field in misspellings]:
        raise BadRequest(" ".join(errors))


def iter_misspelled_restrictions(data: Mapping[str, Any], known_names: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield each unknown name whose value would be lost, with the restriction that it misspells."""
    unknown_names = (name for name, value in data.items() if name not in known_names and value not in _EMPTY_VALUES)
    for name in islice(unknown_names, UNKNOWN_FIELDS_CHECKED_MAX):
        field = None if name in _CLIENT_MISSPELLINGS else find_intended_name(name, known_names)
        field = field or _find_neighbor(name, data, known_names)
        if field is not None and _RESTRICTING_FIELD.search(field) and data.get(field) != data[name]:
            yield name, field


def _find_neighbor(name: str, data: Mapping[str, Any], known_names: Collection[str]) -> str | None:
    """Return this path's name for a restriction that another path calls `name`, unless the request sets it too."""
    if data[name] in _UNSET_VALUES or not _RESTRICTING_FIELD.search(name):
        return None
    stem = _AFFIXES.sub("", name)
    fields = [field for field in known_names if stem in field and _AFFIXES.sub("", field) == stem]
    if any(data.get(field) not in _UNSET_VALUES for field in fields):
        return None
    return min(fields, key=len, default=None)
