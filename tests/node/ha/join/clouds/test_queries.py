"""The syntax and keys of `auto_join` for the clouds."""

import pytest

from strongroom_node.config.load import load_config
from strongroom_node.ha.join.clouds.queries import AWSQuery
from strongroom_node.ha.join.queries import parse_auto_join
from strongroom_node.sdk.errors import BadRequest


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("tag_value=a+b/c:d", "a+b/c:d"),
        ("  tag_value = a  ", "a"),
        ("\n\ttag_value=a\r\n", "a"),
        (r'"tag_value" = "a \" \\ = b"', 'a " \\ = b'),
        (r'tag_value="\u00e9\x41"', "éA"),
        (r'tag_value="a\.b"', "a.b"),
        ('tag_value=a"b', 'a"b'),
        ("tag_value='a'", "'a'"),
        ("tag_value=a==", "a=="),
        ('tag_value=""', ""),
        ("tag_value= region= addr_type=", ""),
    ],
)
def test_values_are_unquoted_as_in_go_discover(text, value):
    assert parse_auto_join(f"provider=aws {text} tag_key=k") == AWSQuery("k", value)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("aws secret_access_key=hunter2", "needs tag_key"),
        ("aws,secret_access_key=hunter2", '"aws,..." is not supported'),
        ("aws tag_key=k region=hunter2.example/", "must be an AWS region"),
        ("aws tag_key=k tag_key=hunter2", "same key twice"),
        ("aws tag_key=k secret_access_key=a hunter2", "key=value pairs"),
        ('aws tag_key=k secret_access_key="hunter2', "key=value pairs"),
        (r'aws tag_key=k session_token="hunter2\n"', "line break"),
        ("azure tag_name=a", "needs either"),
        ("azure vm_scale_set=a", "needs either"),
        ("azure tag_name=a tag_value=b resource_group=c vm_scale_set=d", "needs either"),
        ("gce", "needs tag_value"),
        ("gce tag_value=a label_key=b", "both label_key and label_value"),
        ("gce tag_value=a zone_pattern=us-(", "not a valid RE2"),
    ],
)
def test_invalid_query_is_rejected_without_its_values(text, message):
    with pytest.raises(BadRequest, match=message) as error:
        parse_auto_join(f"provider={text}")
    assert "hunter2" not in str(error.value)


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ("aws tag_key=k tag_name=hunter2", "tag_name in auto_join has no effect"),
        ("aws tag_key=k hunter2=", "a key in auto_join has no effect"),
        ("aws tag_key=k addr_type=private", "private_v4 is used"),
        ("aws tag_key=k service=ecs addr_type=public_v4", "private_v4 is used"),
        ("aws tag_key=k service=eks", "ec2 is used"),
        ("aws tag_key=k ecs_family=a", "without service=ecs"),
        ("aws tag_key=k secret_access_key=hunter2 session_token=hunter2", "the machine's credentials are used"),
        ("azure tag_name=a tag_value=b secret_access_key=hunter2 msft_telemetry_opt_in=true", "has no effect"),
    ],
)
def test_key_that_vault_ignores_is_accepted_with_a_warning(tmp_path, text, warning):
    file = tmp_path / "server.hcl"
    storage = f'storage "raft" {{ path = "/data" retry_join {{ auto_join = "provider={text}" }} }}'
    file.write_text(f'{storage}\nlistener "tcp" {{ tls_disable = 1 }}\ncluster_addr = "https://127.0.0.1:8201"')
    (notice,) = [str(notice) for notice in load_config([file], {}).notices if "auto_join" in str(notice)]
    assert warning in notice
    assert "hunter2" not in notice + repr(parse_auto_join(f"provider={text}"))


@pytest.mark.parametrize(("provider", "key"), [("dns", "name"), ("k8s", "label_selector")])
def test_backslash_keeps_its_released_meaning_for_the_other_providers(provider, key):
    assert getattr(parse_auto_join(rf'provider={provider} {key}="\vault"'), key) == "vault"
