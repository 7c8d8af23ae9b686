"""`operator diagnose`: finds problems that keep a server from starting or serving well, and suggests fixes.

It needs no running server and changes nothing; any socket that it binds is closed again.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.server.diagnosis import external, host_updates, key_exchange, machine, network, self_init
from strongroom_node.server.diagnosis.finding import Finding, FindingStatus, failure, warning
from strongroom_node.server.plan import load_server_plan
from strongroom_node.server.registrations import check_registrations
from strongroom_node.server.unit_status import read_watchdog_seconds

CHECKS: Final[Mapping[str, tuple[Callable[[ServerConfig], Iterable[Finding]], str]]] = {
    "machine": (machine.check_limits, "memory can be locked, and the open file limit is sufficient"),
    "updates": (host_updates.check_host_updates, "no automatic restart after updates was found"),
    "storage": (machine.check_storage, "the storage directory is usable"),
    "log": (machine.check_log_directories, "the log directories are writable"),
    "audit": (machine.check_audit_stanzas, "the files of audit stanzas are writable"),
    "paths": (machine.check_other_paths, "the directories of sockets, snapshots and other files are writable"),
    "listener": (network.check_listeners, "addresses are free, and certificates are valid"),
    "tls": (key_exchange.check_key_exchange, ""),
    "address": (network.check_addresses, "the advertised addresses are usable"),
    "member": (external.check_retry_join_targets, "the retry_join nodes are reachable"),
    "database": (external.check_database, "the storage database, if any, accepts connections"),
    "seal": (external.check_seal, "the seal can encrypt and decrypt"),
}
"""Each check and its success message, keyed by the name that `-skip` takes."""


def diagnose(paths: Sequence[str], environ: Mapping[str, str], skipped: Collection[str] = ()) -> list[Finding]:
    """Run the checks that are not in `skipped`, and return their findings in startup order."""
    try:
        plan = load_server_plan(ServerOptions(config_paths=tuple(paths)), environ)
        read_watchdog_seconds(environ)
        check_registrations(plan.config, environ)
    except ConfigInvalid as error:
        findings = [failure("configuration", str(error), "Correct this error. It prevents the server from starting.")]
        return findings + [warning("configuration", detail) for detail in error.details if detail.startswith("warning")]
    findings = [warning("configuration", str(notice)) for notice in plan.loaded.notices]
    findings = findings or [Finding("configuration", FindingStatus.SUCCESS, "all settings are recognized")]
    if plan.config.initialize and "initialize" not in skipped:
        findings += self_init.check_initialize(plan.config, environ)
    for name, (check, success_message) in CHECKS.items():
        if name not in skipped:
            findings += list(check(plan.config)) or [Finding(name, FindingStatus.SUCCESS, success_message)]
    return findings
