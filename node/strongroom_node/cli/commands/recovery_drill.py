"""`operator drill recovery`: recover a new marker with each key, and check the backup's whole period."""

import shlex
import time
from contextlib import suppress
from datetime import datetime
from typing import Any, Final, NamedTuple

from strongroom_client.common.durations import SECOND
from strongroom_client.errors import ClientError
from strongroom_client.request import WARNING_HEADER
from strongroom_client.response import Body
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.backups.api import DRILL_PATH, MARKER_PATH, STATUS_PATH, list_names
from strongroom_node.cli.commands.offline_run import EXIT_FAILED, OfflineRun
from strongroom_node.cli.context import Context
from strongroom_node.cli.drill.recovery_report import (
    PeriodCheck,
    RecoveryAttempt,
    build_report,
    format_plan,
    format_report,
)
from strongroom_node.cli.errors import OK, PENDING, CommandFailed, UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.output import print_value
from strongroom_node.cli.progress import ProgressLine
lazy from strongroom_node.recovery.drill import (
    RecoveryFailed,
    RecoveryOptions,
    check_period,
    load_seals,
    recover_marker,
)
lazy from strongroom_storage import process_memory

POLICY: Final = """path "sys/drill/recovery*" {
  capabilities = ["update", "sudo"]
}
path "sys/storage/raft/snapshot-auto/config/" {
  capabilities = ["list", "sudo"]
}
path "sys/storage/raft/snapshot-auto/status/*" {
  capabilities = ["read", "sudo"]
}"""

POLL_INTERVAL_SECONDS: Final = 0.1
_STEPS: Final = ("Reading", "Replaying", "Decrypting", "Checking versions", "Starting mounts")
_RESULT_FIELDS: Final = ("schedule", "loss_window_seconds", "recovery_seconds", "recovered_with")
_PROBLEMS_MAX: Final = 8  # the server's limit
_PROBLEM_CHARACTERS_MAX: Final = 500
_RECOVERY_KEYS: Final = "recovery keys"
_UNSEAL_KEYS: Final = "unseal keys"


class _Archive(NamedTuple):
    """A schedule's log archive. `address` is its `path_prefix` as a URL, and `backup` names it below that prefix."""

    schedule: str
    address: str
    backup: str


class RecoveryDrill:
    """One drill. The constructor plans it without changing anything, and raises CommandFailed or ClientError."""

    def __init__(self, context: Context, client: SyncClient) -> None:
        _ = recover_marker  # imports the server now, so that a machine without it fails before a marker is written
        self._context = context
        self._client = client
        self._shares: dict[int, str] = {}
        self._archive = self._choose_archive()
        process_memory.disable_core_dumps()
        self._seals, untested_keys = self._choose_keys()
        self.plan: Body = {
            "kind": "recovery",
            "schedule": self._archive.schedule,
            "source": context.flags.get_string("from"),
            "keys": list(self._seals),
            "untested_keys": untested_keys,
            "max_loss_seconds": context.flags.get_int("max-loss") / SECOND,
        }

    def run(self) -> Body:
        """Run the drill, record its result in the cluster, and return the report. Raises ClientError."""
        with ProgressLine(self._context.streams.stderr) as progress:
            progress.show_elapsed_time("Waiting until the marker is archived")
            marker_id, seconds, error = self._archive_marker()
            if not error:  # a write just after an upload waits longest, so the second marker measures the worst case
                marker_id, seconds, error = self._archive_marker()
        attempts = [] if error else [self._recover_marker(key, seal, marker_id) for key, seal in self._seals.items()]
        working_key = next((attempt.key for attempt in attempts if not attempt.error), None)
        period = PeriodCheck() if working_key is None else self._check_period(working_key)
        report = build_report(self.plan, seconds, error, attempts, period)
        result = {name: report[name] for name in _RESULT_FIELDS}
        problems = [problem[:_PROBLEM_CHARACTERS_MAX] for problem in report["problems"][:_PROBLEMS_MAX]]
        try:
            response = self._client.call("POST", DRILL_PATH, {**result, "id": marker_id, "problems": problems})
            if warning := response.get_header(WARNING_HEADER):
                report["warnings"].append(warning)
        except ClientError as client_error:
            report["warnings"].append(f"the result was not recorded in the cluster: {client_error}")
        return report

    def _choose_archive(self) -> _Archive:
        flags = self._context.flags
        source = flags.get_string("from")
        archives = self._list_archives()
        if not archives:
            subject = f'the schedule "{name}"' if (name := flags.get_string("schedule")) else "any schedule"
            raise CommandFailed(
                f"Drill rejected: no log was archived by {subject}."
                f' See "{self._context.program} operator backup status".'
            )
        matches = [archive for archive in archives if archive.address.removeprefix("file://") == source.rstrip("/")]
        candidates = matches or archives
        if not source or len(candidates) > 1:
            choices = (f"-schedule={archive.schedule} -from={archive.address}" for archive in candidates)
            raise UsageFailed("\n  ".join(["Specify the backup to recover:", *map(escape_controls, choices)]))
        return candidates[0]

    def _list_archives(self) -> list[_Archive]:
        archives = []
        for name in list_names(self._context):
            if self._context.flags.get_string("schedule") not in {"", name}:
                continue
            status = self._read_status(name)
            if status.get("archived_time") and status["last_snapshot_url"]:
                address, _, *series, _ = status["last_snapshot_url"].rsplit("/", 5)  # see `backup/snapshots/layout.py`
                archives.append(_Archive(name, address, "/".join(series)))
        return archives

    def _read_status(self, schedule: str) -> Body:
        return self._client.call("GET", STATUS_PATH + schedule).data()

    def _choose_keys(self) -> tuple[dict[str, Any], list[str]]:
        """Return the seal of each key to try, or None for key shares, and the cluster's other keys."""
        flags = self._context.flags
        seal_status = self._client.call("GET", "sys/seal-status").data()
        if flags.get_bool("recovery-keys") and not seal_status.get("recovery_unseal"):
            raise CommandFailed(
                "Drill rejected: the cluster has no recovery keys that were created with -recovery-unseal."
            )
        if not seal_status["recovery_seal"]:
            return {_UNSEAL_KEYS: None}, []
        config_paths = flags.get_list("config")
        try:
            seals = load_seals(config_paths, self._context.environment) if config_paths else {}
        except RecoveryFailed as error:
            raise CommandFailed(f"Error loading the configuration: {error}") from error
        keys: dict[str, Any] = {_format_seal(name): seal for name, seal in seals.items()}
        if flags.get_bool("recovery-keys"):
            keys[_RECOVERY_KEYS] = None
        if not keys:
            raise UsageFailed("Specify -config with the cluster's seal stanzas, or -recovery-keys")
        backends = self._client.call("GET", "sys/seal-backend-status").data()["backends"]
        cluster_keys = [_format_seal(backend["name"]) for backend in backends if not backend["disabled"]]
        if seal_status.get("recovery_unseal"):
            cluster_keys.append(_RECOVERY_KEYS)
        return keys, [key for key in cluster_keys if key not in keys]

    def _archive_marker(self) -> tuple[str, float, str]:
        """Write a marker and wait. Return its ID, the seconds waited, and the reason if it was not archived."""
        marker = self._client.call("POST", MARKER_PATH, {}).data()
        start_time = time.monotonic()
        limit_seconds = self.plan["max_loss_seconds"]
        while True:
            try:
                status = self._read_status(self._archive.schedule)
            except ClientError as error:  # such as during a failover
                status = {"archived_index": 0, "last_archive_error": str(error)}
            seconds = time.monotonic() - start_time
            if seconds > limit_seconds:
                reason = f": {status['last_archive_error']}" if status["last_archive_error"] else ""
                return (
                    marker["id"],
                    seconds,
                    f"the marker was not archived within -max-loss ({limit_seconds:g} s){reason}",
                )
            if status["archived_index"] >= marker["index"]:
                return marker["id"], seconds, ""
            time.sleep(POLL_INTERVAL_SECONDS)

    def _recover_marker(self, key: str, seal: Any, marker_id: str) -> RecoveryAttempt:
        offline_run = OfflineRun(self._context, "drill", _STEPS, is_recovery_key=key == _RECOVERY_KEYS)
        options = self._build_options(key, offline_run)
        try:
            with offline_run.supervise():
                warnings = recover_marker(options, seal, marker_id)
        except RecoveryFailed as error:
            return RecoveryAttempt(key, offline_run.duration_seconds, " ".join(str(error).split()))
        return RecoveryAttempt(key, offline_run.duration_seconds, warnings=tuple(warnings))

    def _check_period(self, key: str) -> PeriodCheck:
        offline_run = OfflineRun(self._context, "drill", ("Replaying",), is_recovery_key=key == _RECOVERY_KEYS)
        try:
            with offline_run.supervise():
                result = check_period(self._build_options(key, offline_run), self._seals[key])
        except RecoveryFailed as error:
            return PeriodCheck(problems=(f"the retained period cannot be checked: {error}",))
        problems = list(result.problems)
        with suppress(ClientError):  # a listing cannot show that its oldest snapshots are missing
            status = self._read_status(self._archive.schedule)
            problems += [f"the retained snapshot {url} is missing" for url in status.get("missing_snapshots", ())]
            promised = status["recoverable_from"]
            if promised and datetime.fromisoformat(promised).timestamp() < result.oldest_time:
                problems.append(f"the status promises a recovery from {promised} on, but no snapshot is that old")
        words = [self._context.program, "operator", "recover", "-config=server.hcl", f"-from={self.plan['source']}"]
        if not result.is_default:
            words.append(f"-backup={self._archive.backup}")
        if key == _RECOVERY_KEYS:
            words.append("-recovery-keys")
        return PeriodCheck(tuple(result.periods), tuple(problems), shlex.join(words))

    def _build_options(self, key: str, offline_run: OfflineRun) -> RecoveryOptions:
        def read_share_once(number: int, threshold: int) -> str:
            if number not in self._shares:
                self._shares[number] = offline_run.read_share(number, threshold)
            return self._shares[number]

        return RecoveryOptions(
            source=self.plan["source"],
            backup=self._archive.backup,
            environ=self._context.environment,
            read_share=read_share_once,
            use_recovery_keys=key == _RECOVERY_KEYS,
            on_progress=offline_run.show_phase,
            is_drill=True,
        )


def _format_seal(name: str) -> str:
    return f'seal "{name}"'


def run_recovery_drill(context: Context, client: SyncClient) -> int:
    """Plan the drill, run it with -yes, print the outcome, and return the exit code. Raises CommandFailed."""
    if context.flags.get_int("max-loss") <= 0:
        raise UsageFailed("-max-loss must be positive")
    try:
        drill = RecoveryDrill(context, client)
        if not context.flags.get_bool("yes"):
            _print(context, drill.plan, [*format_plan(drill.plan), "Nothing was changed. To run the drill, add -yes."])
            return PENDING
        if context.format == "table":
            _print(context, drill.plan, format_plan(drill.plan))
        context.streams.flush()
        report = drill.run()
    except ClientError as error:
        raise CommandFailed(f"Error running the drill: {error}") from error
    for warning in report["warnings"]:
        context.streams.print_stderr(escape_controls(f"WARNING! {warning}."))
    _print(context, report, format_report(report))
    return OK if report["passed"] else EXIT_FAILED


def _print(context: Context, value: Body, lines: list[str]) -> None:
    if context.format == "table":
        context.streams.print_line("\n".join(map(escape_controls, lines)))
    else:
        print_value(context, value)
