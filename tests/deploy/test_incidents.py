"""Incidents of a generated cluster, on hosts with systemd and behind its HAProxy.

For each incident, the first line of `operator health` must name the cause, and the commands of the runbook that it
names must end the incident. `STRONGROOM_INCIDENTS=flood,fill_a_disk` selects incidents.
"""

import datetime as dt
import http.client
import json
import os
import re
import shutil
import ssl
import threading
import time
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from support.harness.manual import PROJECT, find_step
from support.harness.polling import wait_for
from support.servers.hosts.example_site import NODES, WORKSTATION, read_problems, upload_package, wait_until_healthy
from support.servers.hosts.network import running_network

DATA = "/var/lib/strongroom"
DETECTION_SECONDS_MAX = 30
RUNBOOKS = PROJECT / "deploy/runbooks"


class Site:
    """The cluster, with a shell for the administrator and one for the operator on call."""

    def __init__(self, network):
        self.admin = admin = network.boot(WORKSTATION, packages=["haproxy"])
        self.nodes = {name: network.boot(name) for name in NODES}
        upload_package(admin)
        admin.path("/root/seal.hcl").write_text(
            f'seal "static" {{\n  current_key_id = "1"\n  current_key = "{os.urandom(32).hex()}"\n}}\n'
        )
        export = f"export VAULT_ADDR=https://{WORKSTATION}:8200 VAULT_CACERT=/root/cluster/ca.pem"
        admin.run(
            f"{export}; dpkg -i *.deb\n"
            "strongroom operator new-cluster -package *.deb -initialize -seal-config=seal.hcl -out=cluster"
            f" -balancer={WORKSTATION} -balancer-source={admin.address} {' '.join(NODES)}"
        )
        for node in self.nodes.values():
            node.run(f"mkdir {DATA}; mount -t tmpfs -o size=4G,mode=700 tmpfs {DATA}")
        admin.run(f"printf '%s\\n' {' '.join(NODES)} | xargs -P0 -I% sh cluster/%/install.sh root@%")
        admin.run("haproxy -D -f cluster/haproxy.cfg")
        admin.wait("strongroom login -no-print -method=userpass username=admin password=@cluster/admin-password")
        admin.wait_for_voters(3)
        admin.path("/root/on-call.hcl").write_text(
            re.search(r"(?s)```hcl\n(.*?)```", (RUNBOOKS / "README.md").read_text())[1]
        )
        admin.run("strongroom policy write on-call on-call.hcl")
        token = admin.run("strongroom token create -field=token -policy=on-call")
        self.on_call = admin.open_shell("/root/on-call", VAULT_TOKEN=token)
        self.on_call.run(export)

    def detect(self, code, pattern):
        """Wait until the first line has a code and matches a pattern. Return the runbook that the entry names."""
        started_at = time.monotonic()
        entries = []

        def is_named():
            entries[:] = read_problems(self.on_call)
            print(f"{time.monotonic() - started_at:.0f} s:", [entry.split()[1] for entry in entries], flush=True)
            return entries and re.match(rf"\w+ +{code} .*{pattern}", entries[0])

        wait_for(is_named, lambda: entries, DETECTION_SECONDS_MAX)
        print(f"=== {code} after {time.monotonic() - started_at:.0f} s\n{''.join(entries)}", flush=True)
        return self.admin.path(re.search(r"Runbook: (.+)", entries[0])[1]).read_text()

    def follow(self, runbook, command, node="", **names):
        """Run one of a runbook's commands as the operator on call, with its placeholders replaced."""
        assert re.search(rf"(?m)(^|`){re.escape(command)}( +#|`|$)", runbook), command
        for name, value in names.items():
            command = command.replace(name, value)
        return self.on_call.run(f"ssh root@{node} {command}" if node else command)

    def list_standbys(self):
        nodes = json.loads(self.admin.try_run("strongroom operator members -format=json")[1])["nodes"]
        return [node["node_id"] for node in nodes if not node["active_node"]]

    def kill(self, host):
        """Kill a server, and cancel the restart that systemd schedules."""
        self.nodes[host].run("kill -KILL $(systemctl show -P MainPID strongroom); systemctl stop strongroom")

    def edit_configuration(self, host, old, new):
        file = self.nodes[host].path("/etc/strongroom/server.hcl")
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    @contextmanager
    def read_in_a_loop(self, token):
        def run():
            context = ssl.create_default_context(cafile=self.admin.path("/root/cluster/ca.pem"))
            context.check_hostname = False  # only the hosts resolve the names
            connection = http.client.HTTPSConnection(self.admin.address, 8200, context=context)
            while not is_over.is_set():
                connection.request("GET", "/v1/kv/a", headers={"X-Vault-Token": token})
                connection.getresponse().read()
            connection.close()

        is_over = threading.Event()
        thread = threading.Thread(target=run)
        with self.admin.entered_network():
            thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()


def finish_setup(site):
    site.detect("no_recovery_keys", "no root token")
    site.admin.run(
        "strongroom write sys/rotate/recovery/init secret_shares=1 secret_threshold=1\n"
        "strongroom write sys/storage/raft/snapshot-auto/config/daily interval=24h retain=2 storage_type=local"
        " local_max_space=1000000000 path_prefix=daily\n"
        "strongroom secrets enable kv; strongroom kv put kv/a value=1"
    )
    site.admin.wait(
        '[ "$(strongroom read -field=verified_result sys/storage/raft/snapshot-auto/status/daily)" = good ]'
    )


def kill_a_node(site):
    host = site.list_standbys()[0]
    site.kill(host)
    site.follow(site.detect("node_unreachable", f"{host} .*refuses connections"), "systemctl restart strongroom", host)


def lose_the_quorum(site):
    hosts = site.list_standbys()
    for host in hosts:
        site.kill(host)
    runbook = site.detect("quorum_lost", "1 of 3 voters reachable")
    for host in hosts:
        site.follow(runbook, "systemctl restart strongroom", host)


def replace_an_audit_file(site):
    host = site.list_standbys()[0]
    site.nodes[host].run("cd /var/log/strongroom; rm -f audit.log; mkdir audit.log")
    runbook = site.detect("audit_device_failing", f'{host} .*"main" cannot write')
    site.edit_configuration(host, "/audit.log", "/second.log")
    site.follow(runbook, "systemctl reload strongroom", host)


def flood(site):
    site.admin.run(
        'echo \'path "kv/*" { capabilities = ["read"] }\' | strongroom policy write read -; strongroom auth enable approle'
    )
    flooder, bystander = (
        site.admin.run(
            f"strongroom write auth/approle/role/{role} role_id={role} bind_secret_id=false token_policies=read"
            " token_bound_cidrs=192.0.2.0/24 >/dev/null\n"
            f"strongroom write -field=token auth/approle/login role_id={role}"
        )
        for role in ("loop", "other")
    )
    with site.read_in_a_loop(flooder):
        runbook = site.detect("caller_flood", 'kv/ .*The role "loop"')
        assert "loop" in site.follow(runbook, "strongroom usage callers -since=15m")
        command = "strongroom write sys/quotas/rate-limit/NAME path=MOUNT rate=20 group_by=entity_then_ip"
        site.follow(runbook, command, NAME="flood", MOUNT="kv/")
        wait_until_healthy(site.on_call)
        site.admin.run(f"for _ in 1 2 3 4 5; do VAULT_MAX_RETRIES=0 VAULT_TOKEN={bystander} strongroom read kv/a; done")
    site.follow(runbook, "strongroom delete sys/quotas/rate-limit/NAME", NAME="flood")


def seal_a_node(site):
    host = site.list_standbys()[0]
    site.admin.run(f"strongroom operator seal -address=https://{host}:8200")
    site.follow(site.detect("node_sealed", host), "systemctl restart strongroom", host)


def lose_a_machine(site):
    # Losing the local snapshot would be a second incident.
    host = next(each for each in site.list_standbys() if not list(site.nodes[each].path(DATA).glob("snapshots/*/*")))
    site.nodes[host].run("systemctl kill --signal=STOP strongroom")
    runbook = site.detect("node_unreachable", f"{host} .*sends no echo")
    site.kill(host)
    site.follow(runbook, "strongroom operator raft remove-peer NODE", NODE=host)
    site.detect("no_failure_tolerance", "2 of 2 voters healthy")
    site.nodes[host].run(f"rm -r {DATA}/*; systemctl restart strongroom")


def fill_a_disk(site):
    host = site.list_standbys()[0]
    data = site.nodes[host].path(DATA)
    for free_mib, code in ((110, "disk_filling"), (50, "disk_low")):
        site.nodes[host].run(f"mount -o remount,size={shutil.disk_usage(data).used + (free_mib << 20)} {DATA}")
        runbook = site.detect(code, f"{host} .*{DATA}")
    assert "enlarge the disk" in runbook
    site.nodes[host].run(f"mount -o remount,size=4G {DATA}")


def let_a_certificate_expire(site):
    host = site.list_standbys()[0]
    file = site.nodes[host].path("/etc/strongroom/tls.pem")
    old = x509.load_pem_x509_certificate(file.read_bytes())
    now = dt.datetime.now(dt.UTC)
    validity = now - dt.timedelta(days=360), now + dt.timedelta(days=5)
    builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), 1, *validity, list(old.extensions))
    key = serialization.load_pem_private_key(site.admin.path("/root/cluster/ca.key").read_bytes(), None)
    file.write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
    site.nodes[host].run("systemctl reload strongroom")
    runbook = site.detect("certificate_expiring", f"{host} .*expires in 5 days")
    file.write_bytes(old.public_bytes(serialization.Encoding.PEM))
    site.follow(runbook, "systemctl reload strongroom", host)


def let_an_issuer_expire(site):
    site.admin.run(
        "strongroom secrets enable -max-lease-ttl=87600h -path=root pki\n"
        "strongroom write root/root/generate/internal common_name=a issuer_name=first key_type=ec ttl=240h\n"
        "strongroom write root/roles/web allow_any_name=true ttl=720h"
    )
    runbook = site.detect("issuer_expiring", 'root/ .*"first" expires in 10 days')
    page = runbook.partition("## Renew the root CA")[2]
    site.admin.run("".join(re.findall(r"(?s)```sh\n(.*?)```", page)))  # only an administrator may change an engine


def rotate_audit_files_too_fast(site):
    host = site.list_standbys()[0]
    site.edit_configuration(host, '"268435456"', '"2000"')
    site.nodes[host].run("systemctl reload strongroom")
    site.admin.run(f"for _ in 1 2 3 4 5 6 7 8; do strongroom read -address=https://{host}:8200 kv/a; done")
    runbook = site.detect("audit_history_short", f"{host} .*instead of 30 days")
    site.edit_configuration(host, '"2000"', '"268435456"')
    site.follow(runbook, "systemctl reload strongroom", host)


def lose_an_audit_receiver(site):
    site.admin.run("strongroom audit enable socket address=127.0.0.1:9 skip_test=true; strongroom read kv/a")
    runbook = site.detect("audit_device_failing", '"socket" cannot write')
    site.follow(runbook, "strongroom audit disable PATH", PATH="socket")
    directory = f"{DATA}/audit/undelivered"
    runbook = site.detect("audit_undelivered", directory)
    assert "strongroom audit verify FILE" in runbook
    for host, node in site.nodes.items():
        for file in node.path(directory).glob("*"):  # only an administrator may verify it
            site.admin.run(f"scp root@{host}:{directory}/{file.name} {host}.log")
            site.admin.wait(f"strongroom audit verify {host}.log")  # a new chain is anchored after a few seconds
            file.unlink()


def lose_a_webhook_receiver(site):
    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(204)
            self.end_headers()

    site.admin.run(
        "strongroom write sys/events/webhooks/chat url=http://127.0.0.1:9000 event_types='*'; sleep 2\n"
        "strongroom kv put kv/a value=2"
    )
    runbook = site.detect("webhook_failing", '"chat"')
    assert "refused" in site.follow(runbook, "strongroom read sys/events/webhooks/NAME/status", NAME="chat")
    with ExitStack() as stack:
        for node in site.nodes.values():
            with node.entered_network():
                receiver = stack.enter_context(TCPServer(("127.0.0.1", 9000), Receiver))
            threading.Thread(target=receiver.serve_forever).start()
            stack.callback(receiver.shutdown)
        wait_until_healthy(site.on_call)
        site.admin.run("strongroom delete sys/events/webhooks/chat")


def restart_rotate_and_drill(site):
    for host in NODES:
        site.nodes[host].run("systemctl restart strongroom")
        site.admin.wait(f"strongroom status -address=https://{host}:8200")
        wait_until_healthy(site.on_call)
    site.admin.run("strongroom operator rotate; strongroom write -f sys/storage/raft/authority")
    site.admin.wait('[ "$(strongroom read -format=json sys/storage/raft/authority | grep -c signs)" = 1 ]')
    wait_until_healthy(site.on_call)
    site.admin.wait('[ "$(strongroom read -field=ready sys/drill)" = true ]')
    site.admin.run_step(find_step(PROJECT / "docs/operations/failover-drills.md", "drill silence"))


STEPS = (
    finish_setup, kill_a_node, lose_the_quorum, replace_an_audit_file, flood, seal_a_node, lose_a_machine, fill_a_disk,
    let_a_certificate_expire, let_an_issuer_expire, rotate_audit_files_too_fast, lose_an_audit_receiver,
    lose_a_webhook_receiver, restart_rotate_and_drill,
)  # fmt: skip


@pytest.mark.slow
@pytest.mark.timeout(2400)
def test_health_names_each_incident_and_its_runbook_ends_it():
    selected = set(os.environ.get("STRONGROOM_INCIDENTS", "all").split(","))
    with running_network() as network:
        site = Site(network)
        for step in STEPS:
            if step is finish_setup or {step.__name__, "all"} & selected:
                step(site)
                wait_until_healthy(site.on_call)
