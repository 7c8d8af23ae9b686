"""Replay another server's recorded responses against ours. KNOWN.md lists each permitted difference with its reason.

The recordings are outside this repository, in `STRONGROOM_SHARED` or `../shared`.
"""

import itertools
import json
import os
import re
import subprocess
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path

import pytest
from support.harness.clusters.cluster import PATIENT, SHAMIR, Cluster, running_cluster
from support.harness.clusters.workers import workers, write_workers_only_command
from support.harness.namespaces import with_small_cache
from support.servers.databases.postgres import running_postgres
from support.servers.server import DEV_COMMAND, ROOT_TOKEN, clean_environment, running_dev
from support.servers.slapd import running_slapd
from support.servers.upstream import RECORDINGS, running_upstream

pytestmark = pytest.mark.slow

RUNNER = RECORDINGS / "run.py"
KNOWN = Path(__file__).with_name("KNOWN.md")

# Each area runs against a server of its own. The longest come first, so that two workers end at about the same time.
AREAS = (
    "kv2",
    "transit",
    "pki",
    "tokens",
    "leases",
    "wrapping",
    "approle",
    "userpass",
    "acl",
    "identity",
    "database",
    "kv1",
    "envelope",
    "sys-mounts",
    "sys-auth",
    "sys-policies",
    "sys-misc",
    "jwt-auth",
    "oidc-auth",
    "cubbyhole",
    "tools",
    "audit",
    "cert-auth",
    "ldap-auth",
    "ldap-secrets",
    "radius-auth",
    "transit-vectors",
    "transit-interop",
    "kubernetes-auth",
    "kubernetes-secrets",
    "totp",
    "ssh",
)
CALLS_OUT = frozenset({"kubernetes-auth", "oidc-auth"})
ROW = re.compile(r"^\| *`?(?P<scenario>[\w-]+/[^|`]+?)`? *\| *(?P<reason>[^|]+?) *\|$", re.MULTILINE)


def known(heading: str) -> dict[str, str]:
    """Return the reason for each scenario in the table below a heading of KNOWN.md."""
    section = KNOWN.read_text().partition(f"## {heading}\n")[2].partition("\n## ")[0]
    return {row["scenario"]: row["reason"] for row in ROW.finditer(section)}


def replay(area: str, report: Path, *server: str, launcher: Sequence[str | Path] = ()) -> None:
    """Replay an area against a server, and compare its differences with the known ones."""
    with (
        running_upstream() if area in CALLS_OUT else nullcontext() as upstream,
        running_slapd() if area.startswith("ldap-") else nullcontext() as directory,
        running_postgres() if area == "database" else nullcontext() as database,
    ):
        result = subprocess.run(
            [
                sys.executable,
                *launcher,
                RUNNER,
                "check",
                *server,
                "--only",
                area,
                "--json",
                report,
                "--var",
                f"upstream={upstream}",
                "--var",
                f"ldap_url={getattr(directory, 'url', '')}",
                "--var",
                f"pg_host={getattr(database, 'address', '')}",
            ],
            capture_output=True,
            text=True,
            timeout=170,
            check=False,
            env=clean_environment(report.parent),
        )
    printed = result.stdout + result.stderr
    assert report.exists(), f"the runner could not run {area}:\n{printed[-3000:]}"
    reported: dict[str, list[str]] = json.loads(report.read_text())
    assert reported, f"no scenario of {area} was run:\n{printed}"
    listed = {scenario for scenario in known("Every server") if scenario.startswith(f"{area}/")}
    if report.stem == "standby":
        listed |= {scenario for scenario in known("A standby") if scenario.startswith(f"{area}/")}
    if launcher:
        listed |= {scenario for scenario in known("In a namespace") if scenario.startswith(f"{area}/")}
    lines = [f"{scenario}: {difference}" for scenario, differences in reported.items() for difference in differences]
    excused = {entry: [line for line in lines if line.startswith((f"{entry}:", f"{entry} "))] for entry in listed}
    unexpected = [line for line in lines if not any(line in known_lines for known_lines in excused.values())]
    assert not unexpected, "not as recorded:\n" + "\n".join(unexpected[:40])
    passing = sorted(entry for entry in listed if not excused[entry])
    assert not passing, f"listed in KNOWN.md, but not failing (remove the line): {passing}"


needs_recordings = pytest.mark.skipif(
    not RUNNER.exists(), reason=f"NO RECORDED ANSWERS at {RUNNER}: conformance was not checked"
)


@needs_recordings
@pytest.mark.timeout(180)
@pytest.mark.parametrize("area", AREAS)
def test_recorded_responses_match_on_a_dev_server(area: str, tmp_path: Path) -> None:
    replay(area, tmp_path / "alone.json", "--server", DEV_COMMAND)


@needs_recordings
@pytest.mark.timeout(180)
@pytest.mark.parametrize("role", ["standby", "leader"])
@pytest.mark.parametrize("area", AREAS)
def test_recorded_responses_match_on_a_cluster(area: str, role: str, tmp_path: Path) -> None:
    """The recordings assume no failover, so an area is replayed if one happened, such as after a disk stall."""
    for number in itertools.count():
        folder = tmp_path / str(number)
        # Allow audit files at the paths of the recordings, as dev servers do.
        with running_cluster(
            folder, seal=SHAMIR, plan=(1, 1), extra='audit_file_dirs = ["/tmp"]', environment=PATIENT
        ) as cluster:
            as_development(cluster)
            leader = cluster.leader()
            node = leader if role == "leader" else cluster.standbys()[0]
            before = elections(cluster)
            try:
                replay(area, folder / f"{role}.json", "--addr", node.address, "--token", ROOT_TOKEN)
            except AssertionError:
                if elections(cluster) == before:
                    raise
            else:
                return


def elections(cluster: Cluster) -> int:
    """Return the number of leader elections in a cluster so far."""
    return sum(node.log.count("election started") for node in cluster)


@needs_recordings
@pytest.mark.timeout(180)
@pytest.mark.parametrize("area", ["acl", "audit", "kv2", "sys-misc", "tokens", "transit"])
def test_recorded_responses_match_with_workers(area: str, tmp_path: Path) -> None:
    with running_cluster(
        tmp_path, 1, SHAMIR, 'audit_file_dirs = ["/tmp"]', plan=(1, 1), binary=write_workers_only_command(tmp_path)
    ) as cluster:
        as_development(cluster)
        cluster.wait(lambda: len(workers(cluster["n0"])) == 2, "two workers serve")
        replay(area, tmp_path / "worker.json", "--addr", cluster["n0"].address, "--token", ROOT_TOKEN)


ROOT_ONLY_AREAS = frozenset({"audit", "sys-misc"})
NAMESPACE_CASES = (
    list(itertools.product([area for area in AREAS if area not in ROOT_ONLY_AREAS], ("header", "path")))
    if os.environ.get("STRONGROOM_NAMESPACES_FULL")
    else [("acl", "path"), ("identity", "header"), ("kv1", "path"), ("tokens", "header")]
)


@needs_recordings
@pytest.mark.timeout(180)
@pytest.mark.parametrize(("area", "addressing"), NAMESPACE_CASES)
def test_recorded_responses_match_in_a_namespace(area: str, addressing: str, tmp_path: Path) -> None:
    """The server keeps only two namespaces open, and each request is preceded by two that evict `a/b`."""
    with running_dev(binary=with_small_cache(tmp_path)) as server:
        launcher = (Path(__file__).with_name("in_namespace.py"), addressing)
        replay(area, tmp_path / "namespace.json", "--addr", server.address, "--token", ROOT_TOKEN, launcher=launcher)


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
