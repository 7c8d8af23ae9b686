"""Decide who fulfills the challenges of an order, and with which values. No I/O."""

from collections.abc import Iterable, Mapping

from strongroom_node.engines.pki_external_ca.records import DNS_01, Authorization, Challenge, Order, Role, TXTRecord
from strongroom_node.sdk.acme.errors import ACMEError
from strongroom_node.sdk.acme.keys import AccountKey, compute_dns_value
from strongroom_node.sdk.acme.resources import ACMEAuthorization
from strongroom_node.sdk.names.hosts import HOST_CHARACTERS_MAX


def plan_authorization(
    url: str, upstream: ACMEAuthorization, role: Role, provider: str, key: AccountKey
) -> Authorization:
    """Keep the challenges that a role allows. `provider` is the name's DNS provider, if any. Raises ACMEError."""
    if upstream.status not in {"pending", "valid"}:
        raise ACMEError(upstream.describe_failure())
    challenges = {}
    for challenge_type in role.allowed_challenge_types:
        if (offered := upstream.find_challenge(challenge_type)) is not None and offered.token:
            response = key.build_key_authorization(offered.token)
            response = compute_dns_value(response) if challenge_type == DNS_01 else response
            challenges[challenge_type] = Challenge(challenge_type, offered.token, response)
    is_pending = upstream.status == "pending"
    if is_pending and not challenges:
        raise ACMEError(f"the CA offers none of the role's allowed_challenge_types for {upstream.name}")
    return Authorization(
        identifier=upstream.name,
        url=url,
        status=upstream.status,
        expires=upstream.expires.timestamp() if upstream.expires and upstream.expires.tzinfo else 0.0,
        challenges=tuple(challenges.values()),
        provider=provider if is_pending and DNS_01 in challenges else "",
    )


def add_txt_records(
    records: Iterable[TXTRecord], authorizations: Iterable[Authorization], targets: Mapping[str, str]
) -> tuple[TXTRecord, ...]:
    """Add the values that providers must write. Those of an earlier submission stay. Raises ACMEError.

    `targets` has the end of each identifier's CNAME chain, or "".
    """
    unique_records = {(record.name, record.value): record for record in records}
    for authorization in authorizations:
        if authorization.provider and (challenge := authorization.find_challenge(DNS_01)) is not None:
            record = TXTRecord(
                provider=authorization.provider,
                identifier=authorization.identifier,
                value=challenge.response,
                target=targets[authorization.identifier],
            )
            if len(record.name) > HOST_CHARACTERS_MAX:
                raise ACMEError(f"the name of the TXT record for {record.identifier} would be too long for DNS")
            unique_records.setdefault((record.name, record.value), record)
    return tuple(unique_records.values())


def get_chosen_type(order: Order, authorization: Authorization) -> str:
    """Return the type of the challenge that fulfills an authorization, or "" if the caller has reported none."""
    return DNS_01 if authorization.provider else order.fulfilled_types.get(authorization.identifier, "")


def list_unfulfilled(order: Order) -> list[str]:
    """List the names for which the caller must still fulfill a challenge."""
    pending = (authorization for authorization in order.authorizations if authorization.status == "pending")
    return [authorization.identifier for authorization in pending if not get_chosen_type(order, authorization)]


def describe_missing_provider(identifier: str) -> str:
    """Explain why a name cannot be renewed without a caller."""
    return (
        f"a renewal needs the challenge type dns-01, and a DNS provider whose identifiers match {identifier}, "
        "or its challenge's CNAME target if it has one"
    )
