"""The image works with the Helm chart `hashicorp/vault`: `make full AREA=image CHART=folder`."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.servers.conda import find_program
from support.servers.debian import fetch
from support.servers.hosts.image import built_image, missing

HELM = Path(__file__).resolve().parents[2] / "deploy" / "helm"
OWN = {
    "server.ha.enabled": "true",
    "server.ha.raft.enabled": "true",
    "server.volumes[0].name": "tmp",
    "server.volumes[0].emptyDir.medium": "Memory",
    "server.volumeMounts[0].name": "tmp",
    "server.volumeMounts[0].mountPath": "/tmp",
}
VALUES = {
    "values-raft": ["--values", HELM / "values-raft.yml"],
    "values-postgresql": ["--values", HELM / "values-postgresql.yml"],
    "the chart's own": ["--set", ",".join(f"{name}={value}" for name, value in OWN.items())],
}


@pytest.fixture(scope="module")
def chart():
    """Return the chart's directory. Missing tools fail the test if a chart is named; otherwise the test is skipped."""
    named = os.environ.get("STRONGROOM_CHART")
    lacks = missing()
    if isinstance(fetch("postgres"), str):
        lacks.append("PostgreSQL")
    if not named or not (Path(named) / "Chart.yaml").is_file():
        lacks.append("the folder of the chart hashicorp/vault: make full AREA=image CHART=folder")
    said = f"NOT TESTED, as there is missing: {'; '.join(lacks)}"
    if lacks and named is None:
        pytest.skip(said)
    if lacks:
        pytest.fail(said, pytrace=False)
    return named


@pytest.fixture(scope="module")
def image(chart):
    with built_image() as built:
        yield built


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("values", VALUES)
def test_helm_chart_pods_run_in_the_image(tmp_path, chart, image, values):
    """Run the command, probes and stop hook as user 100 on a read-only root."""
    root, environment = image
    command = [find_program("helm", "helm"), "template", "vault", chart, "--namespace", "default", *VALUES[values]]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    (tmp_path / "manifests.yml").write_text(done.stdout)
    (tmp_path / "environment.json").write_text(json.dumps(environment))
    alone = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    play = [sys.executable, Path(__file__).with_name("chart.py"), root, tmp_path]
    done = subprocess.run([*alone, *play], check=False, capture_output=True, text=True)
    print(f"\n{values}:\n{done.stdout}")
    assert done.returncode == 0, done.stderr
