"""The configuration file of `pki health-check`, in Vault's format: which checks run, and their thresholds."""

from datetime import timedelta
from typing import Any, Final, NamedTuple

from strongroom_client.common.durations import MICROSECOND, parse_duration
from strongroom_client.decoding import decode_document
from strongroom_client.json_text import read_json
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.secret_files.repeated_keys import reject_repeated_keys
from strongroom_node.cli.streams import read_file

DEFAULT_PARAMETERS: Final[dict[str, dict[str, str | int]]] = {
    "ca_validity_period": {
        f"{kind}_expiry_{status}": period
        for kind in ("root", "intermediate")
        for status, period in (("critical", "30d"), ("warning", "90d"), ("informational", "180d"))
    },
    "crl_validity_period": {"crl_expiry_pct_critical": 95},
    "role_allows": {},
    "role_allows_glob_wildcards": {},
    "role_allows_localhost": {},
    "enable_auto_tidy": {},
    "too_many_certs": {"count_critical": 250_000, "count_warning": 50_000},
    "enable_acme_issuance": {},
    "allow_acme_headers": {},
}
"""The checks that a file may name, with their default parameters. A string is a duration."""

PARENT_CHECKS: Final = {
    "role_allows_glob_wildcards": "role_allows",
    "role_allows_localhost": "role_allows",
    "allow_acme_headers": "enable_acme_issuance",
}
"""Maps each subcheck to the parent check that reports its findings. Vault reports the subchecks separately."""


class HealthConfig(NamedTuple):
    """The validated contents of a configuration file, by check."""

    checks: dict[str, dict[str, Any]]
    is_default_disabled: bool = False

    def is_enabled(self, check: str) -> bool:
        """Return whether a check runs. A subcheck follows its parent unless the file configures it."""
        default = self.is_enabled(PARENT_CHECKS[check]) if check in PARENT_CHECKS else not self.is_default_disabled
        return bool(self.checks.get(check, {}).get("enabled", default))

    def get_number(self, check: str, name: str) -> int:
        """Return a numeric parameter. Raises ValueError."""
        return int(str(self.checks.get(check, {}).get(name, DEFAULT_PARAMETERS[check][name])))

    def get_duration(self, check: str, name: str) -> timedelta:
        """Return a duration parameter. Raises ValueError."""
        text = str(self.checks.get(check, {}).get(name, DEFAULT_PARAMETERS[check][name]))
        return timedelta(microseconds=parse_duration(text) // MICROSECOND)

    def list_ignored_parameters(self) -> list[str]:
        """List the parameters that the file sets for enabled checks, but that this CLI does not implement."""
        return [
            f"{check}.{name}"
            for check, parameters in self.checks.items()
            for name in parameters
            if name != "enabled" and name not in DEFAULT_PARAMETERS.get(check, {}) and self.is_enabled(check)
        ]


def load_health_config(path: str, *, is_default_disabled: bool) -> HealthConfig:
    """Read and validate a configuration file, if `path` is not empty. Raises UsageFailed."""
    try:
        text = decode_document(read_file(path), path) if path else "{}"
        checks = read_json(text)
        reject_repeated_keys(text)
        return _build_config(checks, is_default_disabled=is_default_disabled)
    except (ValueError, RecursionError) as error:
        raise UsageFailed(f"Invalid -health-config: {error}") from error


def _build_config(checks: object, *, is_default_disabled: bool) -> HealthConfig:
    if not isinstance(checks, dict) or not all(isinstance(parameters, dict) for parameters in checks.values()):
        raise ValueError("expected a JSON object with one object for each check")
    config = HealthConfig(checks, is_default_disabled)
    for check, parameters in config.checks.items():
        if not isinstance(parameters.get("enabled", False), bool):
            raise ValueError(f"{check}.enabled must be true or false")  # noqa: TRY004  -- one error type for input
        if parameters.get("enabled") and check not in DEFAULT_PARAMETERS:  # skipping it would report a false success
            raise ValueError(f"the check {check} is not available; available checks: {', '.join(DEFAULT_PARAMETERS)}")
        for name, default in DEFAULT_PARAMETERS.get(check, {}).items():
            try:
                (config.get_duration if isinstance(default, str) else config.get_number)(check, name)
            except (ValueError, OverflowError) as error:
                kind = "a duration" if isinstance(default, str) else "an integer"
                raise ValueError(f"{check}.{name} must be {kind}") from error
    return config
