"""`operator diagnose`: finds problems that keep a server from starting or serving well, and suggests fixes.

It needs no running server and changes nothing; any socket that it binds is closed again.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.schema import ServerConfig
from strongroom_node.server.diagnosis import external, machine, network
from strongroom_node.server.diagnosis.finding import Finding, Status, failure, warning
from strongroom_node.server.plan import read_plan

CHECKS: Final[Mapping[str, tuple[Callable[[ServerConfig], Iterable[Finding]], str]]] = {
    "machine": (machine.look_at_limits, "memory can be locked, and enough files can be open"),
    "storage": (machine.look_at_storage, "its folder can be used"),
    "log": (machine.look_at_folders, "the folders of logs can be written"),
    "listener": (network.look_at_listeners, "addresses are free, and certificates are good"),
    "address": (network.look_at_addresses, "others can call this node where it says"),
    "member": (external.look_at_members, "the nodes that it asks for its cluster answer"),
    "database": (external.look_at_database, "it lets this node in, if the storage needs one"),
    "seal": (external.look_at_seal, "it works"),
}
"""Each check and its success message, keyed by the name that `-skip` takes."""


def diagnose(paths: Sequence[str], environ: Mapping[str, str], left_out: Collection[str] = ()) -> list[Finding]:
    """Run the checks that are not in `left_out`, and return their findings in startup order."""
    try:
        plan = read_plan(ServerOptions(config_paths=tuple(paths)), environ)
    except ConfigInvalid as error:
        found = [failure("configuration", str(error), "Correct this place. No server starts with it.")]
        return found + [warning("configuration", detail) for detail in error.details if detail.startswith("warning")]
    found = [warning("configuration", str(notice)) for notice in plan.loaded.notices]
    found = found or [Finding("configuration", Status.SUCCESS, "everything in it has a meaning")]
    for name, (look, fine) in CHECKS.items():
        if name not in left_out:
            found += list(look(plan.config)) or [Finding(name, Status.SUCCESS, fine)]
    return found
