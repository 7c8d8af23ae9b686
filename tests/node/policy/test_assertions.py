"""`policy test` checks policy files against assertions, without a server."""

import io
import json

import pytest
from support.harness.node import running_node

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.policy.assertions import PolicyTestsInvalid, run_policy_tests
from strongroom_node.sdk.errors import BadRequest

APP = """path "secret/data/app/*" { capabilities = ["read", "create"] }
path "secret/data/{{identity.entity.name}}/{{identity.groups.names.ops.metadata.zone}}" { capabilities = ["read"] }
path "secret/data/{{identity.entity.aliases.auth_x.name}}" { capabilities = ["list"] }
path "pki/issue/web" {
  capabilities = ["update"]
  allowed_parameters = { "common_name" = ["*.example.com"] }
}
path "sys/audit" { capabilities = ["read"] }
"""
PASSING = """test "app" {
  policies = ["App", "default"]
  identity {
    name = "alice"
    groups "ops" { metadata = { zone = "eu" } }
    aliases "auth_x" { name = "al" }
  }
  allow = ["read secret/data/alice/eu", "list secret/data/al", "update pki/issue/web common_name=a.example.com",
           "read auth/token/lookup-self", "read /sys/audit"]
  deny  = ["write secret/data/hr", "update pki/issue/web common_name=evil.test", "sudo read sys/audit"]
}
"""
FAILING = '\ntest "no writes" { policies = ["app"] deny = ["write secret/data/app/db"] }'


def test_policy_tests_evaluate_templates_parameters_and_sudo():
    assert run_policy_tests({"dir/app.hcl": APP, "t.hcl": PASSING}, 0) == {"tests": 1, "assertions": 8, "failures": []}


def test_write_assertion_requires_the_same_result_for_create_and_update():
    for text in (FAILING, FAILING.replace("deny", "allow")):
        [failure] = run_policy_tests({"app.hcl": APP, "t.hcl": text}, 0)["failures"]
        assert (failure["test"], failure["line"]) == ("no writes", 2)
        assert 'policy "app", line 1' in failure["summary"]


def test_policy_tests_can_be_written_in_json():
    text = json.dumps({"test": {"root": {"policies": ["root"], "allow": ["sudo delete a"]}}})
    assert run_policy_tests({"t.json": text}, 0) == {"tests": 1, "assertions": 1, "failures": []}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (FAILING.replace('"app"', '"ap"'), 't.hcl:2: test "no writes": policy "ap" not found in any file'),
        (FAILING.replace("deny", "denny"), "unknown field `denny`"),
        (FAILING.replace("write ", "fly "), "must be"),
        (FAILING.replace("write secret/data/app/db", ""), "must be"),
        (FAILING.replace("app/db", "app/db junk"), "must be"),
        ('test "x" { policies = ["app"] }', "has no assertions"),
        (FAILING + "\n" + APP, "t.hcl:3: a test file can contain only test blocks"),
        ("test {", "t.hcl: At 1:"),
        ('path "a" { capabilities = ["fly"] }', "t.hcl: failed to parse policy"),
        ("", "no tests found"),
    ],
)
def test_invalid_test_file_is_an_error_and_never_passes(text, message):
    with pytest.raises(PolicyTestsInvalid, match=message):
        run_policy_tests({"app.hcl": APP, "t.hcl": text}, 0)


def test_two_policies_with_one_name_are_rejected():
    with pytest.raises(PolicyTestsInvalid, match=r"b/App.json: .* already exists in a/app.hcl"):
        run_policy_tests({"a/app.hcl": APP, "b/App.json": "{}", "t.hcl": PASSING}, 0)


@pytest.mark.parametrize("quoted", ["'secret/data/app/my db'", '\\"secret/data/app/my db\\"', "secret/data/app/o'x'"])
def test_a_path_with_spaces_can_be_quoted(quoted):
    text = f'test "t" {{ policies = ["app"] allow = ["read {quoted}"] }}'
    assert run_policy_tests({"app.hcl": APP, "t.hcl": text}, 0)["failures"] == []


def run_command(*arguments):
    out = io.StringIO()
    return run(["policy", "test", *map(str, arguments)], {}, Streams(io.BytesIO(), out, out)), out.getvalue()


@pytest.mark.parametrize("prefix", ["/v1/", "v1/", "https://vault.test:8200/v1/"])
def test_path_with_the_v1_prefix_causes_a_warning_unless_a_policy_uses_that_prefix(tmp_path, prefix):
    (tmp_path / "app.hcl").write_text(APP)
    (tmp_path / "t.hcl").write_text(FAILING.replace("write ", f"read {prefix}"))
    assert 't.hcl:2: test "no writes"' in run_command(tmp_path)[1].partition("includes the API prefix /v1/")[0]
    (tmp_path / "app.hcl").write_text('path "v1/other" { capabilities = ["read"] }')
    assert "WARNING" not in run_command(tmp_path)[1]


def test_an_unrelated_json_file_is_named_in_a_readable_error(tmp_path):
    (tmp_path / "package.json").write_text('{"name": "x", "version": "1.0.0", "scripts": {"test": "x"}}')
    code, text = run_command(tmp_path)
    print(text)
    assert (code, "package.json is neither a policy nor a test" in text, "\\" in text) == (1, True, False)


def test_command_reads_directories_and_files_with_a_bom_or_crlf(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "app.hcl").write_bytes(b"\xef\xbb\xbf" + APP.replace("\n", "\r\n").encode())
    (tmp_path / "tests" / "app.hcl").write_text(PASSING)
    assert run_command(tmp_path) == (0, "2 files, 1 test, 8 assertions, 0 failed.\n")
    (tmp_path / "More_Test.HCL").write_text(FAILING)
    code, text = run_command(tmp_path)
    assert code == 1
    assert 'More_Test.HCL:2: test "no writes": expected to deny "write secret/data/app/db". Allowed by policy' in text
    assert len(json.loads(run_command("-format=json", tmp_path)[1])["failures"]) == 1
    assert run_command(tmp_path / "absent.hcl")[0] == 1


async def test_api_returns_the_same_report_as_the_local_test_runner():
    files = {"app.hcl": APP, "t.hcl": FAILING}
    async with running_node() as node:
        assert (await node.request("update", "sys/policies/test", files=files)).data == run_policy_tests(files, 0)
        for invalid in ({"t.hcl": FAILING}, {"t.hcl": 1}):
            assert isinstance(await node.expect_error("update", "sys/policies/test", files=invalid), BadRequest)
