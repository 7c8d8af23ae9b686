"""The command lines of a rolling restart, and what is rejected before it starts."""

import pytest
from support.samples.ha_status import describe_node

from strongroom_cluster.formats import PREVIOUS_RELEASE
from strongroom_node.cli.roll.members import RollFailed, parse_members
from strongroom_node.cli.roll.plan import build_commands


def build(template="{host}", skipped=(), names="abc", *, is_raft=True, **changes):
    nodes = [describe_node(name, active_node=name == "a") | changes.get(name, {}) for name in names]
    return build_commands(parse_members({"nodes": nodes}), template.split(), skipped, is_raft=is_raft)


def test_placeholders_are_replaced_within_arguments_and_other_braces_remain():
    commands = build("root@{host} {node}/{hostname} {print}", ["c"], a={"api_address": "https://[2001:db8::1]:8200"})
    assert list(commands.items()) == [
        ("b", ["root@b.example.com", "b/host-b", "{print}"]),
        ("a", ["root@2001:db8::1", "a/host-a", "{print}"]),
    ]


def test_host_is_from_the_cluster_address_if_the_api_address_is_a_load_balancer():
    shared = {"api_address": "https://vault.example.com"}
    assert build(a=shared, b=shared, c=shared)["b"] == ["b.internal.example.com"]


@pytest.mark.parametrize("value", ["", "-v", "x;y", "x y", "$x", "..", "x'", "{node}", "[x"])
@pytest.mark.parametrize(("name", "field"), [("host", "api_address"), ("hostname", "hostname"), ("node", "node_id")])
def test_value_that_could_be_an_option_or_shell_code_is_rejected(name, field, value):
    with pytest.raises(RollFailed, match="which is not valid"):
        build(f"{{{name}}}", b={field: f"https://{value}:8200" if name == "host" else value})


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"names": "ab"}, "at least 3 nodes"),
        ({"names": "a", "is_raft": False}, "at least 2 nodes"),
        ({"skipped": ["d"]}, '-skip names "d", but the nodes are: a, b, c'),
        ({"skipped": "abc"}, "every node"),
        ({"c": {"api_address": "https://b.example.com:8300"}}, "the same for b and c"),
        ({"c": {"api_address": "https://b.example.com:8300"}, "skipped": ["c"]}, "the same for b and c"),
    ],
)
def test_impossible_plan_is_rejected(arguments, message):
    with pytest.raises(RollFailed, match=message):
        build(**arguments)


def test_former_record_of_a_replaced_pod_is_not_restarted():
    former = describe_node("b", disk_status=None) | {"node_id": "c"}
    assert list(build(is_raft=False, c=former)) == ["b", "a"]


@pytest.mark.parametrize(
    ("version", "message"), [("1.21.0", "does not report which nodes"), ("1.15.2+strongroom.0.1.0", "a runs 0.1.0")]
)
def test_active_node_of_vault_or_an_early_release_is_rejected(version, message):
    with pytest.raises(RollFailed, match=message):
        parse_members({"nodes": [{"hostname": "a", "active_node": True, "version": version}]})


@pytest.mark.parametrize("disk_status", ["ok", None])
@pytest.mark.parametrize("release", ["0.9.0", "0.9.0.post20270105202433.g89529089"])
def test_node_before_the_previous_release_stops_the_roll_before_any_change(strongroom, vault, release, disk_status):
    old_node = describe_node("c", version=f"1.21.0+strongroom.{release}.ent", disk_status=disk_status)
    nodes = [describe_node("a", active_node=True), describe_node("b"), old_node]
    vault.add_response("GET", "sys/ha-status", {"nodes": nodes})
    vault.add_response("GET", "sys/seal-status", {"recovery_seal": True})
    outcome = strongroom("operator", "roll", "-yes", "-skip=c", "/bin/true", "{node}")
    assert (outcome.code, vault.paths()) == (1, ["GET sys/ha-status", "GET sys/seal-status"])
    assert "c runs 0.9.0" in outcome.err
    assert f"upgrade all nodes to {PREVIOUS_RELEASE} with that release's CLI, or stop all nodes" in outcome.err


@pytest.mark.parametrize("release", ["0.10.0", "0.10.0.post20270109150802.g3b34fa69", "0.11.0", "1.0.0", "unknown"])
def test_node_of_the_previous_or_a_later_release_is_accepted(release):
    assert list(parse_members({"nodes": [describe_node("a", version=f"1.21.0+strongroom.{release}.ent")]})) == ["a"]


def test_version_in_the_former_record_of_a_replaced_pod_is_ignored():
    former = describe_node("b", disk_status=None, version="1.21.0+strongroom.0.8.0.ent") | {"node_id": "c"}
    assert list(parse_members({"nodes": [describe_node("b"), former]})) == ["b"]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ([], "Name a program"),
        (["--", "true", "{Host}"], "Name a program"),
        (["-timeout=0", "true", "{host}"], "-timeout must be at least 10s"),
    ],
)
def test_invalid_command_line_is_rejected(strongroom, words, message):
    outcome = strongroom("operator", "roll", "-yes", *words)
    assert outcome.code == 1
    assert message in outcome.err
