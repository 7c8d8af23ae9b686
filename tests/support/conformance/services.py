"""The external systems that an area lists in `needs`. Each provides variables to its scenarios."""

import socket
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from support.conformance.scenario import SCENARIOS, Area
from support.fakes.kubernetes import public_pem, running_cluster_api
from support.fakes.vault import running_fake
from support.servers.databases.postgres import running_postgres
from support.servers.slapd import running_slapd


def _start_kubernetes(stack: ExitStack) -> dict[str, str]:
    cluster = stack.enter_context(running_cluster_api())
    uid = "11111111-1111-1111-1111-111111111111"
    return {
        "kubernetes": cluster.address,
        "cluster_key": public_pem(),
        "web_jwt": cluster.token(uid=uid),
        "job_jwt": cluster.token("batch", "job"),
        "aud_jwt": cluster.token(uid=uid, aud=["vault"]),
        "unknown_jwt": cluster.token(key="other"),
        "expired_jwt": cluster.token(uid=uid, exp=3600),
    }


def _start_jwt_issuer(stack: ExitStack) -> dict[str, str]:
    """Publish the keys of the scenarios' fixed JWTs, at `/jwks` and through OIDC discovery at `/oidc`."""
    fake = stack.enter_context(running_fake())
    issuer = f"{fake.address}/oidc"
    discovery = {
        "issuer": issuer,
        "authorization_endpoint": f"{issuer}/authorize",
        "token_endpoint": f"{issuer}/token",
        "userinfo_endpoint": f"{issuer}/userinfo",
        "jwks_uri": f"{fake.address}/jwks",
        "response_types_supported": ["code", "id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["RS256", "ES256"],
    }
    fake.add_response("GET", "/oidc/.well-known/openid-configuration", discovery, Content_Type="application/json")
    fake.add_response("GET", "/jwks", (SCENARIOS / "jwks.json").read_bytes(), Content_Type="application/json")
    return {"upstream": fake.address}


def _reserve_closed_port(stack: ExitStack) -> dict[str, str]:
    reserved = stack.enter_context(socket.socket())
    reserved.bind(("127.0.0.1", 0))
    return {"unreachable": f"127.0.0.1:{reserved.getsockname()[1]}"}


SERVICES = {
    "directory": lambda stack: {"directory": stack.enter_context(tempfile.TemporaryDirectory(prefix="conformance-"))},
    "kubernetes": _start_kubernetes,
    "ldap_url": lambda stack: {"ldap_url": stack.enter_context(running_slapd()).url},
    "pg_host": lambda stack: {"pg_host": stack.enter_context(running_postgres()).address},
    "unreachable": _reserve_closed_port,
    "upstream": _start_jwt_issuer,
}


@contextmanager
def running_services(area: Area) -> Iterator[dict[str, str]]:
    """Run new instances of what an area needs, and yield their variables."""
    with ExitStack() as stack:
        variables = {}
        for name in area.needs:
            variables |= SERVICES[name](stack)
        yield variables
