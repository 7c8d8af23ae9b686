"""`pki health-check`: find problems in a PKI mount before they affect clients."""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, Final, Literal, NamedTuple

from strongroom_node.cli.bulk import Call, read_all
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.pki_health_config import PARENT_CHECKS, HealthConfig, load_health_config
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import FORMAT, Flag
from strongroom_node.cli.formats.table import fit_table
from strongroom_node.cli.output import print_value

Status = Literal["ok", "informational", "warning", "critical", "insufficient_permissions"]
EXIT_CODES: Final[dict[str, int]] = {
    "ok": 0,
    "informational": 2,
    "warning": 3,
    "critical": 4,
    "insufficient_permissions": 6,
}
"""The exit code of each status. The command exits with the highest code among its findings."""

RETURN_INDICATORS: Final = {
    "default": EXIT_CODES["informational"],
    "informational": EXIT_CODES["informational"],
    "warning": EXIT_CODES["warning"],
    "critical": EXIT_CODES["critical"],
    "permission": EXIT_CODES["insufficient_permissions"],
}
"""The exit code threshold of each `-return-indicator`. Below the threshold, the command exits with 0."""

_SEVERITIES: Final[tuple[Status, ...]] = ("critical", "warning", "informational")
_TABLE_WIDTH: Final = 120
_ACME_HEADERS: Final = ("link", "location", "replay-nonce")


class HealthFinding(NamedTuple):
    """One result of a check: its severity, the endpoint concerned, and what to do."""

    status: Status
    endpoint: str
    message: str


class PKIMount:
    """The PKI mount being checked. Each request is sent only when a check needs it."""

    def __init__(self, context: Context, path: str, now: datetime, config: HealthConfig) -> None:
        self.path = path.strip("/")
        self.now = now
        self.config = config
        self._context = context

    def read(self, path: str, *, is_list: bool = False) -> dict[str, Any]:
        """Read a path under the mount, or an absolute one with a leading slash. A 404 is not an error."""
        query = {"list": "true"} if is_list else None
        full_path = path.removeprefix("/") if path.startswith("/") else f"{self.path}/{path}"
        return self._context.call("", "GET", full_path, query=query, not_found_ok=True).data()

    def list_keys(self, path: str) -> list[str]:
        """List the keys at a path."""
        return [str(name) for name in self.read(path, is_list=True).get("keys") or []]

    def read_each(self, collection: str, path_template: str) -> Iterator[tuple[str, dict[str, Any]]]:
        """Return the name and data of each item of a collection. `path_template` has `{}` in place of the name."""
        names = self.list_keys(collection)
        calls = [Call("", "GET", f"{self.path}/{path_template.format(name)}", not_found_ok=True) for name in names]
        return zip(names, (response.data() for response in read_all(self._context, calls, collection)), strict=True)


def _check_expiry(
    mount: PKIMount, path: str, description: str, expiry: datetime, thresholds: dict[Status, timedelta]
) -> HealthFinding:
    """Return the finding for an expiry time: the first status whose threshold exceeds the remaining time, or ok."""
    remaining_time, expiry_date = expiry - mount.now, f"{expiry:%Y-%m-%d}"
    for status, threshold in thresholds.items():
        if remaining_time < threshold:
            return HealthFinding(status, path, f"{description} expires on {expiry_date}: renew it before then")
    return HealthFinding("ok", path, f"{description} is valid until {expiry_date}")


def _check_ca_validity(mount: PKIMount) -> Iterator[HealthFinding]:
    from cryptography import x509

    for name, issuer in mount.read_each("issuers", "issuer/{}/json"):
        certificate_pem = str(issuer.get("certificate", ""))
        certificate = x509.load_pem_x509_certificate(certificate_pem.encode())
        kind = "root" if certificate.issuer == certificate.subject else "intermediate"
        thresholds = {
            severity: mount.config.get_duration("ca_validity_period", f"{kind}_expiry_{severity}")
            for severity in _SEVERITIES
        }
        yield _check_expiry(
            mount, f"/{mount.path}/issuer/{name}", "The issuer", certificate.not_valid_after_utc, thresholds
        )


def _check_crl_validity(mount: PKIMount) -> Iterator[HealthFinding]:
    from cryptography import x509

    for name, data in mount.read_each("issuers", "issuer/{}/crl"):
        crl_pem = str(data.get("crl", ""))
        if crl_pem:
            crl = x509.load_pem_x509_crl(crl_pem.encode())
            expiry = crl.next_update_utc or mount.now
            path = f"/{mount.path}/issuer/{name}/crl"
            percent = min(max(mount.config.get_number("crl_validity_period", "crl_expiry_pct_critical"), 0), 100)
            threshold = (expiry - crl.last_update_utc) * (100 - percent) / 100
            yield _check_expiry(mount, path, "The CRL", expiry, {"critical": threshold})


def _check_roles(mount: PKIMount) -> Iterator[HealthFinding]:
    is_enabled = mount.config.is_enabled
    for name, role in mount.read_each("roles", "roles/{}"):
        path = f"/{mount.path}/roles/{name}"
        has_wildcards = role.get("allow_glob_domains") and role.get("allow_wildcard_certificates")
        if role.get("allow_any_name") and is_enabled("role_allows"):
            yield HealthFinding(
                "warning", path, "The role allows any name: set allowed_domains instead of allow_any_name"
            )
        elif has_wildcards and is_enabled("role_allows_glob_wildcards"):
            yield HealthFinding(
                "warning", path, "The role allows glob domains and wildcards: set allow_wildcard_certificates=false"
            )
        if (
            role.get("allow_localhost")
            and is_enabled("role_allows_localhost")
            and not (role.get("allow_any_name") and is_enabled("role_allows"))
        ):
            yield HealthFinding(
                "informational", path, "The role allows localhost: set allow_localhost=false unless clients need it"
            )


def _check_auto_tidy(mount: PKIMount) -> Iterator[HealthFinding]:
    path = f"/{mount.path}/config/auto-tidy"
    if mount.read("config/auto-tidy").get("enabled"):
        yield HealthFinding("ok", path, "Auto-tidy removes expired certificates")
    else:
        yield HealthFinding(
            "informational", path, "Expired certificates are not removed: set enabled=true tidy_cert_store=true"
        )


def _check_certificate_count(mount: PKIMount) -> Iterator[HealthFinding]:
    certificate_count = len(mount.list_keys("certs"))
    for status in _SEVERITIES[:2]:
        if certificate_count >= mount.config.get_number("too_many_certs", f"count_{status}"):
            yield HealthFinding(
                status,
                f"/{mount.path}/certs",
                f"The mount stores {certificate_count} certificates: run tidy to remove expired ones",
            )
            return
    yield HealthFinding("ok", f"/{mount.path}/certs", f"There are {certificate_count} certificates")


def _check_acme(mount: PKIMount) -> Iterator[HealthFinding]:
    path = f"/{mount.path}/config/acme"
    if not mount.read("config/acme").get("enabled"):
        if mount.config.is_enabled("enable_acme_issuance"):
            message = "ACME is disabled: enable it so that clients can renew their certificates automatically"
            yield HealthFinding("informational", path, message)
        return
    if not mount.config.is_enabled("allow_acme_headers"):
        return
    response_headers = [
        str(name).lower() for name in mount.read(f"/sys/mounts/{mount.path}/tune").get("allowed_response_headers") or []
    ]
    if missing_headers := [name for name in _ACME_HEADERS if name not in response_headers]:
        yield HealthFinding(
            "critical", path, f"ACME requires {', '.join(missing_headers)} in allowed_response_headers: tune the mount"
        )
    else:
        yield HealthFinding("ok", path, "The mount allows the response headers that ACME requires")


CHECKS: Final[dict[str, Callable[[PKIMount], Iterator[HealthFinding]]]] = {
    "ca_validity_period": _check_ca_validity,
    "crl_validity_period": _check_crl_validity,
    "role_allows": _check_roles,
    "enable_auto_tidy": _check_auto_tidy,
    "too_many_certs": _check_certificate_count,
    "enable_acme_issuance": _check_acme,
}


def run_checks(mount: PKIMount) -> dict[str, list[HealthFinding]]:
    """Run the enabled checks."""
    findings = {}
    for name, check in CHECKS.items():
        subchecks = [subcheck for subcheck, parent in PARENT_CHECKS.items() if parent == name]
        if not any(mount.config.is_enabled(check_name) for check_name in (name, *subchecks)):
            continue
        try:
            findings[name] = list(check(mount))
        except CommandFailed as error:
            if error.status != 403:
                raise
            findings[name] = [
                HealthFinding(
                    "insufficient_permissions", f"/{mount.path}", "The token lacks the permissions for this check"
                )
            ]
    return findings


def _run_health_check(context: Context) -> int:
    if context.flags.get_bool("list"):
        for name in CHECKS:
            context.streams.print_line(name)
        return OK
    flags = context.flags
    indicator = flags.get_string("return-indicator")
    if indicator not in RETURN_INDICATORS:
        raise UsageFailed(
            f"Invalid flag -return-indicator={indicator}; known options are {', '.join(RETURN_INDICATORS)}"
        )
    config = load_health_config(
        flags.get_string("health-config"), is_default_disabled=flags.get_bool("default-disabled")
    )
    if ignored_parameters := config.list_ignored_parameters():
        context.streams.print_stderr(
            f"WARNING! These parameters of -health-config have no effect: {', '.join(ignored_parameters)}"
        )
    findings = run_checks(
        PKIMount(context, context.arguments[0] if context.arguments else "pki", datetime.now(UTC), config)
    )
    if context.format != "table":
        print_value(context, {name: [finding._asdict() for finding in results] for name, results in findings.items()})
    else:
        rows = [(name, *finding) for name, results in findings.items() for finding in results]
        context.streams.print_line(fit_table(("check", "status", "endpoint", "message"), rows, _TABLE_WIDTH))
    code = max((EXIT_CODES[finding.status] for results in findings.values() for finding in results), default=OK)
    return code if code >= RETURN_INDICATORS[indicator] else OK


HEALTH_CHECK: Final = Command(
    "[options] MOUNT",
    """Checks a PKI mount for problems.

    $ vault pki health-check pki

The exit code is that of the worst finding: 0 ok, 2 informational, 3 warning, 4 critical, 6 permission denied.""",
    _run_health_check,
    flags=(
        FORMAT,
        Flag("default-disabled", "Run only the checks that -health-config enables.", kind="bool"),
        Flag(
            "health-config",
            'A JSON file that enables checks and sets their thresholds, such as {"too_many_certs": {"enabled": true, '
            '"count_warning": 1000}}.',
            completion="files",
        ),
        Flag("list", "List the checks.", kind="bool"),
        Flag(
            "return-indicator",
            'The least severe finding that causes a non-zero exit code: "informational", "warning", "critical" or '
            '"permission".',
            default="default",
            choices=tuple(RETURN_INDICATORS),
        ),
    ),
    arguments_max=1,
)
