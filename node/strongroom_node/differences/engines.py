"""Differences in secrets engines."""

from typing import Final

from strongroom_node.differences.row import MOUNT_OMITTED, NO_EFFECT, NOT_COMPARED, SAME, Action, Difference, Effect

KV_NUMBER: Final = Difference(
    request="Read a number such as `1234567890123456789` or `1.10` from KV version 2",
    strongroom="As written",
    vault="Rounded, and formatted as a 64-bit float",
    openbao="Rounded, and formatted as a 64-bit float",
    takeover=NO_EFFECT,
    handback=Effect(Action.REPORT, "{product} rounds or reformats a number in {versions}: store it as a string"),
)
KV_NAMES: Final = Difference(
    request="Read the names of KV version 2 secrets from the storage",
    strongroom="[Readable](concepts/threat-model.md#stolen-or-modified-storage)",
    vault="Encrypted",
    openbao="Encrypted",
    takeover=Effect(Action.REPORT, "the names of secrets are no longer encrypted in storage"),
    handback=Effect(Action.CORRECT),
    is_tested=False,
)
TRASH: Final = Difference(
    request="Delete a KV v2 secret's metadata, a transit key, a mount or a namespace",
    strongroom="Restorable: it stays in the trash for 72 hours, and the response has a warning",
    vault="Erased",
    openbao="Erased",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
KV_EXCLUDE_DELETED: Final = Difference(
    request="List with `exclude_deleted` a secret whose `delete_version_after` has not passed",
    strongroom="Listed",
    vault="Not listed",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
CONVERGENT_NONCE: Final = Difference(
    request="Encrypt twice with a convergent key and different `associated_data`",
    strongroom="Two nonces",
    vault="One nonce",
    openbao="One nonce",
    takeover=Effect(
        Action.REPORT,
        "with associated_data, new ciphertexts differ from the old ones, so equality lookups fail to match",
    ),
    handback=Effect(
        Action.REPORT,
        "with associated_data, new ciphertexts differ from the old ones, so equality lookups fail to match",
    ),
)
STATIC_ROLE_CONNECTION: Final = Difference(
    request="Create a static database role whose connection does not exist",
    strongroom="400. Ansible's `vault_database_static_role_create` then shows its own advice, which fails that test "
    "of `community.hashi_vault`",
    vault="500",
    openbao="500",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
EARLY_REVOCATION: Final = Difference(
    request="Revoke a PostgreSQL or MySQL user before its lease expires",
    strongroom="Its sessions are terminated",
    vault="They stay open",
    openbao="They stay open",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
END_SESSIONS: Final = Difference(
    request="The expiry of a database user whose connection has `end_sessions`",
    strongroom="Its sessions are terminated",
    vault="They stay open",
    openbao="They stay open",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT, "{product} has no end_sessions, so a revoked user's sessions stay open", "end_sessions"
    ),
    is_tested=False,
)
SSH_TEMPLATE_COMMA: Final = Difference(
    request="Request the SSH principal `root` with the template value `ann,root`, in `allowed_users` or `default_user`",
    strongroom="Rejected",
    vault="Accepted",
    openbao=SAME,
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT, "Vault does not reject identity values with a comma or * in its {flags}", "templates"
    ),
)
SSH_TEMPLATE_WILDCARD: Final = Difference(
    request="Request an SSH host certificate for a template value with `?`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT,
        "{product} does not reject identity values with the wildcard ? in its allowed_domains_template",
        "wildcards",
    ),
)
SSH_CA_REPLACEMENT: Final = Difference(
    request="Write `ssh/config/ca` again",
    strongroom="Rejected",
    vault=SAME,
    openbao="Accepted: it replaces the default issuer",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
SSH_CA_PRIVATE_KEY: Final = Difference(
    request="Write `ssh/config/ca` with only a `private_key`",
    strongroom="Rejected",
    vault="Generates another CA",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
SSH_ZERO_ADDRESS: Final = Difference(
    request="Request an OTP for an address in `exclude_cidr_list`, from a role in `config/zeroaddress`",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=Effect(Action.CORRECT, "{name} is removed, because its exclude_cidr_list would not apply"),
    is_tested=False,
)
PKI_HOST_CASE: Final = Difference(
    request="Request a certificate for a subdomain of `allowed_domains` in another case",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT, "{product} rejects a subdomain unless it has the case of the role's allowed_domains"
    ),
)
PKI_TRAILING_DOT: Final = Difference(
    request="Request a certificate for a host name with a trailing dot",
    strongroom="Rejected",
    vault="Accepted",
    openbao=SAME,
    takeover=Effect(Action.REPORT, "host names with a trailing dot are rejected"),
    handback=NO_EFFECT,
)
PKI_BODY_ISSUER: Final = Difference(
    request="`root/sign-*` or `sign-verbatim` with another `issuer_ref` in the body, without access to that "
    "issuer's path",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(
        Action.REPORT, "an issuer_ref in the body of root/sign-* or sign-verbatim needs access to that issuer's path"
    ),
    handback=Effect(
        Action.CONSENT,
        "in {product}, access to root/sign-* or sign-verbatim selects any issuer of {mounts} through issuer_ref",
        "issuers",
    ),
)
ACME_LOCAL_ADDRESS: Final = Difference(
    request="An ACME challenge for a loopback or link-local address outside `validation_cidrs`",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT,
        "challenges may reach loopback and link-local addresses, whatever its validation_cidrs",
        "validation_cidrs",
    ),
    is_tested=False,
)
PKI_TEMPLATE_GLOB: Final = Difference(
    request="Request a certificate through a `*` in a template's value",
    strongroom="Rejected, without `allow_globs_in_identity_templates`",
    vault="Accepted",
    openbao=SAME,
    takeover=NO_EFFECT,
    handback=Effect(Action.CONSENT, "Vault accepts a * in identity values, which then matches any name", "templates"),
    is_tested=False,
)
AWS_SHARED_USER: Final = Difference(
    request="An `aws` static role for a user that another role or `config/root` uses",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.OMIT),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
AWS_INCOMPLETE_KEY: Final = Difference(
    request="An `aws` engine with an `access_key` but no `secret_key`, or the reverse",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.OMIT),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
CONSUL_WITHOUT_ADDRESS: Final = Difference(
    request="A `consul` engine without an `address`",
    strongroom="Rejected: `CONSUL_HTTP_*` variables are not read",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.OMIT),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
CONSUL_INVALID_CERTIFICATE: Final = Difference(
    request="Replace a `consul` engine's valid certificate or key with an invalid one",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=MOUNT_OMITTED,
    is_tested=False,
)
KUBERNETES_UNKNOWN_FIELD: Final = Difference(
    request="A `kubernetes` role whose selector or rules have an unknown field",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=MOUNT_OMITTED,
    is_tested=False,
)
PKI_NOT_AFTER: Final = Difference(
    request="Request a certificate with a `not_after` beyond the role's own `max_ttl`",
    strongroom="Rejected, without `not_after_bound=permit`",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(Action.REPORT, "a not_after beyond its max_ttl is rejected, unless you set not_after_bound=permit"),
    handback=Effect(Action.REPORT, "{product} accepts a not_after beyond its max_ttl"),
)
PKI_REVOKED_INTERMEDIATE: Final = Difference(
    request="Issue from an intermediate CA that its parent has revoked in another mount of the namespace",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
PKI_VOID_RESTRICTION: Final = Difference(
    request="A `key_usage` or `ext_key_usage` that yields no known usage, or a URL in `excluded_uri_domains`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
CREDENTIAL_RECIPIENT: Final = Difference(
    request="Without `sudo`, write a configuration that sends a stored credential, or the node's, to a new address or "
    "with weaker TLS",
    strongroom="Rejected: [provide the credential](reference/engines/README.md#change-a-connections-address)",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
CERTIFICATES_WITHOUT_TLS: Final = Difference(
    request="Write certificates or ineffective TLS options for a plaintext connection to a database, LDAP, Consul, "
    "Nomad, the `kubernetes` engine's API or an external key's server",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
VOID_ROLE_RESTRICTION: Final = Difference(
    request="A role with `{{user}}` for `{{name}}` in `revocation_statements`, `mfa_serial_number` without "
    "`session_token`, or `azure_roles` or `azure_groups` beside `application_object_id`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
VOID_FIELD: Final = Difference(
    request="Set `managed_key_name` or `managed_key_id`, or "
    "`role_arn` or `service_account_email` in a cloud's configuration",
    strongroom="Rejected",
    vault="Accepted, without effect",
    openbao="Accepted, without effect",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
KV_MISPLACED_CAS: Final = Difference(
    request="Write to KV version 2 with a misspelled `options.cas`, or with a `cas` other than 0 instead of `options`",
    strongroom="Rejected",
    vault="Accepted, without check-and-set",
    openbao="Accepted, without check-and-set",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
BATCH_ASSOCIATED_DATA: Final = Difference(
    request="Encrypt a batch with `associated_data` beside `batch_input` or misspelled in an item, or create a key "
    "with `context` beside it",
    strongroom="Rejected",
    vault="Accepted, without effect",
    openbao="Accepted, without effect",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
EXISTING_KEY_TYPE: Final = Difference(
    request="Create an existing transit key with another `type` or `key_size`, or newly as `derived` or convergent",
    strongroom="Rejected",
    vault="Accepted: the key stays unchanged",
    openbao="Accepted: the key stays unchanged",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
EARLY_TRIM: Final = Difference(
    request="Trim an exportable AES-GCM transit key that is not derived, within an hour of creating the oldest version "
    "that stays",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
ROOT_CA_TTL: Final = Difference(
    request="Generate a root CA with a `ttl` above the server's maximum, on a mount without its own",
    strongroom="That TTL",
    vault="The server's maximum",
    openbao="The server's maximum",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
