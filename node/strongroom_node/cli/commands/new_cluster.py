"""`operator new-cluster`: write the configurations, certificates and units of a cluster, without any network access."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final

from strongroom_client.common.paths import path_exists
from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, UsageFailed
from strongroom_node.cli.flags import Flag, Flags
from strongroom_node.cli.new_cluster.directory import InputFile, OutputDirectory
from strongroom_node.cli.new_cluster.hosts import normalize_hosts
from strongroom_node.cli.new_cluster.next_steps import NextSteps
from strongroom_node.cli.new_cluster.settings import SEAL_FILE, ClusterSettings, merge_settings, remove_hosts

if TYPE_CHECKING:
    from strongroom_node.cli.new_cluster.generator import ClusterGenerator

_INPUT_BYTES_MAX: Final = 1 << 20  # hundreds of certificates
_PACKAGE_BYTES_MAX: Final = 512 << 20  # about five times a release
_ROTATION_STEPS: Final = ("trust", "use", "retire", "undo")
_EXPIRY_WARNING: Final = timedelta(days=30)


def _expand_home(path: str) -> Path:
    try:
        return Path(path).expanduser()
    except RuntimeError:
        raise UsageFailed(f"the home directory is unknown: replace {path} with an absolute path") from None


def _read_input(flags: Flags, name: str, bytes_max: int = _INPUT_BYTES_MAX) -> InputFile | None:
    path = flags.get_string(name)
    if not path:
        return None
    with _expand_home(path).open("rb") as file:
        content = file.read(bytes_max + 1)
    if len(content) > bytes_max:
        raise UsageFailed(f"{path} is larger than {bytes_max >> 20} MiB")
    return InputFile(path, content)


def _stage_removals(flags: Flags, hosts: list[str], directory: OutputDirectory) -> list[str]:
    removed_hosts = normalize_hosts(flags.get_list("remove"))
    for host in removed_hosts:
        if host in hosts:
            raise UsageFailed(f"{host} is both listed and removed")
        if host not in directory.stored_settings.hosts + directory.completed_hosts:
            raise UsageFailed(f"cannot remove {host}, which is not a host in {directory.path}")
        directory.stage_host_removal(host)
    return removed_hosts


def _read_settings(flags: Flags, hosts: list[str], stored: ClusterSettings) -> ClusterSettings:
    for name in ("seal-config", "ca-cert", "ca-key", "balancer", "package", "rotate-ca"):
        if flags.is_provided(name) and not flags.is_set(name):  # as from a shell variable that is not set
            raise UsageFailed(f"-{name} is empty")
    if flags.get_string("rotate-ca") not in {"", *_ROTATION_STEPS}:
        raise UsageFailed(f"-rotate-ca must be one of {', '.join(_ROTATION_STEPS)}")
    for name, was_set in (("local", stored.is_local), ("initialize", stored.initializes_itself)):
        if was_set and flags.is_provided(name) and not flags.is_set(name):
            raise UsageFailed(f"this cluster was generated with -{name}; use another -out for a new cluster")
    requested = ClusterSettings(
        hosts=hosts,
        balancer=flags.get_string("balancer"),
        balancer_sources=flags.get_list("balancer-source"),
        is_local=flags.get_bool("local"),
        has_seal_config=flags.is_set("seal-config"),
        initializes_itself=flags.get_bool("initialize"),
    )
    return merge_settings(stored, requested)


def _iter_warnings(directory: OutputDirectory, generator: ClusterGenerator, written_files: list[str]) -> Iterator[str]:
    settings = generator.settings
    for name in directory.edited_files:
        yield f"{directory.path / name} was edited, so it was not updated. To regenerate it, move it away."
    if len(settings.hosts) < 3:
        yield "A cluster of fewer than three nodes stops when one of them fails."
    for host, expiry in generator.expiry_by_host.items():
        if expiry < datetime.now(UTC) + _EXPIRY_WARNING:
            yield f"The certificate of {host} is valid only until {expiry:%Y-%m-%d}."
    yield from generator.iter_ca_warnings()
    if settings.is_local:
        return
    if SEAL_FILE in written_files and any(text in generator.seal.text for text in ('"file://', '"env://', '"/')):
        yield "Copy the files that the seal names to each host, and set its variables in /etc/strongroom/environment."
    if "haproxy.cfg" in written_files and not settings.balancer:
        yield "Without -balancer, the certificates are not valid for a load balancer's name."
    elif "haproxy.cfg" in written_files and not settings.balancer_sources:
        yield "Without -balancer-source, audit records and rate limits see the balancer's address, not the client's."


def _generate(context: Context) -> None:
    # The help and the completion must not load `cryptography`, which some laptops lack.
    from strongroom_node.cli.new_cluster.generator import ClusterGenerator
    from strongroom_node.cli.new_cluster.listener_ca import CARequest
    from strongroom_node.cli.new_cluster.package import stage_package

    flags = context.flags
    if not flags.is_set("out"):
        raise UsageFailed("specify the directory with -out")
    hosts = normalize_hosts(context.arguments)
    directory = OutputDirectory(_expand_home(flags.get_string("out")))
    removed_hosts = _stage_removals(flags, hosts, directory)
    settings = _read_settings(flags, hosts, remove_hosts(directory.stored_settings, removed_hosts))
    ca_request = CARequest(_read_input(flags, "ca-cert"), _read_input(flags, "ca-key"), flags.get_string("rotate-ca"))
    seal_config = _read_input(flags, "seal-config")
    generator = ClusterGenerator(directory, settings, datetime.now(UTC), seal_config=seal_config, ca_request=ca_request)
    generator.stage_files((hosts or settings.hosts) if flags.get_bool("renew") else ())
    has_package = stage_package(directory, settings, _read_input(flags, "package", _PACKAGE_BYTES_MAX))
    new_hosts = [host for host in settings.hosts if host not in directory.completed_hosts]
    written_files = directory.commit(generator.settings)

    for warning in _iter_warnings(directory, generator, written_files):
        context.streams.print_stderr(f"WARNING! {warning}")
    for host in removed_hosts:
        if path_exists(directory.path / host, on_error=True):
            context.streams.print_stderr(f"WARNING! {directory.path / host} remains, with data or edited files.")
    result = "Success! Wrote the cluster's files to" if written_files else "Nothing was changed in"
    context.streams.print_line(f"{result} {directory.path}\nNodes: {', '.join(settings.hosts)}")
    if expiry := min(generator.expiry_by_host.values(), default=None):
        context.streams.print_line(f"Renew the certificates with -renew before {expiry:%Y-%m-%d}.")
    steps = NextSteps(
        context.program,
        directory.path,
        settings,
        written_files,
        new_hosts,
        removed_hosts,
        directory.ca_rotation,
        is_auto_unseal=generator.seal.is_auto_unseal,
        has_package=has_package,
    )
    if text := steps.format():
        context.streams.print_line(f"\n{text}")


def _run_new_cluster(context: Context) -> int:
    try:
        _generate(context)
    except ImportError as error:
        raise UsageFailed(f"This command needs {error.name}, which is not installed here.") from error
    except (UsageFailed, OSError, UnicodeError) as error:
        raise UsageFailed(f"Error generating the cluster's files: {error}") from error
    return OK


NEW_CLUSTER: Final = Command(
    "-out=DIR [options] [HOST...]",
    """Writes the files of a Raft cluster, offline: a CA, each host's configuration, certificate and
install script, and the files of HAProxy and Prometheus. A host is a DNS name or an IP address.

    $ vault operator new-cluster -out=cluster one.example.com two.example.com three.example.com

A later run remembers the hosts and flags. It adds or removes hosts, renews certificates or
changes the root CA, and never overwrites a key or an edited file.""",
    _run_new_cluster,
    flags=(
        Flag("balancer", "The load balancer's name or address, which every certificate includes."),
        Flag(
            "balancer-source",
            "An address or CIDR block from which the load balancer connects, and reports client addresses with the "
            "PROXY protocol. May be repeated.",
            kind="strings",
        ),
        Flag("ca-cert", "An existing CA in PEM, followed by its issuers up to the root.", completion="files"),
        Flag("ca-key", "The CA's key in PEM, if it is not DIR/ca.key. It is never copied.", completion="files"),
        Flag(
            "initialize",
            'Let the nodes initialize themselves, with the user "admin" and no root token. Needs -seal-config.',
            kind="bool",
        ),
        Flag("local", "Run in place: each node binds only its own address, and stores everything in DIR.", kind="bool"),
        Flag("out", "The directory to write to. Required.", completion="files"),
        Flag("package", "A release's .deb or .tar.gz, which each host's script installs.", completion="files"),
        Flag("remove", "Forget a host, and delete its generated files and key. May be repeated.", kind="strings"),
        Flag("renew", "Issue new certificates for the listed hosts, or for all. Keys stay.", kind="bool"),
        Flag(
            "rotate-ca",
            'A step in changing the root CA: "trust" adds -ca-cert or a generated root, "use" issues certificates from '
            'it, and "retire" removes the old root. "undo" reverts "use", and then "trust".',
            choices=_ROTATION_STEPS,
        ),
        Flag("seal-config", "An HCL file with seal stanzas. The default is the Shamir seal.", completion="files"),
    ),
    arguments_max=UNLIMITED,
    uses_api_client=False,
)
