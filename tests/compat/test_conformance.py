"""Compare our responses to the scenarios with OpenBao's. KNOWN.md lists each permitted difference with its reason."""

import itertools
import json
import os
import re
import tempfile
from pathlib import Path

import pytest
from support.conformance.client import NamespaceClient, ScenarioClient
from support.conformance.comparison import find_differences
from support.conformance.recordings import provide_recording
from support.conformance.scenario import list_areas, load_area
from support.conformance.services import running_services
from support.harness.clusters.cluster import PATIENT, SHAMIR, Cluster, running_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.namespaces import with_small_cache
from support.servers.server import ROOT_TOKEN, running_dev

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]  # the first test of an area also records it

KNOWN = Path(__file__).with_name("KNOWN.md")
AREAS = list_areas()
AUDIT_DIRECTORIES = f'audit_file_dirs = ["{tempfile.gettempdir()}"]'
ROW = re.compile(r"^\| *`?(?P<scenario>[\w-]+/[^|`]+?)`? *\| *(?P<reason>[^|]+?) *\|$", re.MULTILINE)


def known(heading: str) -> dict[str, str]:
    """Return the reason for each scenario in the table below a heading of KNOWN.md."""
    section = KNOWN.read_text().partition(f"## {heading}\n")[2].partition("\n## ")[0]
    return {row["scenario"]: row["reason"] for row in ROW.finditer(section)}


def replay(name: str, client: ScenarioClient, *headings: str) -> None:
    """Replay an area, and compare its differences with those known for every server and below the other headings."""
    area = load_area(name)
    recording = provide_recording(area)
    with running_services(area) as services:
        lines = [
            f"{name}/{scenario.name}: step {number} {step.do}: {difference}"
            for scenario, responses in zip(area.scenarios, json.loads(recording.read_text()).values(), strict=True)
            for number, (step, response) in enumerate(client.play(scenario, services))
            for difference in find_differences(step, responses[number], response)
        ]
    listed = {
        entry for heading in ("Every server", *headings) for entry in known(heading) if entry.startswith(f"{name}/")
    }
    excused = {entry: [line for line in lines if line.startswith((f"{entry}:", f"{entry} "))] for entry in listed}
    unexpected = [line for line in lines if not any(line in known_lines for known_lines in excused.values())]
    assert not unexpected, f"not as recorded in {recording}:\n" + "\n".join(unexpected[:40])
    passing = sorted(entry for entry in listed if not excused[entry])
    assert not passing, f"listed in KNOWN.md, but not failing (remove the line): {passing}"


@pytest.mark.parametrize("area", AREAS)
def test_recorded_responses_match_on_a_dev_server(area: str) -> None:
    with running_dev() as server:
        replay(area, ScenarioClient(server.address))


@pytest.mark.parametrize("role", ["standby", "leader"])
@pytest.mark.parametrize("area", AREAS)
def test_recorded_responses_match_on_a_cluster(area: str, role: str, tmp_path: Path) -> None:
    """The recordings assume no failover, so an area is replayed if one happened, such as after a disk stall."""
    for number in itertools.count():
        folder = tmp_path / str(number)
        with running_cluster(folder, seal=SHAMIR, plan=(1, 1), extra=AUDIT_DIRECTORIES, environment=PATIENT) as cluster:
            as_development(cluster)
            leader = cluster.leader()
            node = leader if role == "leader" else cluster.standbys()[0]
            before = elections(cluster)
            try:
                replay(area, ScenarioClient(node.address), *(["A standby"] if role == "standby" else []))
            except AssertionError:
                if elections(cluster) == before:
                    raise
            else:
                return


def elections(cluster: Cluster) -> int:
    """Return the number of leader elections in a cluster so far."""
    return sum(node.log.count("election started") for node in cluster)


@pytest.mark.parametrize("area", ["acl", "audit", "kv2", "sys-misc", "tokens", "transit"])
def test_recorded_responses_match_with_workers(area: str, tmp_path: Path) -> None:
    with running_cluster(
        tmp_path, 1, SHAMIR, AUDIT_DIRECTORIES, plan=(1, 1), binary=write_workers_only_command(tmp_path)
    ) as cluster:
        as_development(cluster)
        cluster.wait(lambda: len(workers(cluster["n0"])) == 2, "two workers serve")
        replay(area, ScenarioClient(cluster["n0"].address))


ROOT_ONLY_AREAS = frozenset({"audit", "sys-misc"})
NAMESPACE_CASES = (
    list(itertools.product([area for area in AREAS if area not in ROOT_ONLY_AREAS], ("header", "path")))
    if os.environ.get("STRONGROOM_NAMESPACES_FULL")
    else [("acl", "path"), ("identity", "header"), ("kv1", "path"), ("tokens", "header")]
)


@pytest.mark.parametrize(("area", "addressing"), NAMESPACE_CASES)
def test_recorded_responses_match_in_a_namespace(area: str, addressing: str, tmp_path: Path) -> None:
    """The server keeps only two namespaces open, and each request is preceded by two that evict `a/b`."""
    with running_dev(binary=with_small_cache(tmp_path)) as server:
        client = NamespaceClient(server.address, uses_header=addressing == "header")
        client.create_namespaces()
        replay(area, client, "In a namespace")


def as_development(cluster: Cluster) -> None:
    """Set up a cluster like a dev server: the same root token, and KV at `secret/`."""
    first = cluster["n0"]
    cluster.root(first, "POST", "auth/token/create", {"id": ROOT_TOKEN, "policies": ["root"], "no_parent": True})
    secret = {"type": "kv", "options": {"version": "2"}, "description": "key/value secret storage"}
    cluster.root(first, "POST", "sys/mounts/secret", secret)


def test_every_known_difference_belongs_to_an_existing_conformance_area() -> None:
    scenarios = {**known("Every server"), **known("A standby"), **known("In a namespace")}
    assert scenarios
    strangers = [scenario for scenario in scenarios if scenario.partition("/")[0] not in AREAS]
    assert not strangers
