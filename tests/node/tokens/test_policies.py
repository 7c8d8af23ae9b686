from strongroom_node.tokens.policies import deduplicate_names, sanitize_policies


def test_policy_names_are_lowercased_sorted_and_deduplicated():
    assert sanitize_policies([" B", "a", "b", ""], add_default=False) == ("a", "b")
    assert sanitize_policies(["b"], add_default=True) == ("b", "default")
    assert sanitize_policies([], add_default=True) == ("default",)
    assert deduplicate_names(["B*", "b*", " "]) == ("b*",)


def test_root_policy_replaces_all_others():
    assert sanitize_policies(["x", " ROOT "], add_default=True) == ("root",)
