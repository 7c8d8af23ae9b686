"""The step that converts tokens and everything that they own."""

from typing import Final

from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.tokens.cubbyholes import CubbyholeConverter
from strongroom_node.takeover.converters.tokens.keys import convert_token_keys
from strongroom_node.takeover.converters.tokens.leases import convert_leases
from strongroom_node.takeover.converters.tokens.omissions import OmissionCounter
from strongroom_node.takeover.converters.tokens.owners import OwnerIndex
from strongroom_node.takeover.converters.tokens.roles import convert_roles
from strongroom_node.takeover.converters.tokens.service_tokens import TokenConverter

INDEX_PREFIXES: Final = ("sys/token/accessor/", "sys/token/parent/", "sys/expire/token/")


def convert_tokens(root: SourceNamespace) -> None:
    """Convert the tokens of all namespaces when called for the root namespace. Do nothing for any other namespace.

    A token can own leases and cubbyholes in descendant namespaces, so all namespaces share one index of owners.
    """
    if not root.namespace.is_root:
        return
    convert_token_keys(root)
    owners = OwnerIndex(root.conversion)
    cubbyholes = CubbyholeConverter(root.conversion, owners)
    for namespace in root.conversion.namespaces.values():
        omissions = OmissionCounter(namespace)
        convert_roles(namespace)
        TokenConverter(namespace, owners, cubbyholes, omissions).convert_all()
        convert_leases(namespace, owners, omissions)
        cubbyholes.convert(namespace)
        namespace.discard(*INDEX_PREFIXES, "sys/token/salt")
        omissions.report()
