"""Manage accounts at ACME CAs: `config/acme-account`."""

from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.records import (
    ACCOUNTS,
    ACCOUNTS_MAX,
    OPEN_INDEX,
    ROLES,
    STAGED_KEYS,
    Account,
    KeyVersion,
    StagedKey,
)
from strongroom_node.sdk.acme import keys
from strongroom_node.sdk.acme.client import ACMEClient, check_directory_url
from strongroom_node.sdk.acme.errors import ACMEError, ACMERejected
from strongroom_node.sdk.acme.resources import URL_CHARACTERS_MAX
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, Int, Map, StringList, Text
from strongroom_node.sdk.names.hosts import is_mailbox
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.web import create_tls_context

KEY_VERSIONS_MAX: Final = 1000
"""Maximum keys in the life of an account: a rotation each week for 19 years."""


def _describe_account(account: Account) -> dict[str, Any]:
    account_keys = {
        str(number): {"key_type": key.key_type, "key_version": number, "key_creation_date": format_rfc3339(key.created)}
        for number, key in enumerate(account.key_versions)
    }
    return {
        "directory_url": account.directory_url,
        "email_contacts": account.email_contacts,
        "trusted_ca": account.trusted_ca,
        "key_type": account.key_versions[-1].key_type,
        "acme_account_key_id": account.url,
        "active_key_version": len(account.key_versions) - 1,
        "account_keys": account_keys,
        "creation_date": format_rfc3339(account.created),
        "last_updated_date": format_rfc3339(account.updated),
    }


async def _read_account(engine: ExternalCAEngine, request: Request) -> Response | None:
    account = ACCOUNTS.find(engine, request)
    return None if account is None else Response(data={"name": ACCOUNTS.key(request), **_describe_account(account)})


def _read_key_type(request: Request) -> str:
    key_type: str = request.get("key_type") or keys.KEY_TYPES[0]
    if key_type not in keys.KEY_TYPES:
        raise BadRequest(f"key_type must be one of {', '.join(keys.KEY_TYPES)}")
    return key_type


def _read_emails(request: Request) -> tuple[str, ...]:
    emails = tuple(request.get("email_contacts", ()))
    if not all(map(is_mailbox, emails)):
        raise BadRequest("email_contacts must be email addresses, such as ops@example.com")
    return emails


async def _read_trusted_ca(engine: ExternalCAEngine, request: Request) -> str:
    trusted_ca: str = request.get("trusted_ca", "")
    try:
        if trusted_ca:
            await engine.system.run_blocking(create_tls_context, trusted_ca)
    except ValueError as error:
        raise BadRequest(f"trusted_ca is {error}") from None
    return trusted_ca


def _read_directory_url(request: Request) -> str:
    url: str = request.get("directory_url", "").strip()
    try:
        check_directory_url(url)
    except ValueError as error:
        raise BadRequest(f"directory_url is {error if url else 'required'}") from None
    return url


def _generate_key(key_type: str) -> bytes:
    return keys.encode_key(keys.generate_key(key_type))


async def _choose_key(engine: ExternalCAEngine, name: str, directory_url: str, key_type: str) -> bytes:
    """Return the key of an earlier attempt with an unknown outcome, which the CA may have accepted, or a new one."""
    staged = STAGED_KEYS.get(engine.view, name)
    if staged and staged.directory_url == directory_url and keys.get_key_type(keys.decode_key(staged.key)) == key_type:
        return staged.key
    return await engine.system.run_long(_generate_key, key_type)


async def _store_new_account(
    engine: ExternalCAEngine, request: Request, client: ACMEClient, key: bytes, emails: tuple[str, ...]
) -> None:
    name = ACCOUNTS.key(request)
    now = engine.system.now()
    account = Account(
        directory_url=_read_directory_url(request),
        url=client.account_url,
        key=key,
        key_versions=(KeyVersion(keys.get_key_type(keys.decode_key(key)), now),),
        email_contacts=emails,
        trusted_ca=request.get("trusted_ca", ""),
        created=now,
        updated=now,
    )
    with engine.view.transaction() as tx:
        if ACCOUNTS.get(tx, name) is not None:
            raise BadRequest(f'ACME account "{name}" already exists')
        ACCOUNTS.put(tx, name, None, account)
        STAGED_KEYS.put(tx, name, None, None)
    await tx.commit()


async def _create_account(engine: ExternalCAEngine, request: Request) -> None:
    name = ACCOUNTS.key(request)
    directory_url = _read_directory_url(request)
    emails = _read_emails(request)
    trusted_ca = await _read_trusted_ca(engine, request)
    try:
        binding = keys.ExternalAccountBinding.parse(request.get("eab_kid", ""), request.get("eab_key", ""))
    except ValueError as error:
        raise BadRequest(f"eab_kid and eab_key are invalid: {error}") from None
    key = await _choose_key(engine, name, directory_url, _read_key_type(request))
    client = await engine.system.run_blocking(engine.create_client, directory_url, trusted_ca, key)
    await engine.system.require_active()
    await client.load_directory()
    await engine.stage_key(name, StagedKey(directory_url, key, engine.system.now()))
    try:
        await client.register(emails, binding)
    except ACMERejected as error:
        await engine.stage_key(name, None)
        raise BadRequest(*error.messages) from error
    await _store_new_account(engine, request, client, key, emails)


async def _update_account(engine: ExternalCAEngine, request: Request, before: Account) -> None:
    """Change the contacts and `trusted_ca`. Terraform sends the other fields again."""
    name = ACCOUNTS.key(request)
    if request.get("directory_url", before.directory_url).strip() != before.directory_url:
        raise BadRequest("directory_url cannot be changed: create another account")
    if request.has("key_type") and _read_key_type(request) != before.key_versions[-1].key_type:
        raise BadRequest("key_type cannot be changed here: use rotate-key")
    emails = _read_emails(request) if request.has("email_contacts") else before.email_contacts
    trusted_ca = await _read_trusted_ca(engine, request) if request.has("trusted_ca") else before.trusted_ca
    if emails != before.email_contacts:
        await engine.system.require_active()
        await engine.settle_rotation(name)
        key = engine.require_account(name).key
        client = await engine.system.run_blocking(
            engine.create_client, before.directory_url, trusted_ca, key, before.url
        )
        try:
            await client.update_contacts(emails)
        except ACMERejected as error:
            raise BadRequest(*error.messages) from error
    with engine.view.transaction() as tx:
        if (account := ACCOUNTS.get(tx, name)) is not None:
            changes = {"email_contacts": emails, "trusted_ca": trusted_ca, "updated": engine.system.now()}
            ACCOUNTS.put(tx, name, account, replace(account, **changes))
    await tx.commit()


async def _write_account(engine: ExternalCAEngine, request: Request) -> Response | None:
    async with engine.account_lock:
        before = ACCOUNTS.find(engine, request)
        await (_create_account(engine, request) if before is None else _update_account(engine, request, before))
    response = await _read_account(engine, request)
    if response is not None and before is not None and request.get("eab_key"):
        response.warnings = ["eab_kid and eab_key have no effect: the CA needs them only to create an account"]
    return response


async def _import_account(engine: ExternalCAEngine, request: Request) -> Response | None:
    if engine.view.count(ACCOUNTS.prefix) >= ACCOUNTS_MAX:
        raise BadRequest(f"the limit of {ACCOUNTS_MAX} entries per mount has been reached: use another mount")
    directory_url = _read_directory_url(request)
    trusted_ca = await _read_trusted_ca(engine, request)
    try:
        key = keys.encode_key(await engine.system.run_long(keys.parse_key, request.get("account_key", "")))
    except ValueError as error:
        raise BadRequest(f"account_key is invalid: {error}") from None
    client = await engine.system.run_blocking(engine.create_client, directory_url, trusted_ca, key)
    async with engine.account_lock:
        try:
            upstream = await client.find_account()
        except ACMERejected as error:
            raise BadRequest(*error.messages) from error
        if upstream is None:
            raise BadRequest("the CA has no account for account_key")
        emails = tuple(contact.removeprefix("mailto:") for contact in upstream.contact or ())
        await _store_new_account(engine, request, client, key, emails)
    return await _read_account(engine, request)


async def _rotate_key(engine: ExternalCAEngine, request: Request) -> Response:
    name = ACCOUNTS.key(request)
    key_type = _read_key_type(request)
    async with engine.account_lock:
        roles = [role for role in (await ROLES.load_all(engine.view)).values() if role.acme_account_name == name]
        if not request.get("force") and any(engine.view.list_page(f"{OPEN_INDEX}{role.id}/") for role in roles):
            raise BadRequest("the account has active orders, whose challenges depend on its key: wait, or set force")
        await engine.system.require_active()
        await engine.settle_rotation(name)
        account, client = await engine.load_client(name)
        if len(account.key_versions) >= KEY_VERSIONS_MAX:
            raise BadRequest(f"an account can have at most {KEY_VERSIONS_MAX} keys: create another account")
        key = await _choose_key(engine, name, account.directory_url, key_type)
        await client.load_directory()
        await engine.stage_key(name, StagedKey(account.directory_url, key, engine.system.now()))
        try:
            await client.change_key(keys.AccountKey(keys.decode_key(key)))
        except ACMERejected as error:
            raise BadRequest(*error.messages) from error
        await engine.adopt_key(name, key)
    version = len(account.key_versions)
    data = {"name": name, "old_active_key_version": version - 1, "new_active_key_version": version}
    return Response(data={**data, "key_type": key_type, "rotated_at": format_rfc3339(engine.system.now())})


async def _delete_account(engine: ExternalCAEngine, request: Request) -> Response | None:
    """Delete an account, and deactivate it at the CA if possible: the CA may no longer exist."""
    name = ACCOUNTS.key(request)
    async with engine.account_lock:
        client = (await engine.load_client(name))[1] if ACCOUNTS.get(engine.view, name) else None
        await engine.system.require_active()
        with engine.view.transaction() as tx:
            for role_name, role in ROLES.all(tx).items():
                if role.acme_account_name == name:
                    raise BadRequest(f'ACME account "{name}" is in use by the role "{role_name}"')
            ACCOUNTS.put(tx, name, None, None)
            STAGED_KEYS.put(tx, name, None, None)
            urls_in_use = {account.url for account in ACCOUNTS.all(tx).values()}  # a key can be imported twice
        await tx.commit()
        engine.evict_client(name)
    try:
        if client is not None and client.account_url not in urls_in_use:
            await client.deactivate_account()
    except ACMEError as error:
        return Response(warnings=[f"the account was deleted here, but {error.messages[0]}"])
    return None


_NAME: Final = Text("Name of the account.")
_KEY_TYPE: Final = Text("Type of the account's key.", default=keys.KEY_TYPES[0], options=keys.KEY_TYPES)
_CA_FIELDS: Final[dict[str, Field]] = {
    "directory_url": Text(
        "URL of the CA's ACME directory, such as https://acme-v02.api.letsencrypt.org/directory.",
        max_length=URL_CHARACTERS_MAX,
        required=True,
    ),
    "trusted_ca": Text(
        "CA certificates that verify the directory's server, in PEM. Default: the system's.",
        max_length=256 << 10,
        syntax="file",
    ),
}
_RESPONSE_FIELDS: Final[dict[str, Field]] = {
    "acme_account_key_id": Text("URL of the account at the CA."),
    "active_key_version": Int("Version of the current key."),
    "account_keys": Map("Type and creation date of each key, by version."),
    "creation_date": Text("When the account was created."),
    "last_updated_date": Text("When the account was last changed."),
}

PATHS: Final = (
    *ACCOUNTS.paths(
        "config/acme-account/{name}",
        fields={
            "name": _NAME,
            **_CA_FIELDS,
            "email_contacts": StringList(
                "Email addresses at which the CA may contact you.", max_items=20, max_length=4096, common=True
            ),
            "key_type": _KEY_TYPE,
            "eab_kid": Text("Key ID of an external account binding, if the CA needs one.", max_length=512, secret=True),
            "eab_key": Text("MAC key of the binding, in base64url. It is not stored.", max_length=2048, secret=True),
        },
        read=_read_account,
        write=_write_account,
        delete=_delete_account,
        describe=_describe_account,
        response_fields=_RESPONSE_FIELDS,
        has_create=True,
        keeps_omitted_fields=True,
        write_exposure=Exposure.NOTHING,
        help="Manage an account at an ACME CA. Creating it accepts the CA's terms; deleting it deactivates it there.",
        list_help="List the ACME accounts.",
        title="ACME account",
    ),
    Path(
        "config/acme-account/{name}/import",
        fields={
            "name": _NAME,
            **_CA_FIELDS,
            "account_key": Text(
                "Private key of the account, in PEM.", max_length=32 << 10, secret=True, required=True, syntax="file"
            ),
        },
        update=_import_account,
        response_fields=_RESPONSE_FIELDS,
        write_exposure=Exposure.NOTHING,
        help="Import an account that exists at the CA.",
        ui_hidden=True,  # the UI would offer it on the page of an existing account
    ),
    Path(
        "config/acme-account/{name}/rotate-key",
        fields={
            "name": _NAME,
            "key_type": _KEY_TYPE,
            "force": Bool("Rotate despite active orders, whose challenges must then be fulfilled again."),
        },
        update=_rotate_key,
        response_fields={"new_active_key_version": Int("Version of the new key.")},
        write_exposure=Exposure.NOTHING,
        help="Replace the key of an account.",
    ),
)
