"""The engine `pki-external-ca` in real clusters with TLS, against Pebble and Knot."""

import asyncio
import socket
import ssl
import subprocess
import threading
import time
from contextlib import ExitStack, contextmanager
from urllib.parse import urlencode

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from support.harness.clients.agents import Application, agent_process
from support.harness.clusters.cluster import Cluster
from support.harness.clusters.database_cluster import running_storage
from support.harness.clusters.sites import running_sites
from support.harness.polling import wait_for
from support.servers.public_ca import zone
from support.servers.public_ca.pebble import EAB_KEY_ID, EAB_MAC_KEY, Pebble
from support.servers.relay import Relay
from support.servers.server import free_port, stop

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.loopback_only, pytest.mark.timeout(600)]

ZONE = zone.ZONE
NAME = f"www.{ZONE}"


class CARelay(Relay):
    """Relays to Pebble in a thread of its own. Once `should_drop` returns True, it closes every connection."""

    def __init__(self, port):
        super().__init__(port)
        self.should_drop = lambda: False
        self.dropped = 0

    async def _pass(self, reader, writer):
        while data := await reader.read(65536):
            if self.should_drop():
                self.dropped += 1
                return
            writer.write(data)
            await writer.drain()


@contextmanager
def running_relay(port):
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    relay = CARelay(port)
    try:
        asyncio.run_coroutine_threadsafe(relay.open(), loop).result()
        yield relay
    finally:
        asyncio.run_coroutine_threadsafe(relay.close(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


class Setup:
    """A cluster, the zone, and Pebble behind a relay. Requests go to a standby, if there is one."""

    def __init__(self, stack, pebble, knot, folder):
        self.stack, self.folder, self._pebble = stack, folder, pebble
        self.mount = "public"
        stack.enter_context(zone.running_zone(knot, folder))

    def start_ca(self, **options):
        self.ca = self.stack.enter_context(Pebble(self._pebble, self.folder, needs_eab=True, **options))
        self.relay = self.stack.enter_context(running_relay(self.ca.port))

    def start_cluster(self, count=3, storage="raft", prefix=()):
        stanza = self.stack.enter_context(running_storage(storage))
        self.cluster = Cluster(self.folder / "cluster", count, storage=stanza, tls="required")
        self.stack.callback(self.cluster.close)
        for node in self.cluster:
            node.prefix = prefix
        self.cluster.bootstrap()

    def request(self, method, path, body=None):
        leader = self.cluster.leader()
        node = next((node for node in self.cluster.running() if node is not leader), leader)
        return node.request(method, path, body, self.cluster.token)

    def call(self, method, path, **fields):
        reply = self.request(method, f"{self.mount}/{path}", fields or None)
        assert reply.status in {200, 204}, reply.raw
        return reply.body and reply.data

    def configure(self, **role_fields):
        namespace, slash, name = self.mount.rpartition("/")
        if namespace:
            assert self.request("POST", f"sys/namespaces/{namespace}").status == 200
        path = f"{namespace}{slash}sys/mounts/{name}"
        wait_for(lambda: self.request("POST", path, {"type": "pki-external-ca"}).status == 204)  # the format rises
        account = {"directory_url": f"https://{self.relay.address}/dir", "trusted_ca": self.ca.listener_ca_pem}
        self.call("POST", "config/acme-account/main", **account, eab_kid=EAB_KEY_ID, eab_key=EAB_MAC_KEY)
        provider = {"nameserver": zone.PRIMARY, "tsig_key_name": zone.TSIG_KEY_NAME, "tsig_secret": zone.TSIG_SECRET}
        self.call("POST", "config/dns/rfc2136/knot", **provider, identifiers=[ZONE, f"*.{ZONE}"])
        role = {"allowed_domains": ZONE, "allowed_domain_options": "bare_domains,subdomains,wildcards"}
        self.call("POST", "role/web", acme_account_name="main", **role, **role_fields)

    def order(self, *identifiers):
        return self.call("POST", "role/web/new-order", identifiers=identifiers or [NAME])["order_id"]

    def wait_for_certificate(self, order_id):
        """Return the certificate of an order, whose key must match."""

        def read_status():
            return self.call("GET", f"role/web/order/{order_id}/status")

        wait_for(lambda: read_status()["order_status"] in {"completed", "error"}, read_status, 120)
        data = self.call("GET", f"role/web/order/{order_id}/fetch-cert")
        certificate = x509.load_pem_x509_certificate(data["certificate"].encode())
        assert load_pem_private_key(data["private_key"].encode(), None).public_key() == certificate.public_key()
        return certificate

    def read_cached(self, *identifiers):
        query = urlencode({"identifiers": ",".join(identifiers or [NAME])})
        return self.request("GET", f"{self.mount}/role/web/cached?{query}")

    def list_problems(self):
        return self.request("GET", "sys/problems").raw.decode()


@pytest.fixture
def setup(pebble, knot, tmp_path):
    with ExitStack() as stack:
        yield Setup(stack, pebble, knot, tmp_path)


@pytest.mark.parametrize("storage", ["raft", "postgresql"])
def test_wildcard_is_ordered_restored_and_revoked_in_a_namespace_through_a_standby(setup, storage):
    setup.start_ca(PEBBLE_WFE_NONCEREJECT="30")
    setup.start_cluster(storage=storage)
    setup.mount = "shop/public"
    setup.configure()
    forbidden = setup.request("POST", "shop/public/role/web/new-order", {"identifiers": "other.test"})
    assert (forbidden.status, setup.ca.count_orders()) == (400, 0)

    record, names = f"_acme-challenge.{ZONE}", (ZONE, f"*.{ZONE}")
    zone.add_txt_record(record, "foreign")
    order_id = setup.order(*names)
    certificate = setup.wait_for_certificate(order_id)
    wait_for(lambda: zone.query_zone(record) == {"foreign"})

    snapshot = setup.cluster.root(setup.cluster.leader(), "GET", "sys/storage/raft/snapshot").raw
    setup.call("DELETE", "role/web")
    setup.cluster.root(setup.cluster.leader(), "POST", "sys/storage/raft/snapshot", snapshot)
    wait_for(lambda: setup.read_cached(*names).status == 200)
    setup.call("POST", f"role/web/order/{order_id}/revoke", reason="superseded")
    assert (setup.ca.fetch_status(certificate.serial_number), setup.read_cached(*names).status) == ("Revoked", 404)
    setup.call("POST", "config/acme-account/main/rotate-key", key_type="rsa-2048")
    setup.wait_for_certificate(setup.order(*names))
    assert (setup.ca.count_orders(), setup.ca.count_certificates()) == (2, 2)
    assert not any(
        secret in node.log for node in setup.cluster for secret in (zone.TSIG_SECRET, EAB_MAC_KEY, "PRIVATE")
    )


def test_delegated_challenge_is_written_at_its_target(setup):
    resolv_conf = setup.folder / "resolv.conf"
    resolv_conf.write_text(f"nameserver {zone.SECONDARY}\n")
    script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'
    setup.start_ca()
    setup.start_cluster(1, prefix=("unshare", "--mount", "sh", "-c", script, str(resolv_conf)))
    setup.configure()
    setup.call("POST", "config/dns/rfc2136/knot", identifiers=f"*.acme.{ZONE}")
    setup.wait_for_certificate(setup.order(zone.DELEGATED_NAME))
    wait_for(lambda: not zone.query_zone(zone.DELEGATION_TARGET))


def test_leader_that_is_killed_after_ordering_validation_or_issuance_leaves_one_certificate(setup):
    setup.start_ca()
    setup.start_cluster()
    setup.configure()
    for number, event in enumerate(("Added order ", "set VALID by completed challenge", "Issued certificate serial")):
        offset = len(setup.ca.read_log())
        setup.relay.dropped = 0
        setup.relay.should_drop = lambda event=event, offset=offset: event in setup.ca.read_log()[offset:]
        leader = setup.cluster.leader()
        order_id = setup.order(name := f"host{number}.{ZONE}")
        wait_for(lambda: setup.relay.dropped, setup.ca.read_log)
        setup.cluster.kill(leader)
        setup.relay.should_drop = lambda: False
        setup.wait_for_certificate(order_id)
        assert setup.ca.count_certificates() == number + 1
        wait_for(lambda name=name: not zone.query_zone(f"_acme-challenge.{name}"))
        setup.cluster.start(leader)
        wait_for(lambda leader=leader: setup.cluster.health(leader) in {200, 429})
    assert setup.ca.count_orders() == 4  # the first response was lost, and Pebble reuses no order


def test_haproxy_that_the_agent_feeds_serves_a_valid_certificate_through_three_renewals(setup, haproxy):
    setup.start_ca(lifetime_seconds=30)
    setup.start_cluster()
    node, port = setup.cluster.leader(), free_port()
    app = Application(node.address, setup.cluster.token, setup.folder / "web", ca_cert=str(setup.cluster.ca_file))
    setup.mount = app.name
    setup.configure(auto_renew=True)
    setup.wait_for_certificate(setup.order())

    pid_file, configuration = app.directory / "haproxy.pid", app.directory / "haproxy.cfg"
    configuration.write_text(
        "defaults\n mode http\n timeout client 5s\n"
        f"frontend web\n bind 127.0.0.1:{port} ssl crt {app.directory}/web.pem\n http-request return status 200\n"
    )
    secret = f"{app.name}/role/web/cached?identifiers={NAME}&certificate_format=pem_bundle"
    contents = (
        f'{{{{ with secret "{secret}" }}}}{{{{ .Data.certificate }}}}\n{{{{ .Data.private_key }}}}\n{{{{ end }}}}'
    )
    template = app.template("web.pem", contents, f'command = "test ! -e {pid_file} || kill -USR2 $(cat {pid_file})"')
    interval = 'template_config {\n static_secret_render_interval = "1s"\n}\n'
    with agent_process(app.configure(interval, template)) as agent:
        agent.wait_for(lambda: app.read("web.pem"))
        command = [haproxy.program, "-W", "-f", configuration, "-p", pid_file]
        setup.stack.callback(stop, subprocess.Popen(command, env=haproxy.environment, stderr=subprocess.DEVNULL))
        wait_for(pid_file.exists)
        context, served = ssl.create_default_context(cadata=setup.ca.fetch_root()), set()
        context.verify_flags = ssl.VERIFY_DEFAULT

        def shake_hands():
            with context.wrap_socket(socket.create_connection(("127.0.0.1", port)), server_hostname=NAME) as connection:
                served.add(connection.getpeercert()["serialNumber"])
            return len(served) == 4

        wait_for(shake_hands, agent.log, 120)
    assert setup.ca.count_orders() == 4


def test_outage_of_the_ca_is_reported_before_expiry_and_renewal_resumes(setup):
    setup.start_ca(lifetime_seconds=80)
    setup.start_cluster()
    setup.configure(auto_renew=True)
    certificate = setup.wait_for_certificate(order_id := setup.order())
    setup.relay.should_drop = lambda: True
    assert "public_certificate_expiring" not in setup.list_problems()
    wait_for(lambda: "public_certificate_expiring" in setup.list_problems(), setup.list_problems, 120)
    assert time.time() < certificate.not_valid_after_utc.timestamp()
    assert setup.read_cached().data["order_id"] == order_id
    assert 0 < setup.relay.dropped <= 12  # at most six attempts in 27 s, each of which is repeated once
    setup.relay.should_drop = lambda: False
    wait_for(lambda: setup.ca.count_certificates() == 2, setup.ca.read_log, 120)
    wait_for(lambda: "public_certificate_expiring" not in setup.list_problems())
    assert setup.read_cached().data["order_id"] != order_id


def test_secondary_site_orders_nothing_until_it_is_promoted(setup):
    setup.start_ca(lifetime_seconds=30)
    east, west = (Cluster(setup.folder / name, 1) for name in ("east", "west"))
    with running_sites(east, west) as sites:
        sites.link()
        setup.cluster = east
        setup.configure(auto_renew=True)
        certificate = setup.wait_for_certificate(setup.order())
        sites.wait_until_current(east, west)
        sites.succeed(east, "sys/replication/dr/primary/demote")
        assert sites.call(west, "public/role/web/new-order", {"identifiers": NAME}).status >= 300
        count = setup.ca.count_orders()
        wait_for(lambda: time.time() > certificate.not_valid_after_utc.timestamp())
        assert setup.ca.count_orders() == count
        sites.succeed(west, "sys/replication/dr/secondary/promote")
        setup.cluster = west
        wait_for(lambda: setup.read_cached().status == 200, setup.ca.read_log, 120)
