"""The teams file means to Terraform what it means to its reader, or the plan fails and names the mistake."""

import json
import shutil

import pytest
import yaml
from support.harness.clusters.teams import FIRST_TEAM, MODULE
from support.servers.terraform import Terraform

pytestmark = [pytest.mark.interop, pytest.mark.slow]

EVERY_NAME = """\
mounts: {kv: NAME}
environments: [NAME]
teams:
  NAME:
    groups:
      NAME: {}
    users: {NAME: {}}
    apps:
      NAME: {login: approle, environments: []}
      pod:
        login: kubernetes
        service_account: NAME
        namespaces: {NAME: pay}
      other-pod: {login: kubernetes, service_account: pod, namespaces: {"NAME": NAME}}
      job:
        login: github
        repository: shop/pay
        repository_id: 74
        branches:
          "NAME": NAME
"""
"""A file with a placeholder at each place where a name can stand."""
SHARED_SETTINGS = """\
environments: &all [dev, prod]
teams:
  pay:
    groups:
      /leads: &leads {dev: delete, prod: write}
      /deputies: *leads
      /juniors: &juniors {<<: *leads, prod: read}
      /interns: {<<: *juniors, dev: read}
    apps:
      web: {<<: &approle {login: approle}, environments: *all}
      batch: {environments: [dev], <<: *approle}
"""


@pytest.fixture(scope="module")
def declaration(tmp_path_factory, offline_environment):
    """The part of the module that checks the file. It plans quickly, because it starts no provider."""
    directory = shutil.copytree(MODULE / "declaration", tmp_path_factory.mktemp("declaration") / "module")
    return Terraform.initialize(directory, offline_environment)


def plan_error(declaration: Terraform, text: str) -> str:
    declaration.variables["text"] = text
    (error,) = [event["diagnostic"] for event in declaration.record_events("plan") if event["@level"] == "error"]
    return error["detail"]


def compute_result(declaration: Terraform, text: str):
    declaration.variables["text"] = text
    events = map(json.loads, declaration.run("apply", "-auto-approve", "-json").splitlines())
    return [event for event in events if event["type"] == "outputs"][-1]["outputs"]["result"]["value"]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("teams:", "team:", 'unknown key "team"'),
        ("teams:", "mounts: {vk: a}\nteams:", 'unknown key "vk"'),
        ("teams:", "mounts: {kv: +}\nteams:", 'invalid value "+"'),
        ("teams:", "mounts: [kv]\nteams:", '"mounts" must be a map'),
        ("teams:", "teams:\n  empty:", "teams.empty: must be a map"),
        ("users:", "people:", 'unknown key "people"'),
        ("engines:", "branches:", 'unknown key "branches"'),
        ("repository_id: 74, ", "", 'missing key "repository_id"'),
        ("login: github", "login: gitlab", 'unknown login "gitlab"'),
        ("database, pki", "transit", 'unknown engine "transit"'),
        ("prod: read", "prod: [read]", "unknown level"),
        ("prod: read", "prod: null", 'unknown level "null"'),
        ("prod: read", "live: read", 'unknown environment "live"'),
        ("prod: main", "live: main", 'unknown environment "live"'),
        ("prod: pay}", "live: pay}", 'unknown environment "live"'),
        ("[dev, prod]", "[live]", 'unknown environment "live"'),
        ("[dev, prod]", "prod", '"environments" must be a list'),
        ("ann: {dev: write}", "- ann", '"users" must be a map'),
        ("ann: {dev: write}", "ann: write", "ann: must map environments to levels"),
        *[
            (" pay:", f" {name}:", f"invalid value {name}")
            for name in map(json.dumps, ("pay*", "+", "pay/dev", "pay.eu", "Pay", "{{x}}", 'a"b', "pay\n", ""))
        ],
        ("staging, prod]", "staging, prod, +]", 'invalid value "+"'),
        ("invoices:", "invoices*:", 'invalid value "invoices*"'),
        ("account: checkout", "account: '*'", 'invalid value "*"'),
        ("pay-dev", "pay-*", 'invalid value "pay-*"'),
        ("prod: main", "prod: 'main,x'", 'invalid value "main,x"'),
        ("74", "'74,75'", 'invalid value "74,75"'),
        ("/pay-leads", "/Pay", "differ only in case"),
        ("/pay-leads", r'"CORP\admins"', "in single quotes if it has a backslash"),
        ("prod: main", r'prod: "fix\bugs"', "the name of one branch"),
        ("prod: main", "prod: ", "invalid value null"),
        ("teams:", "teams:\n  pay: {}", 'line 4: key "pay" is repeated; it is also on line 3'),
        ("prod: read", "prod: read, prod: delete", 'line 5: key "prod" is repeated'),
        ("prod: read", r'prod: read, "pro\x64": delete', 'line 5: key "prod" is repeated'),
        ("prod: read", 'prod: read,"prod":delete', 'line 5: key "prod" is repeated'),
        ("/pay-leads: {prod: write}", "? /pay\n      : {prod: write}", 'line 6: key "/pay" is repeated'),
        ("/pay-leads:", "研发: {}\n      研发:", 'line 7: key "研发" is repeated'),
        ("/pay-leads:", "(a): {}\n      '(a)':", 'line 7: key "(a)" is repeated'),
        ("{prod: write}", "&a {prod: read, prod: write}\n      /b: *a\n      /c: *a", 'key "prod" is repeated'),
        (
            "{prod: write}",
            "&a {prod: write}\n      /b: {prod: read, <<: *a}",
            'line 7: << would override the key "prod"',
        ),
        ("{prod: write}", "{&e prod: read, *e : write}", "as mapping keys"),
        ("      /pay-leads", "      # !!str\n      no", "line 7: YAML does not read no as text"),
        ("{prod: write}", "{prod: read, '<<': {prod: write}}", "<< would override"),
        ("{prod: write}", "{prod: read, <<: {<<: {prod: write}}}", "<< would override"),
        ("{prod: write}", "{<<: {prod: read}, <<: {prod: write}}", "<< would override"),
        (
            "{prod: write}",
            "{<<: " * 4 + "{prod: read, prod: write}" + "}" * 4,
            "line 6: the maps are nested too deeply",
        ),
        ("prod: main", "prod: &a 1.10", "line 12: YAML does not read 1.10 as text"),
        ("      ann:", "      ? >-\n        1.10\n      :", "line 9: YAML does not read 1.10 as text"),
        ("prod: main", "prod: !!float '1.10'", "remove tags"),
        ("prod: main", "prod: !!int 010", "remove tags"),
        ("prod: main", "prod: !branch main", "unsupported tag"),
        ("    apps:", "---\napps:", "unexpected extra content"),
        *[
            (
                "{prod: write}",
                f"{{prod: write}}  # leads{character}      /b: {{prod: delete}}",
                "line 6: remove the invisible",
            )
            for character in "\r\x85\u2028\u2029"
        ],
    ],
)
def test_mistake_fails_the_plan_with_its_name(declaration, old, new, message):
    assert message in plan_error(declaration, FIRST_TEAM.replace(old, new))


@pytest.mark.parametrize(
    "name",
    [
        "1.10",
        "2.0",
        "010",
        "1e3",
        "0x1f",
        "0o17",
        "+1",
        ".5",
        "no",
        "y",
        "On",
        "null",
        "~",
        "2027-01-04",
        ".inf",
        ".nan",
    ],
)
def test_name_that_yaml_would_change_fails_the_plan_with_each_of_its_lines(declaration, name):
    error = plan_error(declaration, EVERY_NAME.replace("NAME", name))
    lines = [number for number, line in enumerate(EVERY_NAME.splitlines(), 1) if "NAME" in line]
    assert [line.strip() for line in error.splitlines() if "with the quotes" in line] == [
        f'line {number}: YAML does not read {name} as text; write "{name}", with the quotes' for number in lines
    ]


@pytest.mark.parametrize("written", ["74", "074", "74.0", "'74'"])
def test_repository_id_may_be_a_number(declaration, written):
    result = compute_result(declaration, FIRST_TEAM.replace("74", written))
    assert str(result["roles"]["pay.deploy.prod"]["app"]["repository_id"]) == "74"


@pytest.mark.parametrize(
    ("written", "name"),
    [
        ('"010"', "010"),
        ("'no'", "no"),
        ("!!str 1e3", "1e3"),
        ('"2027-01-04"', "2027-01-04"),
        ("2", "2"),
        ("true", "true"),
    ],
)
def test_name_that_keeps_its_text_is_accepted_at_each_place(declaration, written, name):
    result = compute_result(declaration, EVERY_NAME.replace('"NAME"', written).replace("NAME", written))
    assert set(result["roles"]) == {f"{name}.{app}.{name}" for app in ("pod", "other-pod", "job")}
    assert json.dumps(result["roles"][f"{name}.job.{name}"]["app"]["branches"][name]).strip('"') == name


@pytest.mark.parametrize(
    "name",
    [
        "cn=pay,ou=groups",
        "R&D [EU] 1.10",
        "it's no",
        "'a': b",
        r"CORP\admins",
        "#ops",
        "*all",
        "研发",
        "-x",
        "a:b",
        "!!int 7",
    ],
)
def test_group_name_with_special_characters_is_accepted_in_each_style(declaration, name):
    document = {"environments": ["dev"], "teams": {"pay": {"groups": {name: {"dev": "read"}}}}}
    for text in (yaml.safe_dump(document, allow_unicode=True), json.dumps(document, separators=(",", ":"))):
        assert compute_result(declaration, text)["grants"]["pay.dev.read"]["groups"] == [name]


@pytest.mark.parametrize(
    "text",
    [
        SHARED_SETTINGS,
        "\ufeff" + FIRST_TEAM.replace("\n", "\r\n"),
        FIRST_TEAM.replace("\n", "\r"),
        f"%YAML 1.1\n---\n{FIRST_TEAM}...\n",
        FIRST_TEAM.replace("74", "!!int 74") + "# no: 1.10, it's {prod: a, prod: b}\n",
    ],
    ids=["aliases", "windows", "carriage returns", "directive", "tag and comment"],
)
def test_unambiguous_yaml_has_the_meaning_that_another_parser_gives_it(declaration, text):
    assert compute_result(declaration, text) == compute_result(declaration, json.dumps(yaml.safe_load(text)))
