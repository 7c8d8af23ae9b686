"""ACME authorizations, with which an account proves control of an identifier."""

from typing import Any

import msgspec

from strongroom_node.engines.pki.acme.challenges import ChallengeProof, validate_challenge
from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.engines.pki.acme.records import AUTHORIZATIONS, Authorization
from strongroom_node.engines.pki.acme.service import ACMERequest, build_json_response
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.response import Response


def list_challenge_types(authorization: Authorization) -> tuple[str, ...]:
    """Return the challenge types on offer: only dns-01 for a wildcard, and only http-01 for an IP address."""
    if authorization.is_wildcard:
        return ("dns-01",)
    return ("http-01",) if authorization.identifier.type == "ip" else ("http-01", "dns-01", "tls-alpn-01")


def _load_authorization(call: ACMERequest) -> tuple[str, Authorization]:
    name = call.request.fields["auth_id"]
    authorization = AUTHORIZATIONS.get(call.engine.view, name) if name.isalnum() and name.isascii() else None
    if authorization is None or authorization.account != call.account_id:
        raise ACMEProblem("notFound", "the account has no such authorization")
    if authorization.expires <= call.engine.now() and authorization.status == "pending":
        return name, msgspec.structs.replace(authorization, status="expired")
    return name, authorization


def _describe_challenge(call: ACMERequest, name: str, authorization: Authorization, kind: str) -> dict[str, Any]:
    was_tried = authorization.attempted_challenge == kind
    document: dict[str, Any] = {
        "type": kind,
        "url": f"{call.base}/challenge/{name}/{kind}",
        "status": authorization.status if was_tried else "pending",
        "token": authorization.token,
    }
    if was_tried and authorization.validated:
        document["validated"] = format_timestamp(authorization.validated)
    if was_tried and authorization.error:
        document["error"] = authorization.error
    return document


async def read_or_deactivate_authorization(call: ACMERequest) -> Response:
    """Return an authorization, or deactivate it if the payload requests that."""
    name, authorization = _load_authorization(call)
    if call.data.get("status") == "deactivated" and authorization.status in {"pending", "valid"}:
        authorization = await _update_authorization(call, name, authorization, status="deactivated")
    kinds = (
        (authorization.attempted_challenge,) if authorization.status == "valid" else list_challenge_types(authorization)
    )
    return build_json_response(
        call,
        {
            "status": authorization.status,
            "expires": format_timestamp(authorization.expires),
            "identifier": {"type": authorization.identifier.type, "value": authorization.identifier.value},
            "challenges": [_describe_challenge(call, name, authorization, kind) for kind in kinds],
            **({"wildcard": True} if authorization.is_wildcard else {}),
        },
    )


async def _update_authorization(call: ACMERequest, name: str, before: Authorization, **changes: Any) -> Authorization:
    after = msgspec.structs.replace(before, **changes)
    with call.engine.view.transaction() as tx:
        if AUTHORIZATIONS.get(tx, name) != before:
            raise ACMEProblem("malformed", "the authorization was modified concurrently")
        AUTHORIZATIONS.put(tx, name, before, after)
    await tx.commit()
    return after


async def handle_challenge(call: ACMERequest) -> Response:
    """Validate a challenge that the client reports as ready, and respond with the result.

    If the node stops first, the challenge stays pending, and the client's next request retries the validation.
    """
    (name, authorization), kind = _load_authorization(call), call.request.fields["challenge_type"]
    if kind not in list_challenge_types(authorization):
        raise ACMEProblem("notFound", "the authorization has no such challenge")
    if authorization.status == "pending":
        proof = ChallengeProof(authorization.token, f"{authorization.token}.{call.key.thumbprint()}")
        changes: dict[str, Any] = {"status": "valid", "attempted_challenge": kind}
        try:
            await validate_challenge(kind, authorization.identifier, proof, call.config, call.request.remote_address)
            changes["validated"] = call.engine.now()
        except ACMEProblem as problem:
            if problem.kind == "rateLimited":
                raise
            changes |= {"status": "invalid", "error": problem.to_document()}
        authorization = await _update_authorization(call, name, authorization, **changes)
    response = build_json_response(call, _describe_challenge(call, name, authorization, kind))
    response.headers["Link"] += f', <{call.base}/authorization/{name}>;rel="up"'
    return response
