"""ACME accounts, and the external account bindings (EAB) with which an operator authorizes their registration."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.pki.acme.jws import encode_jwk, parse_jwk, parse_jws, verify_eab, verify_signature
from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.engines.pki.acme.quotas import NEW_ACCOUNTS_QUOTA, QUOTAS
from strongroom_node.engines.pki.acme.records import (
    ACCOUNTS,
    EXTERNAL_ACCOUNT_BINDINGS,
    UNUSED_ACCOUNT_TTL_SECONDS,
    ACMEAccount,
    ExternalAccountBinding,
    build_thumbprint_index_key,
    is_valid_id,
    load_acme_config,
    schedule_deletion,
)
from strongroom_node.engines.pki.acme.service import (
    ACMERequest,
    build_json_response,
    check_eab_policy,
    get_directory_path,
    mark_nonce_used,
)
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.x509.validity import format_timestamp
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.parsing.encoding import encode_base64url
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.transaction import Transaction

ID_CHARACTERS: Final = 20
EAB_SECRET_CHARACTERS: Final = 43
"""Length of an EAB's MAC key in base62: 256 bits."""
CONTACTS_MAX: Final = 10
CONTACT_CHARACTERS_MAX: Final = 254


def _describe_account(
    acme_request: ACMERequest, account: ACMEAccount, *, with_created_at: bool = False
) -> dict[str, Any]:
    return {"status": account.status, "contact": list(account.contact), "orders": f"{acme_request.base_url}/orders"} | (
        {"createdAt": format_timestamp(account.created)} if with_created_at else {}
    )


async def new_account(acme_request: ACMERequest) -> Response:
    """Create an account for a key, or return the key's existing account."""
    thumbprint_key = build_thumbprint_index_key(acme_request.key.thumbprint(), acme_request.directory)
    with acme_request.engine.view.transaction() as tx:
        existing_id = tx.get(thumbprint_key)
        if existing_id is None and acme_request.payload.get("onlyReturnExisting") is True:
            raise ACMEProblem("accountDoesNotExist", "no account exists for this key")
        account_id = random_base62(ID_CHARACTERS) if existing_id is None else existing_id.decode()
        account = _create_account(tx, acme_request, account_id) if existing_id is None else ACCOUNTS.get(tx, account_id)
        if account is None or account.status != "valid":
            raise ACMEProblem("unauthorized", "the account of this key is deactivated or revoked")
        check_eab_policy(acme_request.config, account)
        mark_nonce_used(tx, acme_request)
        tx.put(thumbprint_key, account_id.encode())
    await tx.commit()
    return build_json_response(
        acme_request,
        _describe_account(acme_request, account, with_created_at=True),
        201 if existing_id is None else 200,
        f"{acme_request.base_url}/account/{account_id}",
    )


def _create_account(tx: Transaction, acme_request: ACMERequest, account_id: str) -> ACMEAccount:
    account = ACMEAccount(
        key=encode_jwk(acme_request.key),
        thumbprint=acme_request.key.thumbprint(),
        directory=acme_request.directory,
        created=acme_request.engine.now(),
        contact=_parse_contacts(acme_request.payload),
        eab_id=_verify_and_consume_eab(tx, acme_request, acme_request.payload.get("externalAccountBinding")),
    )
    ACCOUNTS.put(tx, account_id, None, account)
    if not account.eab_id:
        QUOTAS[NEW_ACCOUNTS_QUOTA].acquire(tx, 1, account.created + UNUSED_ACCOUNT_TTL_SECONDS, account.created)
        schedule_deletion(tx, f"account/{account_id}", account.created + UNUSED_ACCOUNT_TTL_SECONDS)
    return account


def _parse_contacts(data: dict[str, Any]) -> tuple[str, ...]:
    """Validate the contact URLs. They are stored and returned, but never used to send anything."""
    raw_contacts = data.get("contact") or []
    if (
        not isinstance(raw_contacts, list)
        or len(raw_contacts) > CONTACTS_MAX
        or not all(isinstance(contact, str) for contact in raw_contacts)
    ):
        raise ACMEProblem("malformed", f"contact must be a list of at most {CONTACTS_MAX} URLs")
    for contact in raw_contacts:
        if (
            not contact.startswith("mailto:")
            or "@" not in contact
            or len(contact) > CONTACT_CHARACTERS_MAX
            or "," in contact
        ):
            raise ACMEProblem("unsupportedContact", "each contact must be a single mailto: address")
    return tuple(raw_contacts)


def _verify_and_consume_eab(tx: Transaction, acme_request: ACMERequest, document: Any) -> str:
    """Verify and consume a new account's EAB. Return its ID, or "" if none was sent and none is required."""
    if document is None:
        if acme_request.config.eab_policy != "not-required":
            raise ACMEProblem("externalAccountRequired", "this server requires an external account binding")
        return ""
    eab_id = parse_jws(document).header.get("kid") if isinstance(document, dict) else None
    binding = EXTERNAL_ACCOUNT_BINDINGS.get(tx, eab_id) if isinstance(eab_id, str) and is_valid_id(eab_id) else None
    if binding is None or binding.directory != acme_request.directory:
        raise ACMEProblem("unauthorized", "external account binding not found for this directory")
    verify_eab(document, binding.secret, acme_request.key, f"{acme_request.base_url}/new-account")
    EXTERNAL_ACCOUNT_BINDINGS.put(tx, str(eab_id), binding, None)
    return str(eab_id)


def _update_account(tx: Transaction, acme_request: ACMERequest, **changes: Any) -> ACMEAccount:
    """Update the caller's account. Raise ACMEProblem if it has changed since the request was authenticated."""
    if acme_request.account is None or ACCOUNTS.get(tx, acme_request.account_id) != acme_request.account:
        raise ACMEProblem("malformed", "the account was modified concurrently")
    account = msgspec.structs.replace(acme_request.account, **changes)
    ACCOUNTS.put(tx, acme_request.account_id, acme_request.account, account)
    return account


async def read_or_update_account(acme_request: ACMERequest) -> Response:
    """Return an account, update its contacts, or permanently deactivate it."""
    if acme_request.account is None or acme_request.request.fields["kid"] != acme_request.account_id:
        raise ACMEProblem("unauthorized", "the URL belongs to another account")
    changes: dict[str, Any] = (
        {"contact": _parse_contacts(acme_request.payload)} if "contact" in acme_request.payload else {}
    )
    if "status" in acme_request.payload:
        if acme_request.payload["status"] != "deactivated":
            raise ACMEProblem("malformed", "status can only be set to deactivated")
        changes["status"] = "deactivated"
    account = acme_request.account
    if changes:
        with acme_request.engine.view.transaction() as tx:
            account = _update_account(tx, acme_request, **changes)
        await tx.commit()
    return build_json_response(acme_request, _describe_account(acme_request, account))


async def roll_over_key(acme_request: ACMERequest) -> Response:
    """Roll over an account's key (RFC 8555, section 7.3.5). The new key signs the inner JWS."""
    inner_jws = parse_jws(acme_request.payload)
    key, data = parse_jwk(inner_jws.header.get("jwk")), inner_jws.decode_payload()
    verify_signature(inner_jws, key)
    account_url = f"{acme_request.base_url}/account/{acme_request.account_id}"
    if (
        acme_request.account is None
        or data.get("account") != account_url
        or inner_jws.header.get("url") != f"{acme_request.base_url}/key-change"
    ):
        raise ACMEProblem("malformed", "the account or url in the inner JWS does not match the request")
    if parse_jwk(data.get("oldKey")).thumbprint() != acme_request.account.thumbprint:
        raise ACMEProblem("malformed", "oldKey is not the account's key")
    thumbprint = key.thumbprint()
    with acme_request.engine.view.transaction() as tx:
        if tx.get(build_thumbprint_index_key(thumbprint, acme_request.directory)) is not None:
            raise ACMEProblem("malformed", "the new key already belongs to an account")
        account = _update_account(tx, acme_request, key=encode_jwk(key), thumbprint=thumbprint)
        tx.delete(build_thumbprint_index_key(acme_request.account.thumbprint, acme_request.directory))
        tx.put(build_thumbprint_index_key(thumbprint, acme_request.directory), acme_request.account_id.encode())
    await tx.commit()
    return build_json_response(acme_request, _describe_account(acme_request, account))


# --- external account bindings, managed by operators


async def create_eab(engine: PKIEngine, request: Request) -> Response | None:
    """Create an EAB, whose ID and key the operator gives to a client that may register an account."""
    directory = get_directory_path(request)
    # Alphanumeric, so that its base64url never starts with `-`, which clients would parse as an option.
    secret = random_base62(EAB_SECRET_CHARACTERS).encode()
    binding = ExternalAccountBinding(secret=secret, directory=directory, created=engine.now())
    eab_id = random_base62(ID_CHARACTERS)
    with engine.view.transaction() as tx:
        EXTERNAL_ACCOUNT_BINDINGS.put(tx, eab_id, None, binding)
    await tx.commit()
    return Response(
        data={
            "id": eab_id,
            "key": encode_base64url(binding.secret),
            "key_type": "hs",
            "acme_directory": f"{directory}/directory",
            "created_on": format_timestamp(binding.created),
        },
        warnings=_list_eab_warnings(engine),
    )


def _list_eab_warnings(engine: PKIEngine) -> list[str]:
    """Warn about ACME settings that are still missing. Terraform may create an EAB before the configuration."""
    warnings = [] if load_acme_config(engine).enabled else ["ACME is disabled on this mount: enable it in config/acme"]
    if not engine.get_cluster_config().path.startswith("https://"):
        warnings.append("ACME clients require an https URL in config/cluster")
    return warnings


async def list_eabs(engine: PKIEngine, request: Request) -> Response | None:
    """List the EABs that have not been used."""
    eab_ids = EXTERNAL_ACCOUNT_BINDINGS.names(engine.view, *request.page)
    bindings = {
        eab_id: binding
        async for eab_id in iter_time_sliced(eab_ids)
        if (binding := EXTERNAL_ACCOUNT_BINDINGS.get(engine.view, eab_id)) is not None
    }
    return listing(
        eab_ids,
        {
            eab_id: {
                "key_type": "hs",
                "acme_directory": f"{binding.directory}/directory",
                "created_on": format_timestamp(binding.created),
            }
            async for eab_id, binding in iter_time_sliced(bindings.items())
        },
    )
