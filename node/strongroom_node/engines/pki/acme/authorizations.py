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
    """Return the available challenge types: only dns-01 for a wildcard, and only http-01 for an IP address."""
    if authorization.is_wildcard:
        return ("dns-01",)
    return ("http-01",) if authorization.identifier.type == "ip" else ("http-01", "dns-01", "tls-alpn-01")


def _load_authorization(acme_request: ACMERequest) -> tuple[str, Authorization]:
    authorization_id = acme_request.request.fields["auth_id"]
    authorization = (
        AUTHORIZATIONS.get(acme_request.engine.view, authorization_id)
        if authorization_id.isalnum() and authorization_id.isascii()
        else None
    )
    if authorization is None or authorization.account != acme_request.account_id:
        raise ACMEProblem("notFound", "the account has no such authorization")
    if authorization.expires <= acme_request.engine.now() and authorization.status == "pending":
        return authorization_id, msgspec.structs.replace(authorization, status="expired")
    return authorization_id, authorization


def _describe_challenge(
    acme_request: ACMERequest, authorization_id: str, authorization: Authorization, challenge_type: str
) -> dict[str, Any]:
    was_attempted = authorization.attempted_challenge == challenge_type
    document: dict[str, Any] = {
        "type": challenge_type,
        "url": f"{acme_request.base_url}/challenge/{authorization_id}/{challenge_type}",
        "status": authorization.status if was_attempted else "pending",
        "token": authorization.token,
    }
    if was_attempted and authorization.validated:
        document["validated"] = format_timestamp(authorization.validated)
    if was_attempted and authorization.error:
        document["error"] = authorization.error
    return document


async def read_or_deactivate_authorization(acme_request: ACMERequest) -> Response:
    """Return an authorization, or deactivate it if the payload requests that."""
    authorization_id, authorization = _load_authorization(acme_request)
    if acme_request.payload.get("status") == "deactivated" and authorization.status in {"pending", "valid"}:
        authorization = await _update_authorization(acme_request, authorization_id, authorization, status="deactivated")
    challenge_types = (
        (authorization.attempted_challenge,) if authorization.status == "valid" else list_challenge_types(authorization)
    )
    return build_json_response(
        acme_request,
        {
            "status": authorization.status,
            "expires": format_timestamp(authorization.expires),
            "identifier": {"type": authorization.identifier.type, "value": authorization.identifier.value},
            "challenges": [
                _describe_challenge(acme_request, authorization_id, authorization, challenge_type)
                for challenge_type in challenge_types
            ],
            **({"wildcard": True} if authorization.is_wildcard else {}),
        },
    )


async def _update_authorization(
    acme_request: ACMERequest, authorization_id: str, before: Authorization, **changes: Any
) -> Authorization:
    after = msgspec.structs.replace(before, **changes)
    with acme_request.engine.view.transaction() as tx:
        if AUTHORIZATIONS.get(tx, authorization_id) != before:
            raise ACMEProblem("malformed", "the authorization was modified concurrently")
        AUTHORIZATIONS.put(tx, authorization_id, before, after)
    await tx.commit()
    return after


async def handle_challenge(acme_request: ACMERequest) -> Response:
    """Validate a challenge that the client reports as ready, and respond with the result.

    If the node stops first, the challenge stays pending, and the client's next request retries the validation.
    """
    (authorization_id, authorization), challenge_type = (
        _load_authorization(acme_request),
        acme_request.request.fields["challenge_type"],
    )
    if challenge_type not in list_challenge_types(authorization):
        raise ACMEProblem("notFound", "the authorization has no such challenge")
    if authorization.status == "pending":
        proof = ChallengeProof(authorization.token, f"{authorization.token}.{acme_request.key.thumbprint()}")
        changes: dict[str, Any] = {"status": "valid", "attempted_challenge": challenge_type}
        try:
            await validate_challenge(
                challenge_type,
                authorization.identifier,
                proof,
                acme_request.config,
                acme_request.request.remote_address,
            )
            changes["validated"] = acme_request.engine.now()
        except ACMEProblem as problem:
            if problem.kind == "rateLimited":
                raise
            changes |= {"status": "invalid", "error": problem.to_document()}
        authorization = await _update_authorization(acme_request, authorization_id, authorization, **changes)
    response = build_json_response(
        acme_request, _describe_challenge(acme_request, authorization_id, authorization, challenge_type)
    )
    response.headers["Link"] += f', <{acme_request.base_url}/authorization/{authorization_id}>;rel="up"'
    return response
