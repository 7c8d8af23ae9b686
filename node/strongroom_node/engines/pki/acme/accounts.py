"""ACME accounts, and the external account bindings (EAB) with which an operator admits them."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.pki.acme.jws import check_binding, check_signature, read_key, read_signed
from strongroom_node.engines.pki.acme.problems import Problem
from strongroom_node.engines.pki.acme.quotas import NEW_ACCOUNTS, QUOTAS
from strongroom_node.engines.pki.acme.records import (
    ACCOUNTS,
    BINDINGS,
    UNUSED_SECONDS,
    Account,
    Binding,
    owner_key,
    remember_until,
)
from strongroom_node.engines.pki.acme.service import Call, answer, base_of, check_eab_policy, directory_of, record_nonce
from strongroom_node.engines.pki.engine import PKIEngine
from strongroom_node.engines.pki.x509.validity import shown_moment
from strongroom_node.sdk.encoding import encode_base64url
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.transaction import Transaction

ID_CHARACTERS: Final = 20
SECRET_CHARACTERS: Final = 43
"""256 bits."""
CONTACTS_MAX: Final = 10
CONTACT_CHARACTERS_MAX: Final = 254


def _describe_account(call: Call, account: Account, name: str) -> dict[str, Any]:
    return {"status": account.status, "contact": list(account.contact), "orders": f"{call.base}/orders"} | (
        {"createdAt": shown_moment(account.created)} if name else {}
    )


async def new_account(call: Call) -> Response:
    """Create an account for a key, or return the key's existing account."""
    owner = owner_key(call.key.thumbprint(), call.directory)
    with call.engine.view.transaction() as tx:
        found = tx.get(owner)
        if found is None and call.data.get("onlyReturnExisting") is True:
            raise Problem("accountDoesNotExist", "there is no account for this key")
        name = random_base62(ID_CHARACTERS) if found is None else found.decode()
        account = _create_account(tx, call, name) if found is None else ACCOUNTS.get(tx, name)
        if account is None or account.status != "valid":
            raise Problem("unauthorized", "the account of this key is deactivated or revoked")
        check_eab_policy(call.config, account)
        record_nonce(tx, call)
        tx.put(owner, name.encode())
    await tx.commit()
    return answer(
        call, _describe_account(call, account, name), 201 if found is None else 200, f"{call.base}/account/{name}"
    )


def _create_account(tx: Transaction, call: Call, name: str) -> Account:
    account = Account(
        key={field: str(value) for field, value in call.key.as_dict(private=False).items() if field != "kid"},
        thumbprint=call.key.thumbprint(),
        directory=call.directory,
        created=call.engine.now(),
        contact=_parse_contacts(call.data),
        binding=_consume_binding(tx, call, call.data.get("externalAccountBinding")),
    )
    ACCOUNTS.put(tx, name, None, account)
    if not account.binding:
        QUOTAS[NEW_ACCOUNTS].acquire(tx, 1, account.created + UNUSED_SECONDS, account.created)
        remember_until(tx, f"account/{name}", account.created + UNUSED_SECONDS)
    return account


def _parse_contacts(data: dict[str, Any]) -> tuple[str, ...]:
    """Validate the contact URLs. They are stored and returned, but never used to send anything."""
    given = data.get("contact") or []
    if not isinstance(given, list) or len(given) > CONTACTS_MAX or not all(isinstance(each, str) for each in given):
        raise Problem("malformed", f"contact is a list of at most {CONTACTS_MAX} URLs")
    for each in given:
        if not each.startswith("mailto:") or "@" not in each or len(each) > CONTACT_CHARACTERS_MAX or "," in each:
            raise Problem("unsupportedContact", "a contact is one mailto: address")
    return tuple(given)


def _consume_binding(tx: Transaction, call: Call, document: Any) -> str:
    """Verify and consume a new account's EAB. Return its ID, or "" if none was sent and none is required."""
    if document is None:
        if call.config.eab_policy != "not-required":
            raise Problem("externalAccountRequired", "this server requires an external account binding")
        return ""
    name = read_signed(document).header.get("kid") if isinstance(document, dict) else None
    binding = BINDINGS.get(tx, name) if isinstance(name, str) and name.isalnum() and name.isascii() else None
    if binding is None or binding.directory != call.directory:
        raise Problem("unauthorized", "there is no such external account binding for this directory")
    check_binding(document, binding.secret, call.key, f"{call.base}/new-account")
    BINDINGS.put(tx, str(name), binding, None)
    return str(name)


def _update_account(tx: Transaction, call: Call, **changes: Any) -> Account:
    """Update the caller's account. Raise Problem if it has changed since the request was authenticated."""
    if call.account is None or ACCOUNTS.get(tx, call.account_id) != call.account:
        raise Problem("malformed", "the account has changed meanwhile")
    account = msgspec.structs.replace(call.account, **changes)
    ACCOUNTS.put(tx, call.account_id, call.account, account)
    return account


async def change_account(call: Call) -> Response:
    """Return an account, update its contacts, or permanently deactivate it."""
    if call.account is None or call.request.fields["kid"] != call.account_id:
        raise Problem("unauthorized", "this is another account")
    changes: dict[str, Any] = {"contact": _parse_contacts(call.data)} if "contact" in call.data else {}
    if "status" in call.data:
        if call.data["status"] != "deactivated":
            raise Problem("malformed", "the only status that can be asked for is deactivated")
        changes["status"] = "deactivated"
    account = call.account
    if changes:
        with call.engine.view.transaction() as tx:
            account = _update_account(tx, call, **changes)
        await tx.commit()
    return answer(call, _describe_account(call, account, ""))


async def change_key(call: Call) -> Response:
    """Roll over an account's key (RFC 8555, section 7.3.5). The new key signs the inner JWS."""
    inner = read_signed(call.data)
    key, data = read_key(inner.header.get("jwk")), inner.data()
    check_signature(inner, key)
    own = f"{call.base}/account/{call.account_id}"
    if call.account is None or data.get("account") != own or inner.header.get("url") != f"{call.base}/key-change":
        raise Problem("malformed", "the inner request is not for this account")
    if read_key(data.get("oldKey")).thumbprint() != call.account.thumbprint:
        raise Problem("malformed", "oldKey is not the account's key")
    thumbprint = key.thumbprint()
    with call.engine.view.transaction() as tx:
        if tx.get(owner_key(thumbprint, call.directory)) is not None:
            raise Problem("malformed", "the new key has an account already")
        fields = {field: str(value) for field, value in key.as_dict(private=False).items() if field != "kid"}
        account = _update_account(tx, call, key=fields, thumbprint=thumbprint)
        tx.delete(owner_key(call.account.thumbprint, call.directory))
        tx.put(owner_key(thumbprint, call.directory), call.account_id.encode())
    await tx.commit()
    return answer(call, _describe_account(call, account, ""))


# --- external account bindings, managed by operators


async def new_binding(engine: PKIEngine, request: Request) -> Response | None:
    """Create an EAB, whose ID and key the operator gives to a client that may register an account."""
    directory = directory_of(request)
    url = f"{base_of(engine, directory)}/directory"
    # Alphanumeric, so that its base64url never starts with `-`, which clients would parse as an option.
    secret = random_base62(SECRET_CHARACTERS).encode()
    binding = Binding(secret=secret, directory=directory, created=engine.now())
    name = random_base62(ID_CHARACTERS)
    with engine.view.transaction() as tx:
        BINDINGS.put(tx, name, None, binding)
    await tx.commit()
    return Response(
        data={
            "id": name,
            "key": encode_base64url(binding.secret),
            "key_type": "hs",
            "acme_directory": f"{directory}/directory",
            "created_on": shown_moment(binding.created),
        },
        warnings=[] if url.startswith("https://") else ["ACME's clients want an address with https in config/cluster"],
    )


async def list_bindings(engine: PKIEngine, request: Request) -> Response | None:
    """List the EABs that have not been used."""
    names = BINDINGS.names(engine.view, *request.page)
    found = {name: binding for name in names if (binding := BINDINGS.get(engine.view, name)) is not None}
    return listing(
        names,
        {
            name: {
                "key_type": "hs",
                "acme_directory": f"{binding.directory}/directory",
                "created_on": shown_moment(binding.created),
            }
            for name, binding in found.items()
        },
    )
