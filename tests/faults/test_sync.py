"""Secret sync on three nodes, through an outage of the clouds and the death of the active node."""

import json
import os
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.fakes.sync_clouds import running_stores_for_servers
from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster
from support.harness.clusters.sites import DR, running_sites

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

SECRETS = int(os.environ.get("STRONGROOM_SYNC_SECRETS", "10"))
"""`make full AREA=sync` uses 50."""
CHANGES = 4 * SECRETS
CONVERGENCE_SECONDS_MAX = 300


def test_all_destinations_hold_the_latest_values_after_an_outage_and_a_failover(tmp_path):
    with (
        running_stores_for_servers() as (environment, stores),
        running_cluster(tmp_path, environment=environment | PATIENT) as cluster,
    ):
        expected, choices, active = {}, random.Random(1), cluster.leader()
        paths = [f"sys/sync/destinations/{kind}/main" for kind in stores]

        def write(name, number):
            cluster.root(active, "POST", f"kv/data/{name}", {"data": {"n": number}})
            expected[name] = json.dumps({"n": number}, separators=(",", ":"))

        def change(numbers):
            for number in numbers:
                write(choices.choice(sorted(expected)), number)

        def read_statuses():
            responses = (cluster.root(active, "GET", f"{path}/associations").data for path in paths)
            return {entry["sync_status"] for data in responses for entry in data["associated_secrets"].values()}

        def associate(path, name):
            cluster.root(active, "POST", f"{path}/associations/set", {"mount": "kv", "secret_name": name}, seconds=60)

        cluster.root(active, "POST", "sys/mounts/kv", {"type": "kv-v2"})
        for number in range(SECRETS):
            write(f"app{number}", 0)
        with ThreadPoolExecutor(24) as pool:
            requests = []
            for path, store in zip(paths, stores.values(), strict=True):
                cluster.root(active, "POST", path, store.settings | {"secret_name_template": "{{ .SecretPath }}"})
                requests += [pool.submit(associate, path, name) for name in expected]
            for request in requests:
                request.result()
        cluster.wait(lambda: read_statuses() == {"SYNCED"}, "the first deliveries", CONVERGENCE_SECONDS_MAX)

        for store in stores.values():
            store.cloud.is_down = True
        change(range(1, CHANGES // 4))
        cluster.wait(lambda: "EXTERNAL_SERVICE_ERROR" in read_statuses(), "the outage's status")
        for store in stores.values():
            store.cloud.is_down = False
        change(range(CHANGES // 4, CHANGES * 3 // 4))
        cluster.kill(active)
        active = cluster.leader()
        change(range(CHANGES * 3 // 4, CHANGES + 1))

        cluster.wait(lambda: read_statuses() == {"SYNCED"}, "the last deliveries", CONVERGENCE_SECONDS_MAX)
        assert {kind: store.read_values() for kind, store in stores.items()} == dict.fromkeys(stores, expected)
        assert not any(stores["azure-kv"].settings["client_secret"] in node.log for node in cluster)


def test_secondary_syncs_only_after_its_promotion_and_overwrites_an_unreplicated_value(tmp_path):
    path = "sys/sync/destinations/azure-kv/main"
    with running_stores_for_servers(["azure-kv"]) as (environment, stores):
        store = stores["azure-kv"]
        east, west = (Cluster(tmp_path / name, 1, environment=environment | PATIENT) for name in ("east", "west"))
        with running_sites(east, west) as sites:
            sites.link()
            sites.succeed(east, "sys/mounts/kv", {"type": "kv-v2"})
            sites.succeed(east, "kv/data/app", {"data": {"n": 1}})
            sites.succeed(east, path, store.settings | {"secret_name_template": "app"})
            sites.succeed(east, f"{path}/associations/set", {"mount": "kv", "secret_name": "app"})
            east.wait(lambda: store.read_values() == {"app": '{"n":1}'}, "the first delivery")
            sites.wait_until_current(east, west)
            sites.set_partitioned(True)
            sites.succeed(east, "kv/data/app", {"data": {"n": 2}})
            east.wait(lambda: store.read_values() == {"app": '{"n":2}'}, "the value that will be lost")
            assert len(store.vault.secrets["app"].versions) == 2
            sites.succeed(west, f"{DR}secondary/promote", {"force": True})
            west.wait(lambda: store.read_values() == {"app": '{"n":1}'}, "the resend", CONVERGENCE_SECONDS_MAX)
