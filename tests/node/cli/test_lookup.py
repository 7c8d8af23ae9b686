from strongroom_node.cli.lookup import find_command, find_similar_names
from strongroom_node.cli.tree import COMMANDS


def test_find_command_resolves_subcommands_and_legacy_names() -> None:
    assert find_command(["kv", "metadata", "get", "-mount=x", "a"])[1:3] == ("kv metadata get", ["-mount=x", "a"])
    assert find_command(["kv", "nope"])[1:3] == ("kv", ["nope"])
    assert find_command(["nope"]).node is None
    assert find_command([]).node is None
    assert find_command(["auth", "list"]).name == "auth list"
    assert find_command(["auth", "hvs.x"])[1:] == ("login", ["hvs.x"], "auth")
    assert find_command(["auth", "-path=x"]).name == "auth"


def test_similar_command_names_are_suggested() -> None:
    assert "status" in find_similar_names("staus", COMMANDS)
    assert find_similar_names("zzzzzz", COMMANDS) == []
