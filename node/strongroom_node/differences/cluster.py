"""Differences in clustering, seals and auditing."""

from typing import Final

from strongroom_node.differences.row import NO_EFFECT, NOT_COMPARED, Action, Difference, Effect

STANDBY_READ: Final = Difference(
    request="A read on a standby",
    strongroom="Served, as current as the active node's. `X-Vault-Index` and 412 work",
    vault="Forwarded",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
UNKNOWN_OUTCOME: Final = Difference(
    request="A write whose outcome is unknown",
    strongroom="503 that says so",
    vault="500, or a 307 that makes the client repeat the write",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
NO_QUORUM: Final = Difference(
    request="A request to a node without a quorum",
    strongroom="503, except for its own status",
    vault="May get stale data for a while",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
NODE_CERTIFICATE: Final = Difference(
    request="Join `vault-0.vault-internal`, whose certificate has `*.vault-internal`",
    strongroom="`Hostname mismatch`: a wildcard needs two more labels. Set `leader_tls_servername` to another name "
    "in the certificate",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
DIRECT_REQUEST: Final = Difference(
    request="A request that bypasses the proxies in `x_forwarded_for_authorized_addrs`",
    strongroom="400, except for the node's status and joining nodes. To serve it, set "
    "`x_forwarded_for_reject_not_present` and `x_forwarded_for_reject_not_authorized` to `false`",
    vault="Served",
    openbao="Served",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
REKEY_BATCH_TOKENS: Final = Difference(
    request="Use a batch token after a rekey",
    strongroom="Rejected. A rekey also replaces [the other keys that a member "
    "holds](concepts/threat-model.md#compromised-node)",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
REKEY_VERIFICATION: Final = Difference(
    request="`operator rekey` with each server's own CLI",
    strongroom="The new keys take effect [once they are printed](operations/key-rotation.md#rekey). With `-pgp-keys`,"
    " `-backup` is the default",
    vault="They take effect at once, even if the response is lost",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
RESTORED_CREDENTIALS: Final = Difference(
    request="Restore an earlier snapshot",
    strongroom="[Credentials stay as they are](operations/backup-and-restore.md#what-stays), and so do later mounts,"
    " policies, roles and groups. Writes get 503 meanwhile. `-exact` is Vault's restore",
    vault="Revives what was revoked, and removes all that is younger",
    openbao="Revives what was revoked, and removes all that is younger",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
NEWER_SNAPSHOT: Final = Difference(
    request="Restore a snapshot with writes that the cluster lacks, as after a backup of the storage",
    strongroom="[Needs `-exact`](operations/backup-and-restore.md#a-snapshot-that-is-newer-than-the-cluster), and"
    " starts on hold",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
FOREIGN_SNAPSHOT: Final = Difference(
    request="Restore another cluster's snapshot with `-force`",
    strongroom="Starts on [hold](moving.md#the-hold), until a write to `sys/takeover/activate`",
    vault="Revokes and rotates that cluster's external credentials",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
PGP_ALGORITHMS: Final = Difference(
    request="A PGP key with ElGamal, Brainpool, secp256k1, RSA or DSA below 2048 bits, or SHA-1 self-signatures",
    strongroom="Rejected, with the cause and a remedy",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
INIT_SHARES: Final = Difference(
    request="`sys/init` with auto-unseal and `secret_shares`, `secret_threshold` or `pgp_keys`",
    strongroom="Applied to the recovery keys, with a warning. Rejected if those have different values, which Vault's"
    " CLI always sends",
    vault="Rejected",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
SEAL_UNAVAILABLE: Final = Difference(
    request="Start while auto-unseal is failing",
    strongroom="`sys/seal-status` and `status` show `seal_unavailable` (`reason`, `retry_seconds`)",
    vault="Version 1.15 exits",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
MISSPELLED_SETTING: Final = Difference(
    request="Start a server, agent or proxy with an unknown key that is within two letters of a known one",
    strongroom="Exits, and names the intended key",
    vault="Starts without the setting",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
UNUSED_TLS_SETTING: Final = Difference(
    request="Start with `tls_require_and_verify_client_cert` and `tls_disable`, or with a CA file but a remote `http`"
    " address for a transit seal or Consul",
    strongroom="Exits",
    vault="Starts without TLS",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
MLOCK: Final = Difference(
    request="Start with `disable_mlock = false` if memory cannot be locked",
    strongroom="Exits if swap is on",
    vault="Exits",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
FAILED_AUDIT_DEVICE: Final = Difference(
    request="A request while all audit devices fail",
    strongroom="[Served](operations/audit-logging.md#when-a-device-fails)",
    vault="Not served",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=Effect(Action.REPORT, "the target must be able to write to it, or it serves no request"),
    is_tested=False,
)
DISABLED_AUDIT_DEVICE: Final = Difference(
    request="Disable an audit device while it fails, or while a node is down",
    strongroom="200, with the [file for its undelivered records](operations/audit-logging.md#when-a-device-fails)",
    vault="204",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
READ_ONLY_DATABASE: Final = Difference(
    request="Read while the PostgreSQL or MySQL storage is read-only",
    strongroom="503, because [another server may be the primary](operations/database-storage.md#outages)",
    vault="Served by a single node",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
