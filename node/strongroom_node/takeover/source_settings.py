"""Compare the old server's configuration with the new one, and find the protections that were its defaults.

Settings are reported by name only, because a value may be a secret.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from strongroom_node.config import availability
from strongroom_node.config.schema import SCALARS, ServerConfig
from strongroom_node.config.sources import ConfigSource, read_sources
from strongroom_node.core.ceremonies.access import CeremonyFamily
from strongroom_node.hcl import HCLError
from strongroom_node.hcl.plain import value_to_plain
from strongroom_node.sdk.parsing.durations import DurationInvalid, parse_duration
from strongroom_node.takeover.report import SourceInfo

Settings = dict[str, list[Any]]
"""Values by dotted name, such as `listener.tcp.address`. A setting in a repeated stanza has several values."""

_REPLACED_STANZAS: Final = frozenset({"backend", "ha_backend", "ha_storage", "seal", "storage"})
_SUPPORTED_STANZAS: Final = frozenset(
    {"audit", "initialize", "listener", "plugin", "service_registration", "telemetry", "user_lockout"}
)
_IGNORED_PREFIXES: Final = {
    "listener": availability.IGNORED_LISTENER_PREFIXES,
    "telemetry": availability.IGNORED_TELEMETRY_PREFIXES,
}
_ACCESS: Final = "enable_unauthenticated_access"
_OPENBAO_DEFAULTS: Final = {
    CeremonyFamily.REKEY: ("listener.tcp.disable_unauthed_rekey_endpoints", (2, 5, 0)),
    CeremonyFamily.GENERATE_ROOT: ("listener.tcp.disable_unauthed_generate_root_endpoints", (2, 5, 3)),
}
"""For each ceremony: OpenBao's setting that requires a token, and the version that made it the default."""


@dataclass(frozen=True, slots=True)
class SourceSettings:
    """What a conversion needs of the old server's configuration. It contains no secret.

    `differences` are pairs of a setting's name and its problem. `access` has the settings that open a ceremony.
    """

    differences: tuple[tuple[str, str], ...] = ()
    access: tuple[tuple[str, tuple[Any, ...]], ...] = ()

    def list_open_ceremonies(self, source: SourceInfo) -> list[str]:
        """Return the ceremonies that needed no token on the source."""
        access = dict(self.access)
        version = tuple(map(int, re.findall(r"\d{1,9}", source.version)[:3]))
        if source.product != "OpenBao":
            if _ACCESS in access:
                return list(access[_ACCESS][-1])
            return [] if version >= (2,) else list(CeremonyFamily)
        return [
            family.value
            for family, (name, first_version) in _OPENBAO_DEFAULTS.items()
            if (False in access[name] if name in access else version < first_version)
        ]


def load_source_settings(
    old_paths: Sequence[str], new_paths: Sequence[str], environ: Mapping[str, str], config: ServerConfig
) -> SourceSettings:
    """Compare the files of both servers. `config` is the new server's. Raises ConfigInvalid."""
    old = _read_settings(read_sources(old_paths, {}))
    new = _read_settings(read_sources(new_paths, environ))
    problems = ((name, _find_problem(name, values, new, config)) for name, values in sorted(old.items()))
    access_names = (_ACCESS, *(name for name, _ in _OPENBAO_DEFAULTS.values()))
    return SourceSettings(
        tuple((name, problem) for name, problem in problems if problem),
        tuple((name, tuple(old[name])) for name in access_names if name in old),
    )


def _read_settings(sources: Sequence[ConfigSource]) -> Settings:
    settings: Settings = {}
    for item in (item for source in sources for item in source.tree.items):
        name = item.name.lower()
        if name in SCALARS:
            field_name, read = SCALARS[name]
            try:
                settings[field_name] = [read(name, item.value)]
            except HCLError:
                settings[field_name] = [()]  # a value that only the old server accepts
        elif name not in _REPLACED_STANZAS:
            for path, value in _flatten(".".join(key.text.lower() for key in item.keys), value_to_plain(item.value)):
                settings.setdefault(path, []).append(value)
    return settings


def _flatten(name: str, value: Any) -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict):
        for key, member in value.items():
            yield from _flatten(f"{name}.{key.lower()}", member)
    elif isinstance(value, list):
        for member in value:
            yield from _flatten(name, member)
    else:
        yield name, _normalize(value)


def _normalize(value: Any) -> Any:
    """Give the notations of one value the same form, such as `"true"` and `1`, or `"1m"` and `60`."""
    if not isinstance(value, str):
        return value
    with suppress(DurationInvalid):
        return parse_duration(value)
    return {"true": True, "false": False}.get(value.lower(), value)


def _find_problem(name: str, values: list[Any], new: Settings, config: ServerConfig) -> str:
    stanza = name.partition(".")[0]
    is_scalar = name in SCALARS
    if (
        name in availability.IGNORED_SETTINGS
        or not (is_scalar or stanza in _SUPPORTED_STANZAS)
        or name.rpartition(".")[2].startswith(_IGNORED_PREFIXES.get(stanza, ()))
    ):
        return "this setting of the old configuration has no effect here"
    if name.rpartition(".")[2].startswith("tls_acme_") and (problem := _find_acme_problem(name, config)):
        return problem
    if is_scalar and getattr(config, name) == values[-1]:
        return ""
    if name not in new:
        return "this setting of the old configuration is missing in the new one"
    is_equal = all(value in new[name] for value in values) and all(value in values for value in new[name])
    return "" if is_equal else "this setting has another value in the new configuration"


def _find_acme_problem(name: str, config: ServerConfig) -> str:
    listeners = [listener for listener in config.listeners if listener.uses_acme]
    if not listeners:
        return "this setting of the old configuration has no effect, because no listener of the new one uses ACME"
    if not all(listener.tls_acme_domains for listener in listeners):
        return "the server will not start until tls_acme_domains lists the certificate's host names"
    if any(listener.tls_acme_disable_http_challenge for listener in listeners):
        return "the server will not start with tls_acme_disable_http_challenge, because it supports only HTTP-01"
    if name.endswith(".tls_acme_cache_path"):
        return "the old account and certificates in this directory are not used, so each node orders a certificate"
    return ""
