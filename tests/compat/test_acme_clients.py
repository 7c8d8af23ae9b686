"""Third-party ACME clients behind a round-robin load balancer. All traffic stays on loopback.

The clients are not development dependencies. `make full AREA=acme` builds them and sets two variables:
`STRONGROOM_CERTBOT` is a program, and `STRONGROOM_ACME_CLIENTS` is a directory with `lego`, `instant` and `node/`.
"""

import asyncio
import itertools
import os
import shutil
import socket
import ssl
from base64 import urlsafe_b64encode
from contextlib import asynccontextmanager, nullcontext
from hashlib import sha256
from pathlib import Path

import pytest
from aiohttp import ClientSession, web
from cryptography import x509
from support.fakes.acme import FakeWebServer, running_dns
from support.harness.clusters.cluster import SHAMIR, Cluster, Node, running_cluster
from support.servers.hsms import running_hsm
from support.servers.loopback import LoopbackServer
from support.servers.server import clean_environment

from strongroom_node.server.development import CA_FILE, CERTIFICATE_FILE, KEY_FILE, generate_certificates

pytestmark = [pytest.mark.slow, pytest.mark.sweep, pytest.mark.timeout(180)]

CERTBOT = os.environ.get("STRONGROOM_CERTBOT") or shutil.which("certbot")
CLIENTS = Path(os.environ.get("STRONGROOM_ACME_CLIENTS") or "/nowhere")
HOST = "127.0.0.2"  # validation connects to ports 80 and 443, so the web server gets its own address
NAMES = ("a.example.com", "b.example.com")
HEADERS = ["Link", "Location", "Replay-Nonce"]


def can_listen() -> bool:
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((HOST, 80))
        except OSError:
            return False
    return True


needs_port = pytest.mark.skipif(not can_listen(), reason=f"NOBODY MAY LISTEN at {HOST}:80: no client was tried")


@asynccontextmanager
async def balanced(addresses: list[str], folder: Path):
    """Run a round-robin load balancer with the TLS files in `folder`. Yield its address and all response statuses."""
    turns, statuses = itertools.cycle(addresses), []

    async def pass_on(request: web.Request) -> web.Response:
        url, body = next(turns) + request.raw_path, await request.read()
        headers = {name: value for name, value in request.headers.items() if name.lower() == "content-type"}
        async with session.request(request.method, url, data=body, headers=headers, allow_redirects=False) as response:
            statuses.append((request.method, request.path, response.status))
            kept = {name: response.headers[name] for name in (*HEADERS, "Content-Type") if name in response.headers}
            return web.Response(status=response.status, body=await response.read(), headers=kept)

    app = web.Application()
    app.router.add_route("*", "/{rest:.*}", pass_on)
    runner = web.AppRunner(app)
    async with ClientSession() as session:
        await runner.setup()
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(folder / CERTIFICATE_FILE, folder / KEY_FILE)
        site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context)
        await site.start()
        try:
            yield f"https://127.0.0.1:{runner.addresses[0][1]}", statuses
        finally:
            await runner.cleanup()


def is_written(cluster: Cluster, node: Node, path: str, fields: dict[str, object]) -> bool:
    response = node.request("POST", path, fields, cluster.token)
    return response.status < 300 or "path is already in use" in str(response.body)


@pytest.fixture
def hsm(request, tmp_path, monkeypatch):
    """Return the service that holds the CA's key, or None for a key in the mount."""
    name = getattr(request, "param", "internal")
    with nullcontext() if name == "internal" else running_hsm(name, tmp_path, monkeypatch) as hsm:
        yield hsm


def list_root_requests(hsm):
    root = {"common_name": "R", "ttl": "700h"}
    if hsm is None:
        return [("pki/root/generate/internal", {**root, "key_type": "ec"})]
    return [
        ("sys/external-keys/configs/hsm", hsm.config),
        ("sys/external-keys/configs/hsm/keys/ca", hsm.create_key("ca", "p256")),
        ("sys/external-keys/configs/hsm/keys/ca/grants/pki", {}),
        ("pki/root/generate/kms", {**root, "external_key_ref": "hsm:ca"}),
    ]


@pytest.fixture
async def server(tmp_path, hsm):
    """Run three nodes with a CA that requires an external account binding, which `bind` creates."""
    generate_certificates(str(tmp_path / "tls"), [])
    async with running_dns() as (names, resolver):
        names.addresses = dict.fromkeys(NAMES, HOST)
        options = {} if hsm is None else hsm.cluster_options
        with running_cluster(tmp_path / "cluster", seal=SHAMIR, plan=(1, 1), **options) as cluster:
            async with balanced([node.address for node in cluster], tmp_path / "tls") as (address, statuses):
                node = cluster.standbys()[0]
                acme = {
                    "enabled": True,
                    "dns_resolver": resolver,
                    "validation_cidrs": f"{HOST}/32",
                    "eab_policy": "always-required",
                }
                for path, fields in (
                    ("sys/mounts/pki", {"type": "pki", "config": {"allowed_response_headers": HEADERS}}),
                    *list_root_requests(hsm),
                    ("pki/roles/web", {"allowed_domains": "example.com", "allow_subdomains": True, "key_type": "any"}),
                    ("pki/config/cluster", {"path": f"{address}/v1/pki"}),
                    ("pki/config/acme", acme),
                ):
                    # On a busy machine the cluster may hold another election, which leaves the outcome of a write
                    # unknown.
                    cluster.wait(lambda path=path, fields=fields: is_written(cluster, node, path, fields), path)
                names.resolver = resolver
                names.directory = f"{address}/v1/pki/roles/web/acme/directory"
                names.bind = lambda: cluster.root(node, "POST", "pki/roles/web/acme/new-eab").data
                names.revoked = lambda: str(cluster.root(node, "GET", "pki/certs/revoked?list=true")).replace(":", "")
                yield names
                assert [each for each in statuses if each[2] >= 400] == []


def environment(folder: Path) -> dict[str, str]:
    """Return an environment in which each client trusts the load balancer and queries only the test's DNS server."""
    names = ("REQUESTS_CA_BUNDLE", "LEGO_CA_CERTIFICATES", "NODE_EXTRA_CA_CERTS")
    trust = dict.fromkeys(names, str(folder / "tls" / CA_FILE))
    return clean_environment(folder, {**trust, "LEGO_DISABLE_CNAME_SUPPORT": "true"})


async def finished(process: asyncio.subprocess.Process, log: str = "") -> str:
    """Return the remaining output of a process, which must exit successfully."""
    try:
        printed, _ = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    assert process.returncode == 0, log + printed.decode()
    return printed.decode()


async def run(folder: Path, *words: str) -> None:
    places = [f"--{name}-dir={folder / name}" for name in ("config", "work", "logs")]
    process = await asyncio.create_subprocess_exec(
        CERTBOT, words[0], "-n", *places, *words[1:], env=environment(folder), stdout=-1, stderr=-2
    )
    await finished(process)


@needs_port
@pytest.mark.skipif(CERTBOT is None, reason="NO CERTBOT: ACME was tried with a client of our own only")
@pytest.mark.parametrize("hsm", ["internal", "softhsm", "transit"], indirect=True)
async def test_certbot_obtains_a_certificate_with_external_account_binding(server, tmp_path):
    binding = server.bind()
    directory = f"--server={server.directory}"
    web_server = ["--standalone", f"--http-01-address={HOST}", "--agree-tos", "--register-unsafely-without-email"]
    web_server += [f"--eab-kid={binding['id']}", f"--eab-hmac-key={binding['key']}"]
    await run(tmp_path, "certonly", directory, *web_server, *(f"-d={name}" for name in NAMES))
    live = tmp_path / "config/live/a.example.com"
    first = x509.load_pem_x509_certificate((live / "cert.pem").read_bytes())
    await run(tmp_path, "renew", "--force-renewal", "--no-random-sleep-on-renew")
    second = x509.load_pem_x509_certificate((live / "cert.pem").read_bytes())
    assert first.serial_number != second.serial_number
    sans = second.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert tuple(sans.get_values_for_type(x509.DNSName)) == NAMES
    await run(tmp_path, "revoke", directory, f"--cert-path={live / 'cert.pem'}", "--no-delete-after-revoke")
    assert f"{second.serial_number:040x}" in server.revoked()


async def play(server, folder: Path, *command: str | Path) -> x509.Certificate:
    """Run a client, and publish the challenge responses that it requests."""
    process = await asyncio.create_subprocess_exec(*command, stdin=-1, stdout=-1, stderr=-2, env=environment(folder))
    site, log = FakeWebServer(), []
    async with LoopbackServer(site.serve, 80, HOST):
        while (line := (await process.stdout.readline()).decode()) not in {"done\n", ""}:
            if not line.startswith("prove "):
                log.append(line)
                continue
            _, kind, name, token, proof = line.split()
            if kind == "dns-01":
                digest = urlsafe_b64encode(sha256(proof.encode()).digest()).rstrip(b"=")
                server.texts[f"_acme-challenge.{name}"] = digest.decode()
            else:
                site.files[f"/.well-known/acme-challenge/{token}"] = proof
            process.stdin.write(b"\n")
        rest = await finished(process, "".join(log))
    assert line == "done\n", "".join(log)
    return x509.load_pem_x509_certificates(rest.encode())[0]


@needs_port
@pytest.mark.skipif(not CLIENTS.exists(), reason="NO ACME CLIENTS: `make full AREA=acme` builds and tries three")
async def test_acme_libraries_obtain_certificates(server, tmp_path):
    ca = tmp_path / "tls" / CA_FILE
    for program, more in (
        (["lego"], ["http-01", server.resolver]),
        (["lego"], ["dns-01", server.resolver]),
        (["lego"], ["tls-alpn-01", server.resolver]),
        (["instant"], [ca]),
        (["node", "node/main.js"], []),
    ):
        binding = server.bind()
        command = [CLIENTS / program[0]] if len(program) == 1 else [program[0], CLIENTS / program[1]]
        certificate = await play(
            server, tmp_path, *command, server.directory, binding["id"], binding["key"], NAMES[0], *more
        )
        sans = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert sans.get_values_for_type(x509.DNSName) == [NAMES[0]]
        assert f"{certificate.serial_number:040x}" in server.revoked(), "which is the last thing that each of them does"
