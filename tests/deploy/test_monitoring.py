"""Alerts, the dashboard and runbooks refer only to metrics, commands and log events that exist."""

import csv
import io
import json
import re
import shlex
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
import yaml
from support.harness.clusters.monitored import MonitoredNodes, Prometheus
from support.servers.debian import package
from support.servers.server import stop

from strongroom_node.cli.command import CommandEntry, CommandGroup
from strongroom_node.cli.commands.debug import POLLED_PATHS
from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.cli.tree import COMMANDS
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.problems.declared import TYPES_BY_CODE
from strongroom_node.telemetry.declared import DECLARED
from strongroom_node.telemetry.exposition import to_prometheus_name

PROJECT = Path(__file__).resolve().parents[2]
DEPLOY = PROJECT / "deploy"
RUNBOOKS = DEPLOY / "runbooks"
ALERTING = {code: each for code, each in TYPES_BY_CODE.items() if each.alert}
CODE = re.compile(r"```hcl\n(.*?)```", re.DOTALL)
METRIC = re.compile(r"\b(?:vault|strongroom|process)_\w+")
ELSEWHERE = {"strongroom_backup_success_time", "process_cpu_seconds_total", "process_resident_memory_bytes"}
"""The metrics of the backup script and of prometheus-client."""

KNOWN = {f"vault_{to_prometheus_name(declared.name)}" for declared in DECLARED}


def rules():
    (group,) = yaml.safe_load((DEPLOY / "monitoring/rules.yml").read_text())["groups"]
    return {rule["alert"]: rule for rule in group["rules"] if "origin" not in rule["labels"]}


def strangers(text):
    metrics = set(METRIC.findall(text)) - ELSEWHERE
    return {name for name in metrics if name not in KNOWN and re.sub(r"_(count|sum)$", "", name) not in KNOWN}


def test_alerts_and_panels_use_only_declared_metrics():
    dashboard = json.loads((DEPLOY / "monitoring/dashboard.json").read_text())
    panels = {target["expr"] for panel in dashboard["panels"] for target in panel["targets"]}
    queries = [*panels, *(rule["expr"] for rule in rules().values())]
    assert len(queries) > 30
    assert not {name for text in queries for name in strangers(text)}
    assert "strongroom_backup_success_time " in (DEPLOY / "systemd/strongroom-backup.sh").read_text()


def test_each_alert_has_a_runbook_with_meaning_diagnosis_and_fix():
    pages = {file.stem for file in RUNBOOKS.glob("*.md")} - {"README"}
    assert pages == set(rules())
    for name, rule in rules().items():
        assert rule["annotations"]["runbook"] == f"runbooks/{name}.md"
        text = (RUNBOOKS / f"{name}.md").read_text()
        assert re.match(rf"# ({name}|.+ \({name}\))\n", text)
        for part in ("## Meaning", "## Diagnosis", "## Fix"):
            assert part in text, f"{name}: {part}"


def commands(node=COMMANDS, before=()):
    for name, entry in node.items():
        if isinstance(entry, CommandEntry):
            yield (*before, name)
        elif isinstance(entry, CommandGroup):
            yield from commands(entry.children, (*before, name))


@pytest.mark.integration
@pytest.mark.parametrize("file", sorted(RUNBOOKS.glob("*.md")), ids=lambda file: file.stem)
def test_runbook_commands_log_events_and_links_exist(file):
    text, known = file.read_text(), set(commands())
    code = "\n".join(re.findall(r"```\w*\n(.*?)```", text, re.DOTALL) + re.findall(r"`([^`\n]+)`", text))
    for line in re.findall(r"(?:^|\()strongroom ([a-z -]+)", code, re.MULTILINE):
        words = tuple(line.split())
        assert any(words[: len(command)] == command for command in known), line
    sources = "\n".join(path.read_text() for layer in ("cluster", "node") for path in (PROJECT / layer).rglob("*.py"))
    for events in re.findall(r"-g '([^']+)'", code):
        for event in events.split("|"):
            assert event in sources, event
    for link in re.findall(r"\]\(([^)#]+)", text):
        assert (file.parent / link).resolve().exists(), link


def test_on_call_policy_allows_the_runbook_commands():
    acl = compile_policies([parse_policy("on-call", CODE.search((RUNBOOKS / "README.md").read_text())[1])])
    for_administrators = {
        ("secrets", "disable"),
        ("secrets", "restore"),
        ("auth", "disable"),
        ("namespace", "delete"),
        ("operator", "backup", "schedule"),
        *(("operator", name) for name in ("activate", "seal", "change-seal", "drill", "generate-root")),
    }
    for_anybody = {
        ("status",),
        ("operator", "unseal"),
        ("operator", "new-cluster"),
        ("operator", "recover"),
        ("operator", "migrate"),
        ("print", "token"),
    }
    pages = (file.read_text() for file in RUNBOOKS.glob("Strongroom*.md"))
    typed = "\n".join(page.partition("\n## For an administrator\n")[0] for page in pages)
    tried = 0
    for line in re.findall(r"(?:^|`|\()strongroom ([^#\n`)]+)", typed, re.MULTILINE):
        words = shlex.split(line)
        name = next(command for command in commands() if tuple(words[: len(command)]) == command)
        if name in for_administrators | for_anybody | {("debug",)}:
            continue
        out = io.StringIO()
        arguments = [*name, "-output-policy", *words[len(name) :]]
        assert run(arguments, {}, Streams(io.BytesIO(), out, io.StringIO())) == 0, line
        path, needed = re.match(r'path "(.*)" {\n  capabilities = \[(.*)\]', out.getvalue()).groups()
        wanted = set(re.findall(r"\w+", needed)) - {"create"}  # "update" suffices for an existing object
        assert wanted <= set(acl.capabilities(path)), line
        tried += 1
    assert tried > 15
    assert all("read" in acl.capabilities(path) for path in POLLED_PATHS.values() if path != "sys/health")


@pytest.mark.slow
@pytest.mark.timeout(900)  # evaluating the rules takes up to two minutes of CPU time
def test_promtool_accepts_the_rules_and_each_alert_fires_on_its_cause():
    promtool = package("promtool")
    folder = DEPLOY / "monitoring"
    for words in (("check", "config", "prometheus.yml"), ("test", "rules", "rules_test.yml")):
        done = subprocess.run(
            [promtool.program, *words],
            cwd=folder,
            env=promtool.environment,
            check=False,
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout + done.stderr
    tried = yaml.safe_load((folder / "rules_test.yml").read_text())["tests"]
    assert {case["alert_rule_test"][0]["alertname"] for case in tried[:-1]} == set(rules())


def build_problem_series(code, instance="one:8200"):
    return {"series": f'vault_problems{{job="strongroom", instance="{instance}", code="{code}"}}', "values": "1x2000"}


def run_rule_tests(directory, interval, cases):
    promtool = package("promtool")
    file = directory / "cases.yml"
    rule_files = [str(DEPLOY / "monitoring/rules.yml")]
    file.write_text(json.dumps({"rule_files": rule_files, "evaluation_interval": interval, "tests": cases}))
    command = [promtool.program, "test", "rules", file]
    result = subprocess.run(command, env=promtool.environment, check=False, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def expect_firing(selector, time, count):
    expression = f'count(ALERTS{{alertstate="firing", {selector}}}) or vector(0)'
    return {"expr": expression, "eval_time": time, "exp_samples": [{"labels": "{}", "value": count}]}


@pytest.mark.slow
def test_each_listed_problem_raises_its_alert_without_other_metrics(tmp_path):
    checks = [
        expect_firing(f'alertname="{each.alert.name}", code="{code}"', "25h", 1) for code, each in ALERTING.items()
    ]
    checks.append(expect_firing('alertname="StrongroomSealAway"', "1h", 0))
    series = list(map(build_problem_series, TYPES_BY_CODE))
    run_rule_tests(tmp_path, "30m", [{"interval": "1m", "input_series": series, "promql_expr_test": checks}])


@pytest.mark.slow
def test_problem_that_both_rules_detect_raises_one_alert(tmp_path):
    cases = []
    first_rules = rules()
    for case in yaml.safe_load((DEPLOY / "monitoring/rules_test.yml").read_text())["tests"]:
        check = case["alert_rule_test"][0]
        if not check["exp_alerts"] or "vault_problems" in first_rules[check["alertname"]]["expr"]:
            continue
        code = next(code for code, each in ALERTING.items() if each.alert.name == check["alertname"])
        instance = check["exp_alerts"][0]["exp_labels"].get("instance", "one:8200")
        reporter = "active:8200" if code in {"node_unreachable", "node_sealed", "store_corrupt"} else instance
        series = [*case["input_series"], build_problem_series(code, reporter)]
        second_rule = {"expr": 'ALERTS{origin="problems"}', "eval_time": check["eval_time"], "exp_samples": []}
        cases.append(case | {"input_series": series, "alert_rule_test": [check], "promql_expr_test": [second_rule]})
    run_rule_tests(tmp_path, "1m", cases)


@pytest.mark.slow
def test_prometheus_scrapes_over_tls_and_notices_a_stopped_node(tmp_path):
    with closing(MonitoredNodes(tmp_path, "telemetry { disable_hostname = true }\n")) as nodes:
        nodes.bootstrap()
        prometheus = Prometheus(nodes, tmp_path, is_as_shipped=True)
        try:
            nodes.eventually(lambda: prometheus.has("sum(vault_core_unsealed) == 3"), "all nodes are scraped")
            nodes.stop(nodes.standbys()[0])
            nodes.eventually(lambda: prometheus.has('ALERTS{alertname="StrongroomNodeDown"}'), "the alert is pending")
            (group,) = prometheus.request("rules")["groups"]
            assert [rule for rule in group["rules"] if rule["health"] == "err"] == []
        finally:
            stop(prometheus.process)


def test_table_of_renamed_log_events_has_complete_rows_of_known_releases():
    header, *rows = csv.reader((PROJECT / "release-notes/renamed-log-events.csv").read_text().splitlines(), strict=True)
    assert header == ["release", "kind", "old", "new", "applies to"]
    for release, kind, old, new, _ in rows:
        assert (PROJECT / f"release-notes/{release}.md").exists()
        assert kind in {"event", "field"}
        assert old not in {"", new}
