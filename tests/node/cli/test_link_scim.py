"""`identity link-scim` prints its plan, and applies exactly that plan with `-yes`."""

import pytest

STEP = {"kind": "user", "name": "e1", "alias": "00u1", "policies": ["ops"], "new_name": "ann", "reason": "why"}


@pytest.mark.parametrize(("flags", "code", "plan_ids"), [((), 2, [None]), (("-yes",), 0, [None, "p1"])])
def test_plan_is_applied_only_with_yes(vault, strongroom, flags, code, plan_ids):
    into = {"name": "bob", "disabled": True}
    steps = [{**STEP, "action": action, "into": into} for action in ("link", "merge", "rename-alias", "skip")]
    steps.append({**STEP, "action": "nest", "kind": "group", "member_group": {"name": "Sales"}})
    plan = {"plan_id": "p1", "steps": steps, "is_partial": True}
    vault.add_response("PUT", "identity/scim/client/okta/link", {"data": plan})
    outcome = strongroom("identity", "link-scim", "-entity-id=e1", *flags, "okta")
    assert (outcome.code, [request.json.get("plan_id") for request in vault.requests]) == (code, plan_ids)
    assert vault.requests[-1].json["entity_ids"] == ["e1"]
    assert "Link the entity e1 (alias 00u1; policies ops), and name it ann" in outcome.out
    assert "into the user bob, which is disabled" in outcome.out
    assert "with the group Sales, which takes the alias" in outcome.out
    assert ("Applied 4 steps. Run the command again" in outcome.out) == bool(flags)
