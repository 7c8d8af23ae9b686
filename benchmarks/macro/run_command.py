"""Compare the CPU time of `run` for 20 secrets with that of one `kv get`, on three nodes with TLS."""

import argparse
import os
import resource
import statistics
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from support.harness.clusters.kv_cluster import running_tls_cluster
from support.servers.server import BINARY

SECRETS = 20
RATIO_MAX = 1.5
VARIANTS = {
    "kv get": ["kv", "get", "kv/app/0"],
    "run, 20 paths": ["run", *(f"-path=kv/app/{number}" for number in range(SECRETS)), "true"],
    "run, a folder": ["run", "-path=kv/app/", "true"],
    "run, a project file": ["run", "true"],
}


def measure_cpu_seconds(words: list[str], environment: dict[str, str], binary: Path = BINARY) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([binary, *words], env=environment, cwd=environment["HOME"], stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    rounds = parser.parse_args(arguments).rounds
    with tempfile.TemporaryDirectory() as directory, running_tls_cluster(Path(directory)) as cluster:
        leader = cluster.leader()
        for number in range(SECRETS):
            cluster.root(leader, "PUT", f"kv/data/app/{number}", {"data": {f"KEY_{number}": "x" * 40}})
        Path(directory, ".strongroom.hcl").write_text('paths = ["kv/app/"]')
        environment = {
            "PATH": os.defpath,
            "HOME": directory,
            "VAULT_ADDR": leader.tls_address,
            "VAULT_CACERT": str(cluster.ca_file),
            "VAULT_TOKEN": cluster.token,
        }
        samples = [[measure_cpu_seconds(words, environment) for words in VARIANTS.values()] for _ in range(rounds)]
    medians = [statistics.median(column) for column in zip(*samples, strict=True)]
    for name, seconds in zip(VARIANTS, medians, strict=True):
        print(f"{name:20} {seconds * 1000:6.1f} ms  {seconds / medians[0]:.2f} (target: at most {RATIO_MAX})")
    return int(max(medians) > RATIO_MAX * medians[0])
