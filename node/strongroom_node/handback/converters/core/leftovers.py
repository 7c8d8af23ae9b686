"""The records that no converter has claimed."""

from strongroom_node.handback.context import Handback, HandbackNamespace
from strongroom_node.takeover.records import Outcome


def omit_unknown_records(handback: Handback) -> None:
    """Omit every record that is still pending, under its mount or else under the first segments of its key."""
    for namespace in reversed(handback.namespaces.values()):
        _omit_pending_records(namespace)


def _omit_pending_records(namespace: HandbackNamespace) -> None:
    for mount in namespace.mounts.values():
        for record in mount.scan():
            mount.omit(record.name.partition("/")[0], "unrecognized storage record", record)
    for record in namespace.scan():
        namespace.store.set_outcome(record.number, Outcome.OMITTED)
        namespace.report.add_omission(
            namespace.path + "/".join(record.name.split("/")[:2]), "unrecognized storage record"
        )
