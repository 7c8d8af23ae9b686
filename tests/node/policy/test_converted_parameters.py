"""Parameter constraints apply to the value that a handler uses, not only to the one that was sent."""

import json

import pytest
from support.harness.node import running_node
from support.samples.rules import allow

from strongroom_node.engines.pki.cert_request import FIELDS
from strongroom_node.policy.parameters import find_violation
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.system.mounts.entries import ENABLE_FIELDS


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


async def create_token(node, constraint, name, values):
    others = ', "*" = []' if constraint == "allowed" else ""
    extra = f"{constraint}_parameters = {{ {name} = {json.dumps(values)}{others} }}"
    await node.policy("limited", allow("*", "update", "sudo", extra=extra))
    return await node.token("limited")


@pytest.mark.parametrize(
    ("name", "pattern", "denied", "permitted"),
    [
        *(
            (name, *case)
            for name in ("common_name", "alt_names")
            for case in (
                ("hr.test", "\uff48r.test", "\uff48q.test"),
                ("hr.test", "h\u00adr.test", "h-r.test"),
                ("*.hr.test", "a\u3002hr.test", "a\u3002chr.test"),
                ("hr*", "\uff48rü.test", "ühr.test"),
                ("xn--bcher-kva.test", "bücher.test", "bucher.test"),
                ("*.bücher.test", "*.XN--bcher-kva.test", "xn--9.test"),
                ("ü.test", "u\u0308.test", "ü..test"),
                ("*@bücher.test", "a@xn--bcher-kva.test", "xn--bcher-kva.test"),
            )
        ),
        ("alt_names", "hr.test", "a.test, \uff48r.test", "a.test, b.test"),
        ("common_name", "10.0.0.1", "::ffff:10.0.0.1", "Team: 10.0.0.1"),
        ("ip_sans", "10.0.*", ["::1", "::ffff:a00:1"], ["::ffff:a01:1"]),
        ("ip_sans", "fd00::1", "fd00:0::01", "fd00::10"),
        ("ip_sans", "fd00:0::1", "fd00::1", "fd00::2"),
        ("other_sans", "1.2.3;UTF8:admin", "1.2.03 ;utf-8:admin", "1.2.30;UTF8:admin"),
        ("other_sans", "*;UTF-8:admin", "1.2.3;UTF8:admin", "admin"),
        ("other_sans", "1.2.3;*", "1.02.3;UTF8:a", "x;UTF8:a"),
    ],
)
def test_denied_certificate_name_is_denied_in_every_notation(name, pattern, denied, permitted):
    assert find_violation({name: denied}, {}, {name: [pattern]}, (), FIELDS) == ("denied_parameters", name)
    assert find_violation({name: permitted}, {}, {name: [pattern]}, (), FIELDS) is None


@pytest.mark.parametrize(("count", "expected"), [(100, None), (900, ("comparison_limit", "alt_names"))])
def test_conversion_of_names_counts_toward_the_comparison_limit(count, expected):
    names = ",".join(f"bücher-{number}.shop.example.test" for number in range(count))
    assert find_violation({"alt_names": names}, {}, {"alt_names": ["hr.test"]}, (), FIELDS) == expected


def test_fallback_counts_toward_the_comparison_limit():
    violation = find_violation({"plugin_name": "a" * 500_000}, {}, {"type": ["*b*"] * 100}, (), ENABLE_FIELDS)
    assert violation == ("comparison_limit", "type")


async def test_no_pki_route_accepts_a_full_width_form_of_a_denied_name(node):
    await node.request("update", "sys/mounts/pki", type="pki")
    token = await create_token(node, "denied", "alt_names", ["hr.test"])
    generators = ("root/generate/internal", "intermediate/generate/internal", "root/sign-intermediate")
    for path in ("issue/a", "sign/a", "issuer/default/issue/a", *generators):
        error = await node.expect_error("update", f"pki/{path}", token, alt_names="\uff48r.test", key_type="ec")
        assert isinstance(error, PermissionDenied), path
    await node.request("update", f"pki/{generators[0]}", token, common_name="a", alt_names="ü.test", key_type="ec")


async def test_ssh_otp_for_a_denied_address_is_denied_in_every_notation(node):
    await node.request("update", "sys/mounts/ssh", type="ssh")
    await node.request("update", "ssh/roles/a", key_type="otp", default_user="a", cidr_list="fd00::/8")
    token = await create_token(node, "denied", "ip", ["fd00::1"])
    assert isinstance(await node.expect_error("update", "ssh/creds/a", token, ip=" fd00:0::1"), PermissionDenied)
    assert (await node.request("update", "ssh/creds/a", token, ip="fd00:0::2")).data["ip"] == "fd00::2"


@pytest.mark.parametrize("constraint", ["allowed", "denied"])
@pytest.mark.parametrize(("route", "permitted", "other"), [("mounts", "kv", "pki"), ("auth", "userpass", "approle")])
async def test_constraint_on_type_applies_to_a_mount_by_plugin_name(node, constraint, route, permitted, other):
    token = await create_token(node, constraint, "type", [permitted if constraint == "allowed" else other])
    path = f"sys/{route}/new"
    for body in ({"plugin_name": other}, {"config": {"plugin_name": other}}, {"Type": permitted, "plugin_name": other}):
        for mount_type in ({}, {"type": ""}, {"type": None}, {"type": "plugin"}):
            assert isinstance(await node.expect_error("update", path, token, body | mount_type), PermissionDenied)
    await node.request("update", path, token, plugin_name=permitted)
    assert (await node.request("read", path)).data["type"] == permitted


@pytest.mark.parametrize(
    ("allowed", "denied", "data", "is_permitted"),
    [
        ({"plugin_name": ["kv"]}, {}, {"plugin_name": "kv"}, True),
        ({"type": ["kv"], "*": []}, {}, {"plugin_name": "kv-v2"}, True),
        ({"type": ["kv"], "*": []}, {}, {"type": "kv", "plugin_name": "pki"}, True),
        ({"type": ["kv"], "config": []}, {}, {"config": {"plugin_name": "pki"}}, False),
        ({"type": ["plugin"], "plugin_name": ["a"]}, {}, {"type": "plugin", "plugin_name": "a"}, True),
        ({"plugin_name": ["a"], "*": []}, {}, {"type": "plugin", "config": {"plugin_name": "b"}}, False),
        ({"plugin_name": ["a"], "*": []}, {}, {"type": "kv", "config": {"plugin_name": "b"}}, True),
        ({"plugin_version": ["v2.0.0"], "*": []}, {}, {"config": {"plugin_version": "v1.0.0"}}, False),
        ({}, {"plugin_version": ["v1.0.0"]}, {"plugin_version": "1.0.0"}, False),
        ({}, {"type": []}, {"plugin_name": "kv"}, False),
        ({}, {"type": []}, {"config": 1}, True),
        ({}, {"type": ["kv"]}, {"type": "kv-v2"}, False),
        ({}, {"type": ["kv"]}, {"type": "generic"}, False),
        ({}, {"type": ["ldap"]}, {"plugin_name": "openldap"}, False),
        ({}, {"type": ["kv-v2"]}, {"type": "kv", "options": {"version": 2}}, False),
        ({}, {"type": ["kv-v2"]}, {"type": "kv"}, True),
    ],
)
def test_constraints_apply_to_the_plugin_that_is_mounted(allowed, denied, data, is_permitted):
    assert (find_violation(data, allowed, denied, (), ENABLE_FIELDS) is None) == is_permitted


async def test_import_sees_the_public_type_of_a_converted_field(node):
    assert (await node.request("read", "sys/import/fields/sys/mounts/a")).data["fields"]["plugin_name"] == "text"
