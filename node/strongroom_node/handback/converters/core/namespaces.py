"""Namespaces. OpenBao lists each in its parent, and stores its records below `namespaces/<uuid>/`."""

from strongroom_node.handback.context import Handback, HandbackNamespace
from strongroom_node.sdk.namespace import ROOT_ID, ROOT_NAMESPACE


def convert_namespaces(handback: Handback) -> None:
    """List the namespaces that return in `handback.namespaces`."""
    handback.namespaces[ROOT_ID] = HandbackNamespace(handback, ROOT_NAMESPACE, "")
