"""A listener whose certificate is signed by a mount of its own cluster."""

import asyncio
import datetime as dt
import json
import signal
import socket
import ssl
import stat
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from structlog.testing import capture_logs
from support.harness.node import running_node
from support.samples.pki import HIERARCHIES, create_issuer
from support.servers.server import START_SECONDS_MAX, free_port, running_production

from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.options import ServerOptions
from strongroom_node.config.report import ConfigInvalid
from strongroom_node.server.certificates import (
    ListenerCertificateRenewer,
    compute_check_delay,
    create_bootstrap_certificate,
    is_renewal_due,
)
from strongroom_node.server.development import build_san, create_certificate_builder
from strongroom_node.server.plan import load_server_plan

MINUTE = 60.0


def build_certificate(*names, issuer="CA", not_before=0.0, not_after=3 * MINUTE, signer=None):
    key = ec.generate_private_key(ec.SECP256R1())
    name, other = (x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)]) for text in ("node", issuer))
    builder = create_certificate_builder(name, other, key, key, dt.datetime.now(dt.UTC), is_ca=False)
    builder._not_valid_before, builder._not_valid_after = (
        dt.datetime.fromtimestamp(timestamp, dt.UTC).replace(tzinfo=None) for timestamp in (not_before, not_after)
    )
    if names:
        alternatives = x509.SubjectAlternativeName([build_san(name) for name in names])
        builder = builder.add_extension(alternatives, critical=False)
    return builder.sign(signer or key, hashes.SHA256())


def test_renewal_is_due_after_two_thirds_of_the_validity_or_if_the_sans_differ():
    current = build_certificate("a.example.com", "127.0.0.1")
    names = ["127.0.0.1", "a.example.com"]
    assert not is_renewal_due(current, names, 2 * MINUTE - 1)
    assert is_renewal_due(current, names, 2 * MINUTE)
    assert is_renewal_due(current, names, 9 * MINUTE)
    assert is_renewal_due(current, ["a.example.com"], 0.0)
    assert not is_renewal_due(current, [], 0.0)
    assert is_renewal_due(build_certificate(issuer="node"), [], 0.0)
    other_key = ec.generate_private_key(ec.SECP256R1())
    assert not is_renewal_due(build_certificate(issuer="node", signer=other_key), [], 0.0)
    assert is_renewal_due(build_certificate(), names, 0.0)
    assert compute_check_delay(current) == 3.0
    assert compute_check_delay(build_certificate(not_after=6.0)) == 0.25
    assert compute_check_delay(build_certificate(not_after=1e6)) == MINUTE


def test_tls_pki_path_requires_a_storage_with_a_path(tmp_path):
    file = tmp_path / "server.hcl"
    file.write_text(
        'storage "inmem" {}\nlistener "tcp" { tls_pki_path = "pki/sign/node" tls_pki_names = ["a.example.com"] }'
    )
    with pytest.raises(
        ConfigInvalid, match=r"listener 127.0.0.1:8200: tls_pki_path requires a storage backend with a path"
    ):
        load_server_plan(ServerOptions(config_paths=(str(file),)), {})


@pytest.fixture
async def core():
    """A node that signs certificates for its listeners."""
    async with running_node() as node:
        await node.request("update", "sys/mounts/pki", type="pki")
        await node.request("update", "pki/root/generate/internal", common_name="Root", key_type="ec", ttl="700h")
        await node.request("update", "pki/roles/node", allow_any_name=True, key_type="ec", ttl="24h")
        await node.policy("listener", 'path "+/sign/node" { capabilities = ["create", "update"] }')
        yield node.core


@pytest.fixture
def config(tmp_path):
    file = str(tmp_path / "data" / "listener.pem")
    return ListenerConfig(
        type="tcp", address="127.0.0.1:8200", tls_pki_path="pki/sign/node", tls_pki_names=("localhost",),
        tls_cert_file=file, tls_key_file=file,
    )  # fmt: skip


async def wait_for_renewal(core, *configs):
    """Wait until a certificate is renewed, and return that of the last listener."""
    done = asyncio.Event()
    task = asyncio.create_task(
        ListenerCertificateRenewer(core, lambda: done.set() or True, core.now).run(lambda: configs)
    )
    try:
        async with asyncio.timeout(60):
            await done.wait()
    finally:
        task.cancel()
    return x509.load_pem_x509_certificate(Path(configs[-1].tls_cert_file).read_bytes())


@pytest.mark.parametrize("remaining_slice", [None, slice(0), slice(300), slice(300, None)])
async def test_deleted_or_corrupt_certificate_file_is_recreated(core, config, tmp_path, remaining_slice):
    file = tmp_path / "data" / "listener.pem"
    file.parent.mkdir()

    def corrupt_file():
        if remaining_slice is None:
            file.unlink()
        else:
            file.write_bytes(file.read_bytes()[remaining_slice])

    create_bootstrap_certificate(config)
    corrupt_file()
    create_bootstrap_certificate(config)  # as at startup
    assert b"KEY-----\n-----BEGIN CERTIFICATE" in file.read_bytes()
    corrupt_file()
    assert (await wait_for_renewal(core, config)).issuer.rfc4514_string() == "CN=Root"


@pytest.mark.parametrize("hierarchy", HIERARCHIES)
async def test_listener_certificate_includes_the_chain_for_every_issuer_type(config, tmp_path, hierarchy):
    (tmp_path / "data").mkdir()
    async with running_node() as node:

        async def write(path, fields):
            return (await node.request("update", f"pki/{path}", **fields)).data

        await node.request("update", "sys/mounts/pki", type="pki")
        issuer = x509.load_pem_x509_certificate((await create_issuer(write, hierarchy)).encode())
        await write("roles/node", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})
        await node.policy("listener", 'path "pki/sign/node" { capabilities = ["update"] }')
        await wait_for_renewal(node.core, config)
        chain = x509.load_pem_x509_certificates((tmp_path / "data" / "listener.pem").read_bytes())
        assert not is_renewal_due(chain[0], config.tls_pki_names, node.core.now())
    chain[0].verify_directly_issued_by(issuer)
    assert chain[1:] == ([] if hierarchy == "root" else [issuer]), "clients have the root already"


@pytest.mark.guarantee(label="G30")
async def test_listener_gets_no_certificate_from_a_path_outside_its_policy(core, config, tmp_path):
    (tmp_path / "data").mkdir()
    with capture_logs() as logs:
        await wait_for_renewal(core, replace(config, address="greedy", tls_pki_path="pki/sign/admin"), config)
    (failure,) = (entry for entry in logs if entry["event"] == "certificate was not renewed")
    assert failure["listener"] == "greedy"
    assert "policy" in failure["reason"] or "permission denied" in failure["reason"]


async def test_failed_renewal_does_not_block_other_listeners(core, config, tmp_path):
    (tmp_path / "data").mkdir()
    missing_directory = replace(config, address="lost", tls_cert_file=str(tmp_path / "gone" / "listener.pem"))
    wrong_path = replace(config, address="wrong", tls_pki_path="secret/sign/node")
    with capture_logs() as logs:
        await wait_for_renewal(core, missing_directory, wrong_path, config)
    failures = {entry["listener"]: entry["reason"] for entry in logs if entry["event"] == "certificate was not renewed"}
    assert failures == {
        "lost": f"[Errno 2] No such file or directory: '{missing_directory.tls_cert_file}.new'",
        "wrong": "secret/sign/node returned no certificate",
    }


@pytest.mark.parametrize("loop_iterations", range(4))
async def test_renewer_stops_when_cancelled_right_after_a_wakeup(core, loop_iterations):
    renewal = ListenerCertificateRenewer(core, lambda: True)
    task = asyncio.create_task(renewal.run(list))
    await asyncio.sleep(0)
    renewal.wake()
    for _ in range(loop_iterations):
        await asyncio.sleep(0)
    task.cancel()
    done, _ = await asyncio.wait([task], timeout=10)
    task.cancel()
    assert done


def fetch_certificate(port, context):
    """Return the DER certificate that a new connection receives. Raise `SSLError` if it is not trusted."""
    with (
        socket.create_connection(("127.0.0.1", port), timeout=60) as plain,
        context.wrap_socket(plain, server_hostname="localhost") as secured,
    ):
        secured.sendall(b"GET /v1/sys/seal-status HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert secured.recv(12) == b"HTTP/1.1 200"
        return secured.getpeercert(binary_form=True)


@pytest.mark.integration
def test_certificate_is_issued_renewed_under_load_and_reused_while_sealed(tmp_path):
    port = free_port()
    listener = f"""
listener "tcp" {{
  address       = "127.0.0.1:{port}"
  tls_pki_path  = "pki/sign/node"
  tls_pki_names = ["localhost", "127.0.0.1"]
}}
disable_mlock = true
"""
    unverified = ssl._create_unverified_context()
    file = tmp_path / "data" / f"listener-127.0.0.1-{port}.pem"
    with running_production(tmp_path, listener) as server:
        token = ""

        def write(path, **fields):
            request = urllib.request.Request(
                f"{server.address}/v1/{path}", json.dumps(fields).encode(), {"X-Vault-Token": token}, method="PUT"
            )
            with urllib.request.urlopen(request, timeout=60) as response:
                return json.loads(response.read() or b"{}")

        first = fetch_certificate(port, unverified)
        init_result = write("sys/init", secret_shares=1, secret_threshold=1)
        write("sys/unseal", key=init_result["keys_base64"][0])
        token = init_result["root_token"]
        write("sys/mounts/pki", type="pki")
        root = write("pki/root/generate/internal", common_name="Root", key_type="ec", ttl="700h")["data"]["certificate"]
        write(
            "pki/roles/node", allowed_domains="localhost", allow_bare_domains=True, key_type="ec", ttl=20,
            not_before_duration=60,  # so that each certificate is due for renewal at once, but stays valid long enough
        )  # fmt: skip
        write("sys/policies/acl/listener", policy='path "pki/sign/node" { capabilities = ["update"] }')
        server.process.send_signal(signal.SIGHUP)  # otherwise the next check could take a minute
        deadline = time.monotonic() + START_SECONDS_MAX
        while fetch_certificate(port, unverified) == first:
            assert time.monotonic() < deadline, server.log

        verifying = ssl.create_default_context(cadata=root)

        def collect_certificates(_number):
            certificates = set()
            while time.monotonic() < deadline and len(certificates) < 2:
                certificates.add(fetch_certificate(port, verifying))
            return certificates

        with ThreadPoolExecutor(2) as clients:
            certificates = set.union(*clients.map(collect_certificates, range(2)))
        assert len(certificates) >= 2
        assert "certificate was not renewed" not in server.log.split("configuration reloaded")[-1]
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    last = x509.load_pem_x509_certificate(file.read_bytes())
    with running_production(tmp_path, listener):
        assert x509.load_der_x509_certificate(fetch_certificate(port, unverified)) == last
