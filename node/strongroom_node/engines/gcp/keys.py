"""Leased service account keys.

GCP chooses a key's ID, and a key has no label, so the intent (the write-ahead record of the lease) holds only the
account and the time. If the response to a creation is lost, the key is unusable, because the private key is lost too,
but it counts against the account's limit. Cleanup deletes such a key from a roleset's account. On a static account it
could be an operator's key, so it is only listed in the error that reports the key limit.

An account's inventory is the stored record of what this mount has created for that account. Cleanup works from it.
"""

import hashlib
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from strongroom_node.engines.gcp.bindings import canonicalize_bindings
from strongroom_node.engines.gcp.cleanup import POLL_INTERVAL_SECONDS, schedule_cleanup
from strongroom_node.engines.gcp.engine import (
    PROPAGATION_SECONDS_MAX,
    REJECTIONS,
    REQUEST_DURATION_SECONDS_MAX,
    GCPSecretsEngine,
)
from strongroom_node.engines.gcp.fields import require_account
from strongroom_node.engines.gcp.records import (
    ROLESETS,
    SERVICE_ACCOUNT_KEY,
    STATIC_ACCOUNTS,
    AccountInventory,
    ManagedAccount,
)
from strongroom_node.sdk.cloud.gcp import iam as gcp_iam
from strongroom_node.sdk.cloud.gcp.iam import KEY_ALGORITHM, KEY_TYPE, KEYS_MAX, AccountName, KeyResource
from strongroom_node.sdk.cloud.rest import CloudError, CloudThrottled
from strongroom_node.sdk.connections import OPERATION_CREATE, OPERATION_REVOKE
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest, RequestError, Unavailable
from strongroom_node.sdk.fields import Duration, Text
from strongroom_node.sdk.intents import Creation
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret

_CHOICES: Final = {
    "key_algorithm": (KEY_ALGORITHM, "KEY_ALG_RSA_1024", "KEY_ALG_UNSPECIFIED"),
    "key_type": (KEY_TYPE, "TYPE_PKCS12_FILE", "TYPE_UNSPECIFIED"),
}


class KeyLease(msgspec.Struct, frozen=True, kw_only=True):
    """The internal data of a key's lease. `key_id` is empty in the intent."""

    account_storage_key: str = msgspec.field(name="record")
    """The storage key of the roleset or static account."""
    project: str
    email: str
    bindings_digest: str
    requested_at: float
    key_id: str = ""
    lifetime_seconds: int = 0
    """How long GCP accepts the key, if an organization policy makes that less than the mount's max TTL; else 0."""

    @property
    def account(self) -> AccountName:
        """Return the name of the key's account."""
        return AccountName(self.project, self.email)


def add_key_attempt(inventory: AccountInventory, requested_at: float) -> AccountInventory:
    """Record the time of a request for a key whose response may be lost, if this mount created the account."""
    return (
        replace(inventory, key_creation_attempt_times=(*inventory.key_creation_attempt_times, requested_at))
        if inventory.creation_tag
        else inventory
    )


async def create_key(
    engine: GCPSecretsEngine, account: AccountName, algorithm: str = KEY_ALGORITHM, key_type: str = KEY_TYPE
) -> KeyResource:
    """Create a key. Raises BadRequest if the account has too many, which GCP's own error does not say."""
    try:
        return await gcp_iam.create_key(engine.gcp, account, algorithm, key_type)
    except (CloudError, CloudThrottled) as error:
        keys = []
        if isinstance(error, CloudThrottled) or gcp_iam.may_be_key_limit_error(error):
            with suppress(RequestError):
                keys = await gcp_iam.list_keys(engine.gcp, account)
        if len(keys) < KEYS_MAX:
            raise
    inventory = engine.get_inventory(account)
    recorded_key_ids = {*inventory.key_ids, *_list_leased_keys(engine, inventory)}
    unknown = ", ".join(key.id for key in keys if key.id not in recorded_key_ids)
    hint = f"; keys not managed by this mount: {unknown}" if unknown else ""
    raise BadRequest(f"{account.email} has {KEYS_MAX} keys, which is GCP's limit: revoke a lease or use tokens{hint}")


def _list_leased_keys(engine: GCPSecretsEngine, inventory: AccountInventory) -> dict[str, str]:
    return {key_id: lease_id for key_id, lease_id in inventory.leased_keys.items() if engine.system.has_lease(lease_id)}


def compute_bindings_digest(account: ManagedAccount) -> str:
    """Return the digest with which a lease detects that its account's bindings have changed."""
    return hashlib.sha256(msgspec.json.encode(canonicalize_bindings(account.bindings), order="sorted")).hexdigest()


async def _issue_key(records: Records[ManagedAccount], engine: GCPSecretsEngine, request: Request) -> Response | None:
    for field, choices in _CHOICES.items():
        if (request.get(field) or choices[0]) not in choices:
            raise BadRequest(f"{field} must be one of {', '.join(choices)}")
    account = require_account(records, engine, request, SERVICE_ACCOUNT_KEY)
    with engine.track_request(OPERATION_CREATE):
        async with engine.lock(account.email):  # cleanup must not see the key before its lease is stored
            if require_account(records, engine, request, SERVICE_ACCOUNT_KEY) != account:
                raise Unavailable("the account was changed concurrently; retry the request")
            return await _create_leased_key(engine, request, records.prefix + records.key(request), account)


async def _create_leased_key(
    engine: GCPSecretsEngine, request: Request, storage_key: str, account: ManagedAccount
) -> Response:
    config = engine.get_config()
    lease = KeyLease(
        account_storage_key=storage_key,
        project=account.project,
        email=account.email,
        bindings_digest=compute_bindings_digest(account),
        requested_at=engine.system.now(),
    )
    ttl = request.get("ttl", 0.0) or config.ttl
    secret = Secret(KEY_SECRET_TYPE.name, ttl=ttl, max_ttl=config.max_ttl, internal=msgspec.to_builtins(lease))
    intent = engine.system.prepare_intent(request, secret, due_seconds=REQUEST_DURATION_SECONDS_MAX)
    options = [request.get(field) or choices[0] for field, choices in _CHOICES.items()]
    async with Creation(intent, rejections=REJECTIONS) as creation:
        send = partial(creation.send, partial(create_key, engine, account.name, *options))
        key = await engine.retry_while_propagating(account, send, is_pending=gcp_iam.may_be_propagating)
    lease = replace(lease, key_id=key.id)
    if key.valid_before_time is not None:
        lifetime_seconds = max(1, int(key.valid_before_time.timestamp() - lease.requested_at))
        if lifetime_seconds < engine.system.max_lease_ttl():
            lease = replace(lease, lifetime_seconds=lifetime_seconds)
            intent.shorten(lifetime_seconds, "an organization policy of GCP limits the lifetime of keys")
    secret.internal = msgspec.to_builtins(lease)

    def add_lease(inventory: AccountInventory) -> AccountInventory:
        return replace(inventory, leased_keys=_list_leased_keys(engine, inventory) | {key.id: intent.lease_id})

    data = {
        "private_key_data": key.private_key_data,
        "key_algorithm": key.key_algorithm,
        "key_type": key.private_key_type,
    }
    try:
        return await intent.issue_lease(data, lambda tx: engine.edit_inventory(tx, account.name, add_lease))
    except RequestError:
        with suppress(RequestError):
            await _delete_leased_key(engine, lease)  # the intent does not have the key's ID
        raise


async def _delete_leased_key(engine: GCPSecretsEngine, lease: KeyLease) -> None:
    """Delete a key. If its ID is unknown, or it may still be propagating, leave it to cleanup."""
    consistent_at = lease.requested_at + PROPAGATION_SECONDS_MAX

    def add_key_to_clean_up(inventory: AccountInventory) -> AccountInventory:
        if not lease.key_id:
            return add_key_attempt(inventory, lease.requested_at)
        return replace(
            inventory,
            key_ids=(*inventory.key_ids, lease.key_id),
            consistent_at=max(inventory.consistent_at, consistent_at),
        )

    if lease.key_id:
        with engine.system.get_health_tracker().track_call(OPERATION_REVOKE):
            if (
                await gcp_iam.delete_key(engine.gcp, lease.account, lease.key_id)
                or engine.system.now() >= consistent_at
            ):
                return
    engine.system._require_running_tasks()  # noqa: SLF001 -- not part of the plugin API
    with engine.view.transaction() as tx:
        engine.edit_inventory(tx, lease.account, add_key_to_clean_up)
        schedule_cleanup(engine, tx, lease.email, POLL_INTERVAL_SECONDS)
    await tx.commit()


async def _revoke_key(engine: GCPSecretsEngine, request: Request) -> Response | None:
    await _delete_leased_key(engine, msgspec.convert(request.secret_data, KeyLease))
    return None


async def _renew_key(engine: GCPSecretsEngine, request: Request) -> Response:
    lease, config = msgspec.convert(request.secret_data, KeyLease), engine.get_config()
    account = engine.view.get_cached(lease.account_storage_key, ROLESETS.decode)
    if account is None or account.email != lease.email or compute_bindings_digest(account) != lease.bindings_digest:
        raise BadRequest(
            f"{lease.account_storage_key} was deleted or rotated, or its bindings have changed,"
            " since the key was issued"
        )
    if engine.system.now() >= lease.requested_at + REQUEST_DURATION_SECONDS_MAX:  # a newer key may still be propagating
        with engine.track_request("renew"):
            if not await gcp_iam.has_key(engine.gcp, lease.account, lease.key_id):
                raise BadRequest("the key no longer exists in GCP")
    max_ttl = min(filter(None, (config.max_ttl, lease.lifetime_seconds)), default=0.0)
    return Response(secret=Secret(KEY_SECRET_TYPE.name, ttl=config.ttl, max_ttl=max_ttl))


KEY_SECRET_TYPE: Final = SecretType(SERVICE_ACCOUNT_KEY, _revoke_key, renew=_renew_key, account_field="email")


def _declare_key_path(pattern: str, records: Records[ManagedAccount]) -> Path:
    prefix, handler = records.prefix.rstrip("/"), partial(_issue_key, records)
    return Path(
        pattern,
        fields={
            "name": Text(f"Name of the {prefix.replace('-', ' ')}.", values_from=prefix),
            "key_algorithm": Text(
                "Algorithm of the key.", default=KEY_ALGORITHM, query=True, choices=_CHOICES["key_algorithm"]
            ),
            "key_type": Text("Format of the private key.", default=KEY_TYPE, query=True, choices=_CHOICES["key_type"]),
            "ttl": Duration("TTL of the lease. Default: the mount's ttl.", query=True),
        },
        read=handler,
        update=handler,
        where=Where.ACTIVE,
        side_effects=True,
        issues_own_credentials=True,
        response_fields={
            "private_key_data": Text("The key file, in base64.", secret=True),
            "key_algorithm": Text("Algorithm of the key."),
            "key_type": Text("Format of the key file."),
        },
        read_exposure=Exposure.LEASE,
        write_exposure=Exposure.LEASE,
        help="Create a service account key, which is deleted when its lease expires.",
        title="Generate a key",
        ui_shown_if=({"secret_type": (SERVICE_ACCOUNT_KEY,)},),
        ui_hidden=not pattern.startswith(prefix),
    )


PATHS = (
    _declare_key_path("roleset/{name}/key", ROLESETS),
    _declare_key_path("key/{name}", ROLESETS),
    _declare_key_path("static-account/{name}/key", STATIC_ACCOUNTS),
)
