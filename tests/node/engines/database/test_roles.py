"""Which roles may use a connection."""

import pytest

from strongroom_node.engines.database.records import Config
from strongroom_node.engines.database.roles import RoleNotAllowed, require_allowed


@pytest.mark.parametrize("allowed_roles", [(), ("",), ("ap",), ("app2",), ("app-*",)])
def test_role_is_rejected_unless_an_allowed_roles_pattern_matches_its_full_name(allowed_roles):
    require_allowed("app", Config(allowed_roles=(*allowed_roles, "app")))
    with pytest.raises(RoleNotAllowed):
        require_allowed("app", Config(allowed_roles=allowed_roles))
