"""Carry the MFA attempts of the hold through a catch-up, so that a used passcode is not accepted again.

They are not recorded as writes, or the operator's own login would make every catch-up ask for consent.
"""

from strongroom_node.identity.mfa.records import ATTEMPTS_PREFIX, SECRET_PREFIX
from strongroom_node.namespaces.store import PREFIX, NamespaceStore
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_storage.barrier.barrier import Barrier

Attempts = list[tuple[str, str, bytes]]
"""The namespace ID, `<method ID>/<entity ID>` and the value of each record."""


def read_attempts(barrier: Barrier) -> Attempts:
    """Read the attempts in all namespaces."""
    namespaces = NamespaceStore(barrier)
    attempts: Attempts = []
    for namespace_id in (ROOT_ID, *barrier.view(PREFIX).list_page("id")):
        view = namespaces.create_scope(namespace_id).view(f"mfa/{ATTEMPTS_PREFIX}")
        attempts += [(namespace_id, name, record) for name in view.walk() if (record := view.get(name))]
    return attempts


def restore_attempts(barrier: Barrier, attempts: Attempts) -> None:
    """Store the attempts whose secrets the new state has. Its barrier applies each transaction immediately."""
    namespaces = NamespaceStore(barrier)
    for namespace_id, name, record in attempts:
        view = namespaces.create_scope(namespace_id).view("mfa/")
        if view.get_modify_index(SECRET_PREFIX + name):
            with view.transaction() as tx:
                tx.put(ATTEMPTS_PREFIX + name, record)
