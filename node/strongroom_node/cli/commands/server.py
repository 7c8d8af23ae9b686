"""`server`: parse the flags and pass them to the `server` package."""

import gc
import sys
from collections.abc import Callable
from typing import Final

from strongroom_client.common.durations import SECOND
from strongroom_client.environment import get_variable
from strongroom_node.cli.command import Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.flags import LOG_FLAGS, Flag
from strongroom_node.config.options import DEV_LISTEN_ADDRESS, ServerOptions
lazy from strongroom_node.server import start

_DEV_SECTION: Final = "Dev Options"
_IGNORED_FLAGS: Final = ("dev-cluster-json", "dev-ha", "dev-latency", "experiment")
"""Vault flags that are accepted but ignored, so that scripts keep working. `-dev-ha` acts as `-dev`."""


def build_server_options(context: Context) -> ServerOptions:
    """Convert the flags to server options. Raises UsageFailed if the server has no configuration."""
    flags = context.flags
    paths = tuple(flags.get_list("config"))
    has_local_config = bool(get_variable(context.environment, "LOCAL_CONFIG"))
    is_dev = any(flags.get_bool(name) for name in ("dev", "dev-tls", "dev-ha"))
    if not is_dev and not paths and not has_local_config:
        raise UsageFailed("Must specify at least one config path using -config")
    return ServerOptions(
        config_paths=paths,
        log_file=flags.get_string("log-file"),
        log_format=flags.get_string("log-format"),
        log_level=flags.get_string("log-level"),
        log_rotate_bytes=flags.get_int("log-rotate-bytes"),
        log_rotate_interval_seconds=flags.get_int("log-rotate-duration") / SECOND,
        log_rotate_files_max=flags.get_int("log-rotate-max-files"),
        recovery=flags.get_bool("recovery"),
        dev=is_dev,
        dev_kv_v1=flags.get_bool("dev-kv-v1"),
        dev_no_kv=flags.get_bool("dev-no-kv"),
        dev_listen_address=flags.get_string("dev-listen-address"),
        dev_plugin_dir=flags.get_string("dev-plugin-dir"),
        dev_root_token_id=flags.get_string("dev-root-token-id"),
        dev_stores_token=not flags.get_bool("dev-no-store-token"),
        dev_tls=flags.get_bool("dev-tls"),
        dev_tls_cert_dir=flags.get_string("dev-tls-cert-dir"),
        dev_tls_sans=tuple(flags.get_list("dev-tls-san")),
    )


def _run_server(context: Context) -> int:
    if sys.platform != "linux":
        raise UsageFailed("The server needs Linux. On this system, run it in a container.")
    options = build_server_options(context)
    for name in _IGNORED_FLAGS:
        if context.flags.is_provided(name):
            context.streams.print_stderr(f"WARNING! -{name} has no effect in this version.")
    gc.disable()  # needless collections took a fifth of the load time; `tuning.tune_interpreter` reenables the GC
    try:
        return _import_server()(options)
    finally:
        gc.enable()


def _import_server() -> Callable[[ServerOptions], int]:
    # structlog imports `rich` if installed. The import takes a tenth of the startup time, and logging never uses it.
    hides_rich = "rich" not in sys.modules
    if hides_rich:
        sys.modules["rich"] = None  # type: ignore[assignment]  # None is the documented way to fail an import
    try:
        return start.run
    except ModuleNotFoundError as error:
        raise CommandFailed(f"The server cannot be started: {error.name} is missing.", 1) from error
    finally:
        if hides_rich:
            del sys.modules["rich"]


SERVER: Final = Command(
    "[options]",
    """Starts a server. It is sealed until "operator unseal" has been given enough keys, and
must be initialized once with "operator init".

    $ vault server -config=/etc/vault/vault.hcl
    $ vault server -dev -dev-root-token-id=root

With -dev it keeps everything in memory, is unsealed, and must not be used in production.""",
    _run_server,
    flags=(
        Flag(
            "config",
            "A configuration file, or a directory of .hcl and .json files. May be repeated.",
            kind="strings",
            variable="CONFIG_PATH",
            completion="files",
        ),
        Flag("exit-on-core-shutdown", "Exit when the core shuts down, which is always the case.", kind="bool"),
        Flag(
            "experiment",
            "An experiment to enable. This version has no experiments.",
            kind="strings",
            variable="EXPERIMENTS",
        ),
        *LOG_FLAGS,
        Flag("pprof-dump-dir", 'To collect profiles, use "debug -target=pprof".', compatibility="ignored"),
        Flag("recovery", "Start in recovery mode: serve only sys/raw, which requires a recovery token.", kind="bool"),
        Flag("dev", "Start a development server.", kind="bool", section=_DEV_SECTION),
        Flag("dev-cluster-json", "A file to write the cluster's addresses to.", section=_DEV_SECTION, is_hidden=True),
        Flag(
            "dev-ha",
            "Start a development server with high availability.",
            kind="bool",
            section=_DEV_SECTION,
            is_hidden=True,
        ),
        Flag("dev-kv-v1", "Mount secret/ as KV version 1.", kind="bool", section=_DEV_SECTION),
        Flag(
            "dev-latency",
            "Simulated storage latency, in milliseconds.",
            kind="int",
            section=_DEV_SECTION,
            is_hidden=True,
        ),
        Flag(
            "dev-listen-address",
            "The listen address of the development server.",
            default=DEV_LISTEN_ADDRESS,
            variable="DEV_LISTEN_ADDRESS",
            section=_DEV_SECTION,
        ),
        Flag(
            "dev-no-store-token", "Do not store the root token in the token helper.", kind="bool", section=_DEV_SECTION
        ),
        Flag(
            "dev-plugin-dir",
            "A directory whose plugins a development server registers.",
            section=_DEV_SECTION,
            completion="files",
        ),
        Flag(
            "dev-root-token-id",
            "The initial root token of the development server.",
            variable="DEV_ROOT_TOKEN_ID",
            section=_DEV_SECTION,
        ),
        Flag("dev-tls", "Start a development server with TLS and a generated CA.", kind="bool", section=_DEV_SECTION),
        Flag(
            "dev-tls-cert-dir",
            "The directory for the generated CA and certificates.",
            section=_DEV_SECTION,
            completion="files",
        ),
        Flag(
            "dev-tls-san",
            "An additional SAN for the generated certificate. May be repeated.",
            kind="strings",
            section=_DEV_SECTION,
        ),
        Flag("dev-no-kv", "Do not mount a KV engine at secret/.", kind="bool", section=_DEV_SECTION, is_hidden=True),
    ),
    uses_api_client=False,
)
