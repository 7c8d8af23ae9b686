"""Roles, their rules, and the names that they generate."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.harness.node import running_node

from strongroom_node.engines.kubernetes.engine import Role
from strongroom_node.engines.kubernetes.objects import generate_name, is_valid_namespace_name, parse_rules
from strongroom_node.sdk.errors import BadRequest

RULE = {"verbs": ["*"], "nonResourceURLs": ["/metrics"]}


@pytest.mark.parametrize(
    "text",
    [
        '{\n\t"rules": [{"verbs": ["*"], "nonResourceURLs": ["/metrics"]}]}',
        '\ufeffkind: ClusterRole\r\nrules:\r\n- verbs: ["*"]\r\n  nonResourceURLs: [/metrics]\r\n',
        '---\nall: &all ["*"]\nRules: [{Verbs: *all, nonResourceUrls: [!!str /metrics], resources: null}]\n---\n',
    ],
    ids=["json", "yaml", "untidy"],
)
def test_role_rules_are_parsed_from_json_or_yaml(text):
    assert parse_rules(text) == (RULE,)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"generated_role_rules": "rules: [{verbs: [get], resourceName: [a]}]"}, "unknown field `resourceName`"),
        ({"generated_role_rules": "rules: [{verbs: [get]}]\n---\nrules: []"}, "one YAML document"),
        ({"generated_role_rules": "- verbs: [get]"}, "Expected `object`"),
        ({"generated_role_rules": "rule: []"}, 'a list of "rules"'),
        ({"generated_role_rules": "rules: [{"}, "failed to parse"),
        ({"generated_role_rules": "rules: " + "[" * 999}, "neither JSON nor YAML"),
        ({}, "only one"),
        ({"service_account_name": "a", "kubernetes_role_name": "a"}, "only one"),
        ({"service_account_name": "../a"}, "not a valid Kubernetes name"),
        ({"service_account_name": "a", "allowed_kubernetes_namespaces": ""}, "at least"),
        ({"service_account_name": "a", "allowed_kubernetes_namespaces": "team-*"}, "neither a namespace"),
        ({"service_account_name": "a", "allowed_kubernetes_namespace_selector": "x: y"}, "failed to parse"),
        ({"service_account_name": "a", "token_default_ttl": "2h", "token_max_ttl": "1h"}, "greater than"),
        ({"kubernetes_role_name": "a", "kubernetes_role_type": "Group"}, "either 'Role' or"),
        ({"kubernetes_role_name": "a", "name_template": "{{ .RoleName"}, "invalid name_template"),
    ],
)
async def test_invalid_role_is_rejected_with_its_reason(fields, message):
    async with running_node() as node:
        await node.request("update", "sys/mounts/k8s", type="kubernetes")
        with pytest.raises(BadRequest, match=message):
            await node.request("update", "k8s/roles/app", **{"allowed_kubernetes_namespaces": "shop", **fields})


async def test_invalid_name_template_warns_on_role_write_and_fails_credential_requests():
    async with running_node() as node:
        await node.request("update", "sys/mounts/k8s", type="kubernetes")
        await node.request("update", "k8s/config", kubernetes_host="127.0.0.1:1", service_account_jwt="unused")
        role = {"allowed_kubernetes_namespaces": "shop", "kubernetes_role_name": "a"}
        response = await node.request("update", "k8s/roles/app", **role, name_template="a/{{ .RoleName }}")
        assert "generates 'a/app'" in response.warnings[0]
        with pytest.raises(BadRequest, match="generates 'a/app'"):
            await node.request("update", "k8s/creds/app")


@given(st.text(), st.text())
def test_the_default_template_always_generates_a_dns_label(role_name, display_name):
    assert is_valid_namespace_name(generate_name(Role(name=role_name), display_name, 1_700_000_000))
