"""Common handling of ACME requests: directory lookup, JWS authentication and responses."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec
from joserfc.jwk import Key

from strongroom_node.engines.pki.acme.jws import parse_jwk, parse_jws, verify_signature
from strongroom_node.engines.pki.acme.nonces import NONCE_TTL_SECONDS, generate_nonce, verify_nonce
from strongroom_node.engines.pki.acme.problems import PROBLEM_CONTENT_TYPE, ACMEProblem
from strongroom_node.engines.pki.acme.records import (
    ACCOUNTS,
    ACMEAccount,
    Config,
    is_valid_id,
    load_acme_config,
    schedule_deletion,
)
from strongroom_node.engines.pki.engine import ROLES, PKIEngine
from strongroom_node.engines.pki.records import Role
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.path import Handler
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

NONCE_KEY_PATH: Final = "acme/secret"
"""Storage key of the MAC key for the mount's nonces."""
NONCE_KEY_BYTES: Final = 32

SIGN_VERBATIM_POLICY: Final = "sign-verbatim"


@dataclass(frozen=True, slots=True)
class ACMERequest:
    """An authenticated ACME request. `directory` is the ACME directory's path in the mount, `base_url` its URL."""

    engine: PKIEngine
    request: Request
    config: Config
    directory: str
    base_url: str
    payload: dict[str, Any] = field(repr=False)
    key: Key
    nonce: str
    account_id: str = ""
    account: ACMEAccount | None = None


ACMEHandler = Callable[[ACMERequest], Awaitable[Response]]


def get_directory_path(request: Request) -> str:
    """Return the path of the request's directory, up to the `acme` segment. A role may also be named `acme`."""
    segments = request.relative.split("/")
    return "/".join(segments[: 2 * segments[::2].index("acme") + 1])


def build_directory_url(engine: PKIEngine, directory: str) -> str:
    """Return the external URL of a directory. Raise NotFound if ACME is disabled."""
    path = engine.get_cluster_config().path
    if not load_acme_config(engine).enabled or not path:
        raise NotFound("ACME is disabled on this mount")
    return f"{path}/{directory}"


def resolve_directory_role(request: Request, engine: PKIEngine, config: Config) -> tuple[str, Role, str]:
    """Return the role name, the effective role and the issuer reference of the request's directory. Raises ACMEProblem.

    The role's extended key usages apply only with `allow_role_ext_key_usage`; otherwise the usage is serverAuth.
    """
    policy = config.default_directory_policy
    role_name = request.fields.get("role", policy.removeprefix("role:") if policy.startswith("role:") else "")
    if not role_name and policy != SIGN_VERBATIM_POLICY:
        raise ACMEProblem(
            "unauthorized", "this directory is disabled by default_directory_policy: use a role's directory"
        )
    if role_name and "*" not in config.allowed_roles and role_name not in config.allowed_roles:
        raise ACMEProblem("unauthorized", f"role {role_name} may not be used with ACME")
    role = ROLES.get(engine.view, role_name) if role_name else _VERBATIM_ROLE
    if role is None:
        raise ACMEProblem("malformed", f"role {role_name} does not exist")
    issuer_ref = request.fields.get("issuer_ref") or role.issuer_ref
    issuers = engine.get_issuer_directory()  # the issuers' IDs and names; unrelated to the ACME directory
    if "*" not in config.allowed_issuers and issuers.find(issuer_ref) not in map(issuers.find, config.allowed_issuers):
        raise ACMEProblem("unauthorized", f"issuer {issuer_ref} may not be used with ACME")
    changes: dict[str, Any] = {"no_store": False, "generate_lease": False, "require_cn": False, "use_csr_sans": True}
    changes["max_ttl"] = min(config.effective_max_ttl, role.max_ttl or engine.get_validity_limits().ttl_max)
    if not config.allow_role_ext_key_usage:
        changes |= {"server_flag": True, "client_flag": False, "code_signing_flag": False}
        changes |= {"email_protection_flag": False, "ext_key_usage": (), "ext_key_usage_oids": ()}
    return role_name, msgspec.structs.replace(role, **changes), issuer_ref


_VERBATIM_ROLE: Final = Role(allow_any_name=True, key_type="any", key_bits=0)


def require_jws(handler: ACMEHandler, *, with_jwk: bool = False) -> Handler:
    """Wrap a handler with JWS authentication. Set `with_jwk` if requests carry a `jwk` instead of a `kid`."""

    async def handle(engine: PKIEngine, request: Request) -> Response:
        build_directory_url(engine, "")  # raises NotFound if ACME is disabled
        try:
            return await handler(await _authenticate(engine, request, with_jwk=with_jwk))
        except ACMEProblem as problem:
            return build_problem_response(engine, problem)
        except BadRequest as error:
            return build_problem_response(engine, ACMEProblem("malformed", "; ".join(error.messages)))

    return handle


def build_problem_response(engine: PKIEngine, problem: ACMEProblem) -> Response:
    """Build the error response for a problem. It includes a new nonce, so that the client can retry immediately."""
    body = msgspec.json.encode(problem.to_document())
    return Response(
        raw=EncodedResponse(problem.status, body, PROBLEM_CONTENT_TYPE), headers={"Replay-Nonce": issue_nonce(engine)}
    )


def build_json_response(
    acme_request: ACMERequest, document: dict[str, Any], status: int = 200, location: str = ""
) -> Response:
    """Build a JSON response for an ACME object."""
    return Response(
        raw=EncodedResponse(status, msgspec.json.encode(document)), headers=build_headers(acme_request, location)
    )


def build_headers(acme_request: ACMERequest, location: str = "") -> dict[str, str]:
    """Return the headers of a successful ACME response. The mount must be tuned to allow them."""
    headers = {
        "Replay-Nonce": issue_nonce(acme_request.engine),
        "Link": f'<{acme_request.base_url}/directory>;rel="index"',
    }
    return {**headers, "Location": location} if location else headers


def issue_nonce(engine: PKIEngine) -> str:
    """Generate a nonce for the client's next request."""
    return generate_nonce(engine.view.get(NONCE_KEY_PATH) or b"", engine.now())


async def _authenticate(engine: PKIEngine, request: Request, *, with_jwk: bool) -> ACMERequest:
    """Verify a signed request. Raises ACMEProblem.

    The nonce is marked as used here only if the request has an account. Otherwise the handler marks the nonce after
    authorizing the request, so that an unauthenticated client cannot write to the replicated log.
    """
    directory = get_directory_path(request)
    base_url, jws = build_directory_url(engine, directory), parse_jws(request.fields)
    if ("jwk" in jws.header) == ("kid" in jws.header):
        raise ACMEProblem("malformed", "the header must have either jwk or kid")
    if with_jwk != ("jwk" in jws.header) and not request.relative.endswith("/revoke-cert"):
        raise ACMEProblem("malformed", f"this request must have {'jwk' if with_jwk else 'kid'} in its header")
    account_id, account = "", None
    if "kid" in jws.header:
        account_id, account = _load_account(engine, str(jws.header["kid"]), base_url, directory)
    nonce = str(jws.header.get("nonce", ""))
    _check_nonce(engine, engine.view, nonce)  # before the signature, which costs more
    key = parse_jwk(jws.header["jwk"] if account is None else account.key)
    verify_signature(jws, key)
    if jws.header.get("url") != f"{engine.get_cluster_config().path}/{request.relative}":
        raise ACMEProblem("unauthorized", "the header's url does not match the request URL")
    acme_request = ACMERequest(
        engine,
        request,
        load_acme_config(engine),
        directory,
        base_url,
        jws.decode_payload(),
        key,
        nonce,
        account_id,
        account,
    )
    if account is not None:
        check_eab_policy(acme_request.config, account)
        await consume_nonce(acme_request)
    return acme_request


def check_eab_policy(config: Config, account: ACMEAccount) -> None:
    """Raise ACMEProblem if an existing account lacks an external account binding that the mount requires."""
    if config.eab_policy == "always-required" and not account.eab_id:
        raise ACMEProblem("unauthorized", "the account has no external account binding, and this server requires one")


def _load_account(engine: PKIEngine, kid: str, base_url: str, directory: str) -> tuple[str, ACMEAccount]:
    account_id = kid.removeprefix(f"{base_url}/account/")
    account = ACCOUNTS.get(engine.view, account_id) if is_valid_id(account_id) else None
    if account is None or account.directory != directory:
        raise ACMEProblem("accountDoesNotExist", "account not found in this directory")
    if account.status != "valid":
        raise ACMEProblem("unauthorized", f"the account is {account.status}")
    return account_id, account


def _check_nonce(engine: PKIEngine, store: StorageView | Transaction, nonce: str) -> int:
    """Return when a valid, unused nonce was issued. Raises ACMEProblem."""
    issued_at = verify_nonce(store.get(NONCE_KEY_PATH) or b"", nonce, engine.now())
    if issued_at is None:
        raise ACMEProblem("badNonce", "the nonce is invalid or expired")
    if store.get(f"acme/nonce/{nonce}") is not None:
        raise ACMEProblem("badNonce", "the nonce was already used")
    return issued_at


def mark_nonce_used(tx: Transaction, acme_request: ACMERequest) -> None:
    """Mark a request's nonce as used. Raises ACMEProblem if a concurrent request has used it."""
    issued_at = _check_nonce(acme_request.engine, tx, acme_request.nonce)
    tx.put(f"acme/nonce/{acme_request.nonce}", b"")
    schedule_deletion(tx, f"nonce/{acme_request.nonce}", issued_at + 2 * NONCE_TTL_SECONDS)


async def consume_nonce(acme_request: ACMERequest) -> None:
    """Mark a request's nonce as used, in a transaction of its own. Raises ACMEProblem."""
    with acme_request.engine.view.transaction() as tx:
        mark_nonce_used(tx, acme_request)
    await tx.commit()
