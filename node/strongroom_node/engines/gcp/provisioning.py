"""The provisioning steps that rolesets and static accounts share.

Each step updates the account's inventory, the write-ahead record of what the mount creates, before it changes GCP.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.gcp import policies
from strongroom_node.engines.gcp.bindings import canonicalize_bindings, merge_bindings
from strongroom_node.engines.gcp.cleanup import schedule_cleanup, try_cleanup
from strongroom_node.engines.gcp.engine import (
    PROPAGATION_SECONDS_MAX,
    REJECTIONS,
    REQUEST_DURATION_SECONDS_MAX,
    GCPSecretsEngine,
)
from strongroom_node.engines.gcp.fields import build_response, require_account
from strongroom_node.engines.gcp.keys import add_key_attempt, create_key
from strongroom_node.engines.gcp.records import ACCESS_TOKEN, AccountInventory, ManagedAccount
from strongroom_node.engines.gcp.resources import parse_resource
from strongroom_node.sdk.cloud.gcp import iam as gcp_iam
from strongroom_node.sdk.cloud.gcp.client import IAM, build_api_url, convert_response
from strongroom_node.sdk.cloud.gcp.iam import ServiceAccount
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, SystemRejected
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_storage.crypto.entropy import random_base62

CREATION_TAG_CHARACTERS: Final = 24
DISPLAY_NAME_CHARACTERS_MAX: Final = 100


class AccountChange:
    """An update in progress of the roleset or static account `name`. `account` is the record that `commit` stores."""

    def __init__(
        self,
        engine: GCPSecretsEngine,
        records: Records[ManagedAccount],
        name: str,
        account: ManagedAccount,
        deadline: float,
    ) -> None:
        self._engine, self._gcp, self._records, self._name = engine, engine.gcp, records, name
        self._deadline = deadline
        self.account = account
        self.warnings: list[str] = []

    async def start(self) -> None:
        """Add the record's storage key to the inventory, and schedule a cleanup in case the change is interrupted."""
        engine, record_key = self._engine, self._records.prefix + self._name
        consistent_at = engine.system.now() + PROPAGATION_SECONDS_MAX
        with engine.view.transaction() as tx:
            engine.edit_inventory(
                tx,
                self.account.name,
                lambda inventory: replace(
                    inventory,
                    record_keys=tuple(sorted({*inventory.record_keys, record_key})),
                    consistent_at=consistent_at,
                ),
            )
            schedule_cleanup(engine, tx, self.account.email, REQUEST_DURATION_SECONDS_MAX)
        await tx.commit()

    async def create_account(self) -> None:
        """Create the service account of a roleset."""
        name, tag = self.account.name, random_base62(CREATION_TAG_CHARACTERS)
        properties = {
            "displayName": f"Service account for Vault secrets backend role set {self._name}"[
                :DISPLAY_NAME_CHARACTERS_MAX
            ],
            "description": f"Managed by Strongroom, which deletes it with its roleset. Tag: {tag}",
        }
        body = {"accountId": name.email.partition("@")[0], "serviceAccount": properties}
        url = build_api_url(IAM, "projects", name.project, "serviceAccounts")
        await self._engine.commit_inventory_edit(name, partial(replace, creation_tag=tag))
        try:
            response = await self._gcp.call("POST", url, operation="create a service account", json=body)
        except REJECTIONS:
            await self._engine.commit_inventory_edit(name, partial(replace, creation_tag=""))
            raise
        await self._engine.commit_inventory_edit(
            name, partial(replace, unique_id=convert_response(response, ServiceAccount).unique_id)
        )

    async def adopt_account(self, existing: ServiceAccount) -> None:
        """Record the ID of a static account. Discard the grants of an earlier account with the same email."""

        def edit(inventory: AccountInventory) -> AccountInventory:
            if inventory.unique_id not in {"", existing.unique_id}:
                inventory = replace(inventory, grants={}, creation_tag="")
            return replace(inventory, unique_id=existing.unique_id)

        await self._engine.commit_inventory_edit(self.account.name, edit)

    async def grant_roles(self) -> None:
        """Add the roles of the record's bindings that the account lacks."""
        for resource, roles in canonicalize_bindings(self.account.bindings).items():
            grant = partial(self._grant_missing_roles, resource, roles)
            await policies.retry_edit(self._gcp, grant, is_pending=self._is_grant_retryable, deadline=self._deadline)

    def _is_grant_retryable(self, error: CloudError) -> bool:
        """Return whether to retry: the policy changed concurrently, or the account has not propagated yet."""
        return policies.is_conflict(error) or (error.status == 400 and self.account.email in error.reason)

    async def _grant_missing_roles(self, name: str, roles: tuple[str, ...]) -> None:
        engine, account, resource = self._engine, self.account.name, parse_resource(name)
        member, policy = f"serviceAccount:{account.email}", await policies.fetch_policy(self._gcp, resource)
        if not (missing := set(roles) - policy.list_roles({member})):
            return
        before = engine.get_inventory(account).grants
        await engine.commit_inventory_edit(
            account, partial(replace, grants=merge_bindings([*before.items(), (name, missing)]))
        )
        try:
            await policies.write_policy(self._gcp, resource, policy.add_roles(member, missing))
        except REJECTIONS as error:
            # Roll back the inventory, so that cleanup does not remove these roles if an administrator adds them later.
            # The exception is a conflict from Cloud Storage: the HTTP client retries its PUT after a lost connection,
            # so the first attempt may have succeeded and caused the conflict.
            if not (
                resource.type.service == "storage" and isinstance(error, CloudError) and policies.is_conflict(error)
            ):
                await engine.commit_inventory_edit(account, partial(replace, grants=before))
            raise

    async def create_token_key(self) -> None:
        """Create the key that is exchanged for access tokens, if the record's secret type is `access_token`."""
        if self.account.secret_type != ACCESS_TOKEN:
            return
        key = await self._gcp.rest.retry_until_consistent(
            self._try_create_key, is_pending=gcp_iam.may_be_propagating, deadline=self._deadline
        )
        token_key = gcp_iam.parse_created_key(key)
        self.account = replace(self.account, token_key=token_key, changed_at=self._engine.system.now())

    async def _try_create_key(self) -> gcp_iam.KeyResource:
        engine, account, now = self._engine, self.account.name, self._engine.system.now()

        def clear_attempt(inventory: AccountInventory, *key_ids: str) -> AccountInventory:
            attempts = list(inventory.key_creation_attempt_times)
            if now in attempts:
                attempts.remove(now)
            return replace(
                inventory, key_creation_attempt_times=tuple(attempts), key_ids=(*inventory.key_ids, *key_ids)
            )

        await engine.commit_inventory_edit(account, partial(add_key_attempt, requested_at=now))
        try:
            key = await create_key(engine, account)
        except REJECTIONS:
            await engine.commit_inventory_edit(account, clear_attempt)
            raise
        await engine.commit_inventory_edit(account, lambda inventory: clear_attempt(inventory, key.id))
        return key

    async def commit(self) -> None:
        """Store the record, and schedule the cleanup of the account that it used before."""
        with self._engine.view.transaction() as tx:
            before = self._records.get(tx, self._name)
            self._records.put(tx, self._name, before, self.account)
            if before is not None:
                schedule_cleanup(self._engine, tx, before.email, REQUEST_DURATION_SECONDS_MAX)
        await tx.commit()


@asynccontextmanager
async def change_account(
    engine: GCPSecretsEngine,
    records: Records[ManagedAccount],
    name: str,
    account: ManagedAccount,
    deadline: float | None = None,
) -> AsyncIterator[AccountChange]:
    """Yield an `AccountChange` for the caller's provisioning steps. Then store the record, and clean up in GCP.

    The cleanup deletes what the record no longer needs. After a rejected step, it deletes what the earlier steps
    created. The caller holds the record's lock, and passes a `deadline` if the request has already waited for GCP.
    """
    change = AccountChange(engine, records, name, account, deadline or engine.gcp.rest.compute_deadline())
    async with engine.lock(account.email):
        await change.start()
        try:
            yield change
        except CloudError, BadRequest, SystemRejected:
            await try_cleanup(engine, account.email)
            raise
        await change.commit()
        change.warnings += await try_cleanup(engine, account.email)


async def clean_up_unused_account(engine: GCPSecretsEngine, email: str) -> list[str]:
    """Clean up an account that a record has stopped using, and return any warnings."""
    async with engine.lock(email):
        return await try_cleanup(engine, email)


async def delete_record(
    records: Records[ManagedAccount], engine: GCPSecretsEngine, request: Request
) -> Response | None:
    """Delete a roleset or a static account, and what the mount created for it."""
    name = records.key(request)
    async with engine.lock(records.prefix + name):
        with engine.view.transaction() as tx:
            if (account := records.get(tx, name)) is not None:
                records.put(tx, name, account, None)
                schedule_cleanup(engine, tx, account.email, REQUEST_DURATION_SECONDS_MAX)
        await tx.commit()
        return None if account is None else build_response(await clean_up_unused_account(engine, account.email))


async def rotate_token_key(
    records: Records[ManagedAccount], engine: GCPSecretsEngine, request: Request
) -> Response | None:
    """Replace the key that is exchanged for access tokens. Tokens that were issued remain valid."""
    name = records.key(request)
    async with engine.lock(records.prefix + name):
        account = require_account(records, engine, request, ACCESS_TOKEN)
        with engine.track_request("rotate"):
            async with change_account(engine, records, name, account) as change:
                await change.create_token_key()
    return build_response(change.warnings)
