"""`policy who` gives no verdict about a path that no client requests."""


def test_suggested_path_replaces_the_verdict(strongroom, vault):
    vault.add_response("PUT", "sys/who", {"data": {"suggested_path": "kv/data/a", "policies": [], "totals": {}}})
    outcome = strongroom("policy", "who", "read", "kv/a")
    assert outcome.out == "kv/a is not an API path. Repeat the command with kv/data/a\n"
