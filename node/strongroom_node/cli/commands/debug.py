"""`debug`: poll a server's status for a period and save the responses in a bundle."""

import json
import os
import tarfile
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from threading import Thread
from typing import Any, Final

from strongroom_client.common.durations import SECOND
from strongroom_client.common.paths import path_exists
from strongroom_client.errors import APIError, ClientError
from strongroom_client.sync_client import SyncClient, iter_chunks
from strongroom_node.cli.command import Command
from strongroom_node.cli.commands.monitor import FORMATS, READ_TIMEOUT_SECONDS
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, CommandFailed, UsageFailed
from strongroom_node.cli.flags import Flag
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.problem_lookup import limit_to_one_attempt
from strongroom_node.cli.progress import ProgressLine

POLLED_PATHS: Final = {
    "config": "sys/config/state/sanitized",
    "host": "sys/host-info",
    "metrics": "sys/metrics",
    "replication-status": "sys/ha-status",
    "requests": "sys/in-flight-req",
    "server-status": "sys/health",
}
"""The targets that are polled repeatedly, each into its own JSON file."""

TARGETS: Final = (*POLLED_PATHS, "log", "pprof")
_HEALTH_STATUS_OVERRIDES: Final = dict.fromkeys(("standbycode", "sealedcode", "uninitcode", "removedcode"), "200")
_PROGRESS_INTERVAL_SECONDS: Final = 0.5
_PROFILE_SECONDS_MAX: Final = 30.0
_RESPONSE_FIELD: Final = "answer"  # the JSON field of a sample that holds the response body
_ROLE_PROBE_COUNT: Final = 10  # more than one round of a load balancer
_ROLE_PROBE_TIMEOUT_SECONDS: Final = 5.0
_MIXED_NODES_WARNING: Final = (
    "WARNING! This address leads to several nodes, so the bundle mixes their data. To inspect one node, pass its own "
    "address with -address."
)


def _create_output_directory(directory: Path) -> None:
    try:
        directory.mkdir(mode=0o700, parents=True)
    except FileExistsError as error:
        raise UsageFailed(f"Error: output already exists: {directory}") from error
    except OSError as error:
        raise UsageFailed(f"Error: {directory}: {(error.strerror or '').lower()}") from error


def _run_debug(context: Context) -> int:
    flags = context.flags
    targets = [name for text in flags.get_list("target") for name in text.split(",")] or list(TARGETS)
    unknown_targets = sorted(set(targets) - set(TARGETS))
    if unknown_targets:
        raise UsageFailed(f"Invalid targets: {', '.join(unknown_targets)}. Valid targets are: {', '.join(TARGETS)}")
    timestamp = datetime.now(UTC).strftime("%Y-%m-%dT%H-%M-%SZ")
    directory = Path(flags.get_string("output") or f"vault-debug-{timestamp}")
    is_compressed = flags.get_bool("compress")
    archive_path = directory if directory.name.endswith(".tar.gz") else directory.with_name(directory.name + ".tar.gz")
    directory = directory.with_name(directory.name.removesuffix(".tar.gz"))
    if is_compressed and path_exists(archive_path, follow_symlinks=False):
        raise UsageFailed(f"Error: output already exists: {archive_path}")
    _create_output_directory(directory)
    duration = flags.get_int("duration") / SECOND
    intervals = {
        name: flags.get_int("metrics-interval" if name == "metrics" else "interval") / SECOND for name in POLLED_PATHS
    }
    client = context.create_client()
    target_errors: dict[str, str] = {}  # the error for each target that yielded no data
    if "log" in targets:
        _start_thread(_follow_log, client, directory / "vault.log", flags.get_string("log-format"), target_errors)
    profile_thread = (
        _start_thread(_save_profiles, client, directory, duration, target_errors) if "pprof" in targets else None
    )
    roles: set[str] = set()
    role_thread = _start_thread(_probe_roles, client, roles)
    samples_by_target: dict[str, list[dict[str, Any]]] = {name: [] for name in targets if name in POLLED_PATHS}
    try:
        with ProgressLine(context.streams.stderr) as progress:
            _poll_targets(client, samples_by_target, intervals, duration, progress)
    except KeyboardInterrupt:
        context.streams.print_stderr("Interrupted: writing the data collected so far to the bundle.")
    for name, samples in samples_by_target.items():
        (directory / f"{name.replace('-', '_')}.json").write_text(json.dumps(samples, indent=2), encoding="utf-8")
        if samples and all(_RESPONSE_FIELD not in sample for sample in samples):
            target_errors[name] = _join_errors(samples[-1]["errors"])
    if profile_thread is not None:
        profile_thread.join()
    if is_compressed:
        _pack_bundle(directory, archive_path)
    _warn_missing_targets(context, {name: target_errors[name] for name in targets if name in target_errors})
    role_thread.join(_ROLE_PROBE_TIMEOUT_SECONDS)
    if len(roles) > 1:
        context.streams.print_stderr(wrap_text(_MIXED_NODES_WARNING, 0))
    context.streams.print_line(f"Success! Bundle written to: {archive_path if is_compressed else directory}")
    return OK


def _warn_missing_targets(context: Context, target_errors: dict[str, str]) -> None:
    """Warn about the targets missing from the bundle, grouped by error."""
    if target_errors:
        context.streams.print_stderr("WARNING! The bundle is incomplete because these requests failed:\n")
    for reason in dict.fromkeys(target_errors.values()):
        names = ", ".join(name for name, error in target_errors.items() if error == reason)
        context.streams.print_stderr(wrap_text(f"* {names}: {reason}", 2))


def _join_errors(errors: Iterable[str]) -> str:
    """Join the server's error messages into one line."""
    return " ".join(" ".join(errors).split()).removeprefix("1 error occurred: * ") or "no reason was given"


def _poll_targets(
    client: SyncClient,
    samples_by_target: dict[str, list[dict[str, Any]]],
    intervals: dict[str, float],
    duration_seconds: float,
    progress: ProgressLine,
) -> None:
    """Poll each target at its interval in seconds, and once more at the end.

    Raises CommandFailed if the server is unreachable from the start.
    """
    deadline = time.monotonic() + duration_seconds
    due_times = dict.fromkeys(samples_by_target, 0.0)
    while True:
        now = time.monotonic()
        for name, samples in samples_by_target.items():
            if now >= min(due_times[name], deadline):
                samples.append(_query_target(client, POLLED_PATHS[name], is_first=not any(samples_by_target.values())))
                due_times[name] = now + max(intervals[name], 1.0)
        if now >= deadline:
            return
        progress.show_bar("Collecting", 1 - (deadline - now) / duration_seconds)
        time.sleep(max(min([deadline, now + _PROGRESS_INTERVAL_SECONDS, *due_times.values()]) - time.monotonic(), 0))


def _query_target(client: SyncClient, path: str, *, is_first: bool) -> dict[str, Any]:
    """Return one sample: the response or its errors. Raise CommandFailed if the first query gets no response."""
    now = datetime.now(UTC).isoformat()
    try:
        query = _HEALTH_STATUS_OVERRIDES if path == "sys/health" else None
        return {"timestamp": now, _RESPONSE_FIELD: client.call("GET", path, query=query).json()}
    except APIError as error:
        return {"timestamp": now, "status": error.status, "errors": list(error.errors)}
    except ClientError as error:
        if is_first:
            raise CommandFailed(f"Error capturing {path}: {error}") from error
        return {"timestamp": now, "errors": [str(error)]}


def _start_thread(function: Callable[..., None], *arguments: object) -> Thread:
    """Start a blocking call in a daemon thread. The log stream is endless, so its thread stops with the process."""
    thread = Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def _probe_roles(client: SyncClient, roles: set[str]) -> None:
    """Collect the roles of the nodes that new connections reach. Two roles indicate a load balancer."""
    if client.is_dry_run:
        return
    client = limit_to_one_attempt(client, _ROLE_PROBE_TIMEOUT_SECONDS)
    for _ in range(_ROLE_PROBE_COUNT):
        with suppress(ClientError), client.keep_alive():
            roles.add("active" if client.call("GET", "sys/leader").data().get("is_self") else "standby")


def _follow_log(client: SyncClient, file: Path, log_format: str, target_errors: dict[str, str]) -> None:
    query = {"log_level": "debug", "log_format": log_format}
    with file.open("wb", buffering=0) as log:
        try:
            with client.open("GET", "sys/monitor", query=query, timeout_seconds=READ_TIMEOUT_SECONDS) as lines:
                for line in iter_chunks(lines.readline):
                    log.write(line)
        except (ClientError, OSError) as error:
            log.write(f"{error}\n".encode())
            if isinstance(error, APIError):
                target_errors["log"] = _join_errors(error.errors)


def _save_profiles(client: SyncClient, directory: Path, duration_seconds: float, target_errors: dict[str, str]) -> None:
    """Save the server's goroutine, heap and CPU profiles."""
    profile_seconds = int(min(max(duration_seconds, 1.0), _PROFILE_SECONDS_MAX))
    for name, query in (("goroutine", {}), ("heap", {}), ("profile", {"seconds": str(profile_seconds)})):
        try:
            content = client.call("GET", f"sys/pprof/{name}", query=query).body
        except ClientError as error:
            content = f"{error}\n".encode()
            target_errors["pprof"] = _join_errors(error.errors if isinstance(error, APIError) else [str(error)])
        (directory / f"{name}.prof").write_bytes(content)


def _pack_bundle(directory: Path, archive_path: Path) -> None:
    descriptor = os.open(archive_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "wb") as bundle, tarfile.open(fileobj=bundle, mode="w:gz") as archive:
        archive.add(directory, arcname=directory.name)
    for file in directory.iterdir():
        file.unlink()
    directory.rmdir()


DEBUG: Final = Command(
    "[options]",
    """Polls a server's status, captures its log, and writes the results to a bundle.
Use the address of one node, and not that of a load balancer.

    $ vault debug -duration=10s -interval=2s""",
    _run_debug,
    flags=(
        Flag("compress", "Compress the bundle into an archive.", kind="bool", default="true"),
        Flag("duration", "How long to collect data.", kind="duration", default="2m"),
        Flag("interval", "Polling interval.", kind="duration", default="30s"),
        Flag("log-format", "Format of the captured log.", default="standard", choices=FORMATS),
        Flag("metrics-interval", "How often to collect metrics.", kind="duration", default="10s"),
        Flag("output", "The path of the bundle.", completion="files"),
        Flag("target", "Target to collect. May be repeated.", kind="strings", choices=TARGETS),
    ),
)
