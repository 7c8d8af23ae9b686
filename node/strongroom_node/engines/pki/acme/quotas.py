"""Per-mount limits on what ACME clients without an external account binding (EAB) can store.

A quota counts records in buckets by their expiry, `acme/quota/<name>/<end of the bucket>`, so a check reads a few dozen
counters however many records there are. A bucket is deleted when all its records have expired.
"""

from typing import Final, NamedTuple

from strongroom_node.engines.pki.acme.problems import ACMEProblem
from strongroom_node.engines.pki.acme.records import PREFIX, ACMEAccount, schedule_deletion
from strongroom_storage.transaction import Transaction

_HOUR_SECONDS: Final = 3600
_COUNTER_BYTES: Final = 4


class ACMEQuota(NamedTuple):
    """A limit on the unexpired records of one kind."""

    name: str
    limit: int
    bucket_seconds: int
    description: str

    def acquire(self, tx: Transaction, count: int, expires: int, now: int) -> None:
        """Count new records. Raises ACMEProblem if they would exceed the limit."""
        prefix = f"{PREFIX}quota/{self.name}/"
        used = sum(_read_counter(tx, prefix + bucket) for bucket in tx.list_page(prefix, after=f"{now:010x}"))
        if used + count > self.limit:
            raise ACMEProblem(
                "rateLimited",
                f"this mount allows at most {self.limit} {self.description}; retry later, or use an external account "
                "binding",
            )
        path, bucket_expiry = self._find_bucket(expires)
        tx.put(PREFIX + path, (_read_counter(tx, PREFIX + path) + count).to_bytes(_COUNTER_BYTES))
        schedule_deletion(tx, path, bucket_expiry)

    def release(self, tx: Transaction, count: int, expires: int) -> None:
        """Subtract unexpired records from the count. It stops at 0, because older versions did not count records."""
        path, _ = self._find_bucket(expires)
        if used := _read_counter(tx, PREFIX + path):
            tx.put(PREFIX + path, max(0, used - count).to_bytes(_COUNTER_BYTES))

    def _find_bucket(self, expires: int) -> tuple[str, int]:
        bucket_expiry = expires + -expires % self.bucket_seconds
        return f"quota/{self.name}/{bucket_expiry:010x}", bucket_expiry


def _read_counter(tx: Transaction, key: str) -> int:
    return int.from_bytes(tx.get(key) or b"")


NEW_ACCOUNTS_QUOTA: Final = "accounts"
_NEW_ACCOUNT_ORDERS_QUOTA: Final = "first-orders"
_ESTABLISHED_ACCOUNT_ORDERS_QUOTA: Final = "later-orders"
QUOTAS: Final = {
    quota.name: quota
    for quota in (
        ACMEQuota(
            NEW_ACCOUNTS_QUOTA, 10_000, 24 * _HOUR_SECONDS, "accounts that have neither an EAB nor a certificate"
        ),
        ACMEQuota(
            _NEW_ACCOUNT_ORDERS_QUOTA,
            20_000,
            _HOUR_SECONDS,
            "open authorizations of accounts without an EAB or a certificate",
        ),
        ACMEQuota(
            _ESTABLISHED_ACCOUNT_ORDERS_QUOTA,
            20_000,
            _HOUR_SECONDS,
            "open authorizations of established accounts without an EAB",
        ),
    )
}
"""The quotas by name. Together they allow 50 MiB: an account or authorization takes about 1 KiB with its indexes."""


def select_order_quota(account: ACMEAccount) -> str:
    """Return the name of the quota for an account's authorizations, or "" if the account has an EAB.

    Accounts that have had a certificate get a separate quota, so that new accounts cannot block their renewals.
    """
    if account.eab_id:
        return ""
    return _ESTABLISHED_ACCOUNT_ORDERS_QUOTA if account.last_not_after else _NEW_ACCOUNT_ORDERS_QUOTA
