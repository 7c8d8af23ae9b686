"""Schemathesis generates invalid requests from our OpenAPI document. A server error or a timeout fails the test.

`make fuzz` runs a fixed form, and then random inputs for `STRONGROOM_FUZZ_SECONDS`. It prints the seed of a failure.
`STRONGROOM_FUZZ_SEED` replays a seed; CI sets one, so that an older bug cannot fail an unrelated change. Only the
random form limits the response time, because it also searches for costly inputs.
"""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import hvac
import pytest
from support.servers.server import Server, clean_environment, running_dev

FUZZ_SECONDS = int(os.environ.get("STRONGROOM_FUZZ_SECONDS") or 120)
FUZZ_SEED = os.environ.get("STRONGROOM_FUZZ_SEED")
ANSWER_SECONDS_MAX = 10
HANG_TIMEOUT_SECONDS = 120  # allows for generating an RSA key on a busy machine
HOOKS = Path(__file__).parents[1] / "support" / "suites" / "schemathesis_hooks.py"

# These would abort the run: they seal, revoke the token in use, throttle all clients, or let the caller choose the
# status.
LEFT_OUT = (
    "/sys/(seal|step-down|init|unseal|health|monitor|shutdown)$",
    "/sys/(raw|rekey|rekey-recovery-key|generate-root|quotas|pprof|loggers)(/|$)",
    "/sys/(storage|replication|config/auditing)(/|$)",
    "/sys/(leases/)?revoke-(prefix|force)",
    "/auth/token/(revoke|revoke-self|revoke-orphan|revoke-accessor)$",
    "/auth/token/(revoke|revoke-orphan|revoke-accessor)/",
    # These would make the server contact generated host names, AWS or GitHub.
    "/auth/(github|jwt|ldap|okta|radius)/config|/auth/cert/crls/",
    "/auth/(aws|github|kubernetes)/login$|/auth/aws/(role/{role}|config/rotate-root)$",
    "/aws/(config/root|config/rotate-root|creds|sts|static-roles|static-creds)(/|$)",
    "/database/(config/{name}|reset|reload|rotate-root|rotate-role)(/|$)",
    "/(consul|nomad)/(config/access|creds)(/|$)",
    "/azure/(login|rotate-root|creds/{name}|roles/{name})$",
    "/auth/gcp/login$|/gcp/(config/rotate-root|(roleset|static-account|impersonated-account)/{name})$",
    "/sys/sync/destinations/.*/associations/set$",
    "^/(kubernetes|ldap)/config$",
    "/pki-external-ca/config/acme-account/{name}",  # without an account, no role or order reaches a DNS provider
    "/rabbitmq/(config/connection|creds)(/|$)",
)

METHODS = (
    "approle",
    "aws",
    "azure",
    "cert",
    "gcp",
    "github",
    "jwt",
    "kubernetes",
    "ldap",
    "okta",
    "radius",
    "userpass",
)
ENGINES = (
    "aws",
    "azure",
    "consul",
    "database",
    "gcp",
    "kubernetes",
    "ldap",
    "nomad",
    "pki",
    "pki-external-ca",
    "rabbitmq",
    "ssh",
    "totp",
    "transit",
)


@pytest.fixture
def target() -> Iterator[Server]:
    """Run a dedicated server with one mount of every type, because the run leaves arbitrary state behind."""
    with socket.socket() as nobody:
        nobody.bind(("127.0.0.1", 0))  # any outbound request that LEFT_OUT misses goes to this closed port
        proxy = f"http://127.0.0.1:{nobody.getsockname()[1]}"
        nowhere = {"http_proxy": proxy, "https_proxy": proxy, "no_proxy": ""}  # lower case takes precedence
        nowhere |= {name.upper(): value for name, value in nowhere.items()} | {"AWS_EC2_METADATA_DISABLED": "true"}
        with running_dev(nowhere) as server:
            mount_all(server)
            yield server


def mount_all(server: Server) -> None:
    """Create one mount of every type, with its prerequisites."""
    client = hvac.Client(url=server.address, token=server.token)
    client.sys.enable_secrets_engine("kv", path="kv1", options={"version": "1"})
    for method in METHODS:
        client.sys.enable_auth_method(method)
    for engine in ENGINES:
        client.sys.enable_secrets_engine(engine)
    client.write_data("pki/root/generate/internal", data={"common_name": "Root", "key_type": "ec"})
    client.write_data("pki/roles/any", data={"allow_any_name": True, "key_type": "ec"})
    for kind in ("aes256-gcm96", "ed25519", "rsa-2048"):
        client.secrets.transit.create_key(kind, key_type=kind)
    client.write_data("ssh/config/ca", data={"key_type": "ed25519"})
    client.adapter.close()


def run(server: Server, folder: Path, *options: str, seconds_max: float) -> None:
    """Run schemathesis, and fail with its report unless it succeeds and the server still responds."""
    result = subprocess.run(
        [
            Path(sys.executable).with_name("schemathesis"),
            "run",
            f"{server.address}/v1/sys/internal/specs/openapi",
            f"--url={server.address}/v1",
            f"--header=X-Vault-Token: {server.token}",
            "--checks=not_an_internal_error",
            "--suppress-health-check=all",
            "--warnings=off",
            "--no-color",
            "--exclude-path-regex=" + "|".join(LEFT_OUT),
            *options,
        ],
        cwd=folder,
        env=clean_environment(folder, {"SCHEMATHESIS_HOOKS": str(HOOKS)}),
        capture_output=True,
        text=True,
        timeout=seconds_max,
        check=False,
    )
    assert result.returncode == 0, result.stdout[-6000:] + result.stderr[-2000:]
    assert server.process.poll() is None
    client = hvac.Client(url=server.address, token=server.token)
    assert client.is_authenticated(), "the run took its own token away: add what did to LEFT_OUT"
    client.adapter.close()


@pytest.mark.slow
@pytest.mark.sweep
@pytest.mark.timeout(620)
def test_deterministic_inputs_pass_the_schemathesis_checks(target: Server, tmp_path: Path) -> None:
    run(
        target,
        tmp_path,
        "--phases=examples,fuzzing",
        "--max-examples=4",
        "--generation-deterministic",
        "--no-shrink",
        f"--request-timeout={HANG_TIMEOUT_SECONDS}",
        seconds_max=600,  # typically one minute; ten allow for a busy machine
    )


@pytest.mark.slow
@pytest.mark.sweep
@pytest.mark.timeout(FUZZ_SECONDS + 120)
def test_random_inputs_pass_the_schemathesis_checks(target: Server, tmp_path: Path) -> None:
    run(
        target,
        tmp_path,
        "--phases=examples,coverage,fuzzing",
        "--generation-database=none",
        f"--max-time={FUZZ_SECONDS}",
        f"--max-response-time={ANSWER_SECONDS_MAX}",
        f"--request-timeout={ANSWER_SECONDS_MAX + 5}",
        "--continue-on-failure",
        *([f"--seed={FUZZ_SEED}"] if FUZZ_SEED else []),
        seconds_max=FUZZ_SECONDS + 90,
    )
