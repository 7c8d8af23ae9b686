"""The identity policies and the ACL that a token is entitled to."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from strongroom_node.core.acl_resolver import ACLResolver
from strongroom_node.sdk.request import Operation
from strongroom_node.sdk.token import TokenEntry


@pytest.mark.parametrize(
    ("creation_time", "merged_ids", "is_active", "policies"),
    [
        (100.0, (), True, ("p",)),
        (99.9, (), True, None),
        (99.9, ("other",), True, None),
        (99.9, ("e",), True, ("p",)),
        (99.9, ("e",), False, None),
        (100.0, (), False, None),
    ],
)
async def test_token_is_invalid_if_its_entity_is_inactive_or_was_imported_after_the_token_was_created(
    node, creation_time, merged_ids, is_active, policies
):
    entity = SimpleNamespace(
        tokens_valid_from=100.0, merged_ids=merged_ids, is_active=is_active, policies=("p",), generation=0
    )
    components = node.core.components
    resolver = ACLResolver(components.policies, SimpleNamespace(resolve={"e": entity}.get), components.tokens)
    assert resolver.get_identity_policies(TokenEntry(key="k", entity_id="e", creation_time=creation_time)) == policies


async def test_policy_names_of_another_namespaces_token_grant_nothing(node):
    resolver = node.core.components.acl_resolver
    entry = resolver.lookup_token("root")
    assert resolver.get_acl(entry, ()).check(Operation.READ, "sys/mounts").allowed
    assert not resolver.get_acl(replace(entry, namespace="other"), ()).check(Operation.READ, "sys/mounts").allowed
