"""`operator new-cluster`: write the configurations, certificates and units of a cluster, without any network access."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final

from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, UsageFailed
from strongroom_node.cli.flags import Flag, Flags
from strongroom_node.cli.new_cluster.directory import OutputDirectory
from strongroom_node.cli.new_cluster.hosts import normalize_hosts
from strongroom_node.cli.new_cluster.next_steps import NextSteps
from strongroom_node.cli.new_cluster.settings import SEAL_FILE, ClusterSettings, merge_settings

if TYPE_CHECKING:
    from strongroom_node.cli.new_cluster.generator import ClusterGenerator

_INPUT_BYTES_MAX: Final = 1 << 20  # hundreds of certificates
_EXPIRY_WARNING: Final = timedelta(days=30)


def _read_input(path: str) -> bytes:
    with Path(path).expanduser().open("rb") as file:
        content = file.read(_INPUT_BYTES_MAX + 1)
    if len(content) > _INPUT_BYTES_MAX:
        raise UsageFailed(f"{path} is larger than 1 MiB")
    return content


def _read_settings(flags: Flags, hosts: list[str], stored: ClusterSettings) -> ClusterSettings:
    for name in ("seal-config", "ca-cert", "ca-key", "balancer"):
        if flags.is_provided(name) and not flags.is_set(name):  # as from a shell variable that is not set
            raise UsageFailed(f"-{name} is empty")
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


def _iter_warnings(
    directory: OutputDirectory, generator: "ClusterGenerator", written_files: list[str]
) -> Iterator[str]:
    settings = generator.settings
    for name in directory.edited_files:
        yield f"{directory.path / name} was edited, so it was not updated. To regenerate it, move it away."
    if len(settings.hosts) < 3:
        yield "A cluster of fewer than three nodes stops when one of them fails."
    for host, expiry in generator.expiry_by_host.items():
        if expiry < datetime.now(UTC) + _EXPIRY_WARNING:
            yield f"The certificate of {host} is valid only until {expiry:%Y-%m-%d}."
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
    from strongroom_node.cli.new_cluster.generator import ClusterGenerator, InputFile

    flags = context.flags
    if not flags.is_set("out"):
        raise UsageFailed("specify the directory with -out")
    hosts = normalize_hosts(context.arguments)
    directory = OutputDirectory(Path(flags.get_string("out")).expanduser())
    settings = _read_settings(flags, hosts, directory.stored_settings)
    inputs = {
        name.replace("-", "_"): InputFile(path, _read_input(path)) if (path := flags.get_string(name)) else None
        for name in ("seal-config", "ca-cert", "ca-key")
    }
    generator = ClusterGenerator(directory, settings, datetime.now(UTC), **inputs)
    generator.stage_files((hosts or settings.hosts) if flags.get_bool("renew") else ())
    new_hosts = [host for host in settings.hosts if host not in directory.completed_hosts]
    written_files = directory.commit(generator.settings)

    for warning in _iter_warnings(directory, generator, written_files):
        context.streams.print_stderr(f"WARNING! {warning}")
    result = "Success! Wrote the cluster's files to" if written_files else "Nothing was changed in"
    context.streams.print_line(f"{result} {directory.path}\nNodes: {', '.join(settings.hosts)}")
    if expiry := min(generator.expiry_by_host.values(), default=None):
        context.streams.print_line(f"Renew the certificates with -renew before {expiry:%Y-%m-%d}.")
    steps = NextSteps(
        context.program, directory.path, settings, written_files, new_hosts, generator.seal.is_auto_unseal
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

A later run remembers the hosts and flags. It adds hosts or renews certificates, and never
overwrites a key or an edited file.""",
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
        Flag("renew", "Issue new certificates for the listed hosts, or for all. Keys stay.", kind="bool"),
        Flag("seal-config", "An HCL file with seal stanzas. The default is the Shamir seal.", completion="files"),
    ),
    arguments_max=UNLIMITED,
    uses_api_client=False,
)
