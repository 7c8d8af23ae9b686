"""`policy who` gives no verdict about a path that no client requests."""


def test_suggested_path_replaces_the_verdict(strongroom, vault):
    vault.add_response("PUT", "sys/who", {"data": {"suggested_path": "kv/data/a", "policies": [], "totals": {}}})
    outcome = strongroom("policy", "who", "read", "kv/a")
    assert outcome.out == "kv/a is not an API path. Repeat the command with kv/data/a\n"


def test_path_that_no_policy_allows_is_followed_by_the_command_for_folders(strongroom, vault):
    totals = {"holders": 0, "hidden_holders": 0, "callers": 0}
    data = {"path": "kv/data/pay", "policies": [], "holders": [], "callers": [], "has_usage": False, "totals": totals}
    vault.add_response("PUT", "sys/who", {"data": data})
    assert "run: strongroom policy review kv/data/pay/\n" in strongroom("policy", "who", "read", "kv/data/pay").out
