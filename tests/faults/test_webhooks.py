"""Webhooks on real nodes: through an outage and the death of the active node, and on a secondary site."""

import asyncio

import pytest
from support.fakes.scripted_http import respond
from support.harness.clusters.cluster import PATIENT, Cluster, running_cluster
from support.harness.clusters.sites import DR, running_sites
from support.servers.webhook_receiver import WebhookReceiver, is_signed_with

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.timeout(600)]

PATH = "sys/events/webhooks/chat"


async def test_every_event_arrives_in_order_after_an_outage_and_a_failover(tmp_path):
    def run(receiver):
        with running_cluster(tmp_path, environment=PATIENT) as cluster:
            active, standby = cluster.leader(), cluster.standbys()[0]
            cluster.root(active, "POST", "sys/mounts/kv", {"type": "kv-v2"})
            secret = cluster.root(standby, "POST", PATH, {"url": receiver.url, "event_types": "kv*"}).data["secret"]
            assert cluster.root(standby, "POST", f"{PATH}/test").data["delivered"]
            names = [f"n{number}" for number in range(300)]
            for name in names:
                if name == "n100":
                    receiver.respond_with(respond(503))
                elif name == "n200":
                    cluster.kill(active)
                    receiver.respond_with(respond(200))
                    active = cluster.leader()
                cluster.root(active, "POST", f"kv/data/{name}", {"data": {"k": "v"}})

            def read_status():
                return cluster.root(cluster.standbys()[0], "GET", f"{PATH}/status").data

            cluster.wait(lambda: read_status()["delivered"] == len(names), "all deliveries")
            assert (read_status()["dropped"], read_status()["gaps"]) == (0, 0)
            assert list(dict.fromkeys(receiver.list_subjects())) == ["webhook/test", *names]
            assert all(is_signed_with(request, secret) for request in receiver.requests)
            assert not any(secret in node.log or receiver.url in node.log for node in cluster)

    async with WebhookReceiver() as receiver:
        await asyncio.to_thread(run, receiver)


async def test_secondary_delivers_queued_webhook_events_only_after_its_promotion(tmp_path):
    def run(receiver):
        east, west = (Cluster(tmp_path / name, 1, environment=PATIENT) for name in ("east", "west"))
        with running_sites(east, west) as sites:
            sites.link()
            sites.succeed(east, "sys/mounts/kv", {"type": "kv-v2"})
            receiver.respond_with(respond(429, Retry_After="300"), respond(200))
            sites.succeed(east, PATH, {"url": receiver.url, "event_types": "kv*"})
            sites.succeed(east, "kv/data/a", {"data": {"k": "v"}})
            east.wait(lambda: sites.succeed(east, f"{PATH}/status", method="GET").data["state"] == "failing", "a 429")
            sites.wait_until_current(east, west)
            (node,) = west  # the restart begins its duties again, now with a queue
            west.stop(node)
            west.start(node)
            sites.wait_until_current(east, west)
            assert sites.call(west, f"{PATH}/test").status >= 300
            assert receiver.list_subjects() == ["a"]
            sites.set_partitioned(True)
            sites.succeed(west, f"{DR}secondary/promote", {"force": True})
            west.wait(lambda: sites.call(west, "kv/data/b", {"data": {"k": "v"}}).status == 200, "a write")
            west.wait(lambda: receiver.list_subjects() == ["a", "a", "webhook/events-lost", "b"], "the deliveries")
            assert sites.succeed(west, f"{PATH}/status", method="GET").data["gaps"] == 1

    async with WebhookReceiver() as receiver:
        await asyncio.to_thread(run, receiver)
