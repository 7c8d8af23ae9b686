"""The UI reads and writes the files of secrets as the CLI does, which passes the same vectors."""

import io
import json
from pathlib import Path

from strongroom_node.cli.main import run
from strongroom_node.cli.secret_files.reserved_names import find_effect
from strongroom_node.cli.streams import Streams

VECTORS = json.loads((Path(__file__).parents[2] / "vectors" / "secret_files.json").read_text())
# JSON carries the arguments and results, because Playwright drops a key named __proto__.
CALL = """async ([module, name, calls]) => {
  const run = (await import(`/ui/pages/kv/formats/${module}.js`))[name];
  return JSON.stringify(JSON.parse(calls).map((values) => {
    try { return run(...values); } catch (error) { return { error: error.message }; }
  }));
}"""


def call_each(tab, module, name, calls):
    return json.loads(tab.page.evaluate(CALL, [module, name, json.dumps(calls)]))


def test_files_are_read_as_in_the_vectors(tab):
    results = call_each(tab, "index", "parseSecret", [[case["text"], case["name"]] for case in VECTORS["read"]])
    for case, result in zip(VECTORS["read"], results, strict=True):
        assert (result.get("data"), len(result.get("warnings", []))) == (case["data"], case["warnings"]), case
    results = call_each(tab, "index", "parseSecret", [[case["text"]] for case in VECTORS["rejected"]])
    for case, result in zip(VECTORS["rejected"], results, strict=True):
        assert case["error"] in result["error"]
        assert "s3" not in result["error"]


def test_files_are_written_as_in_the_vectors(tab):
    for extension, module, name in (("env", "dotenv", "formatDotenv"), ("yaml", "yaml", "formatYAML")):
        cases = [case for case in VECTORS["written"] if extension in case]
        assert call_each(tab, module, name, [[case["data"]] for case in cases]) == [case[extension] for case in cases]
    results = call_each(tab, "dotenv", "formatDotenv", [[data] for data in VECTORS["unwritable"]])
    assert all(isinstance(result, dict) for result in results)


def test_unportable_value_is_flagged_and_stays_on_one_line(tab):
    values = VECTORS["unportable"]
    assert not any(call_each(tab, "dotenv", "isPortable", [[value] for value in values]))
    texts = call_each(tab, "dotenv", "formatDotenv", [[{"A": value}] for value in values])
    assert {len(text.splitlines()) for text in texts} == {1}
    assert [
        result["data"]["A"] for result in call_each(tab, "index", "parseSecret", [[text] for text in texts])
    ] == values


def test_link_from_the_cli_opens_in_the_browser(open_tab, api, tmp_path):
    mount = api.mount("kv-v2")
    api.write(f"{mount}/data/wifi", data={"password": "shared-value"})
    output = io.StringIO()
    environment = {"VAULT_ADDR": api.address, "VAULT_TOKEN": api.token, "HOME": str(tmp_path)}
    assert run(["kv", "share", "-field=link", f"{mount}/wifi"], environment, Streams(io.BytesIO(), output, output)) == 0
    recipient = open_tab()
    recipient.page.goto(output.getvalue())
    for control in ("Open the secret", "Reveal password"):
        recipient.click(control)
    recipient.expect_text("shared-value")


def test_same_names_are_reserved_as_in_the_cli(tab):
    names = ["PATH", "https_proxy", "TRUST_PROXY", "UV_INDEX", "UV_PUBLISH_TOKEN", "VAULT_TOKEN", "RM", "rm", "A_CMD"]
    results = call_each(tab, "reserved_names", "isReserved", [[name] for name in names])
    assert results == [bool(find_effect(name)) for name in names]


def test_repeated_key_is_named_in_every_kind_of_form_field(tab):
    text = '{"a": "s3cret", "a": 2}'
    calls = [
        [{"type": "object"}, text],
        [{"type": "object"}, "a=1\na=2"],
        [{"type": "array"}, f"[{text}]"],
        [{"type": "array", "syntax": "sql"}, text],
        [{"type": "string", "syntax": "json"}, text],
        [{}, text],
        [{"type": "string", "syntax": "json"}, '{"a": {{name}}}'],
    ]
    *errors, template = call_each(tab, "../../../field_values", "parseField", calls)
    assert errors == [{"error": "The key “a” appears twice."}] * len(errors)
    assert template == '{"a": {{name}}}'
