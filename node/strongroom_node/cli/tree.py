"""The command tree: each command's module and summary. A command's module is imported only when needed."""

from typing import Final

from strongroom_node.cli.command import CommandEntry, CommandGroup

CommandNode = CommandEntry | CommandGroup


def _create_leaf(location: str, summary: str, *, is_common: bool = False, is_hidden: bool = False) -> CommandEntry:
    module, _, attribute = location.partition(":")
    return CommandEntry(module, attribute, summary, is_common, is_hidden)


_AGENT = _create_leaf("agent:AGENT", "Start an agent", is_common=True)._replace(
    children={"generate-config": _create_leaf("agent_config:GENERATE_CONFIG", "Generates an agent configuration")}
)
_APPROVAL = CommandGroup(
    "Approve or deny requests",
    "Lists, approves and denies the requests that require control group authorization.",
    {
        "approve": _create_leaf("approval:APPROVE", "Approves a request"),
        "deny": _create_leaf("approval:DENY", "Denies or withdraws a request"),
        "list": _create_leaf("approval:LIST", "Lists your requests and those that you may approve"),
        "show": _create_leaf("approval:SHOW", "Shows a request and its approvals"),
    },
)
_AUDIT = CommandGroup(
    "Interact with audit devices",
    "Enables, disables and lists audit devices, which record every request.",
    {
        "disable": _create_leaf("audit:DISABLE", "Disables an audit device"),
        "enable": _create_leaf("audit:ENABLE", "Enables an audit device"),
        "find": _create_leaf("audit_find:FIND", "Shows who accessed a path"),
        "list": _create_leaf("audit:LIST", "Lists enabled audit devices"),
        "verify": _create_leaf("audit_verify:VERIFY", "Verifies the integrity of an audit log"),
    },
)
_AUTH = CommandGroup(
    "Interact with auth methods",
    'Manages the auth methods themselves. To authenticate, use the "login" command.',
    {
        "disable": _create_leaf("auth:DISABLE", "Disables an auth method"),
        "enable": _create_leaf("auth:ENABLE", "Enables a new auth method"),
        "help": _create_leaf("auth_help:HELP", "Prints usage for an auth method"),
        "list": _create_leaf("auth:LIST", "Lists enabled auth methods"),
        "move": _create_leaf("auth:MOVE", "Moves an auth method to a new path"),
        "restore": _create_leaf("restore:AUTH_METHOD", "Restores a disabled auth method"),
        "tune": _create_leaf("auth:TUNE", "Tunes an auth method configuration"),
    },
)
_KV_METADATA = CommandGroup(
    "Interact with the metadata of a versioned key",
    "Reads, writes and deletes a key's metadata: its versions, limits and custom metadata.",
    {
        "delete": _create_leaf("kv_metadata:DELETE", "Deletes all versions and metadata for a key"),
        "get": _create_leaf("kv_metadata:GET", "Retrieves key metadata"),
        "patch": _create_leaf("kv_metadata:PATCH", "Patches key settings"),
        "put": _create_leaf("kv_metadata:PUT", "Sets or updates key settings"),
    },
)
_IDENTITY = CommandGroup(
    "Interact with entities",
    "Manages the entities that represent people and applications.",
    {
        "link-scim": _create_leaf("link_scim:LINK_SCIM", "Links existing people and groups to a SCIM client"),
        "offboard": _create_leaf("offboard:OFFBOARD", "Disables a person and revokes what they hold"),
    },
)
_KV = CommandGroup(
    "Interact with key-value storage",
    "Works with keys and values in both versions of the KV engine, and detects the version of each path.",
    {
        "copy": _create_leaf("kv_move:COPY", "Copies secrets with all their versions"),
        "delete": _create_leaf("kv_versions:DELETE", "Deletes versions of a key"),
        "destroy": _create_leaf("kv_versions:DESTROY", "Permanently removes versions of a key"),
        "diff": _create_leaf("kv_diff:DIFF", "Compares secrets, folders or versions"),
        "edit": _create_leaf("kv_edit:EDIT", "Edits a secret in a text editor"),
        "enable-versioning": _create_leaf("kv_versions:ENABLE_VERSIONING", "Turns on versioning"),
        "export": _create_leaf("kv_export:EXPORT", "Writes the secrets of a folder to files"),
        "find": _create_leaf("kv_find:FIND", "Finds secrets by name or custom metadata"),
        "get": _create_leaf("kv:GET", "Retrieves data"),
        "import": _create_leaf("kv_import:IMPORT", "Imports .env, JSON and YAML files"),
        "list": _create_leaf("kv:LIST", "Lists keys"),
        "metadata": _KV_METADATA,
        "move": _create_leaf("kv_move:MOVE", "Moves secrets with all their versions"),
        "patch": _create_leaf("kv:PATCH", "Updates fields without overwriting the others"),
        "put": _create_leaf("kv:PUT", "Sets or updates data"),
        "rollback": _create_leaf("kv_versions:ROLLBACK", "Rolls back to an earlier version of data"),
        "share": _create_leaf("kv_share:SHARE", "Creates a link that shows a secret once"),
        "undelete": _create_leaf("kv_versions:UNDELETE", "Restores deleted versions"),
        "undo": _create_leaf("kv_undo:UNDO", "Reverts secrets to their state at an earlier time"),
    },
)
_EVENTS = CommandGroup(
    "Interact with events",
    "Subscribes to the events of secrets engines and approvals.",
    {"subscribe": _create_leaf("events:SUBSCRIBE", "Prints events as they happen")},
)

_LEASE = CommandGroup(
    "Interact with leases",
    "Looks up, renews and revokes the leases of secrets.",
    {
        "lookup": _create_leaf("lease:LOOKUP", "Looks up a lease"),
        "owners": _create_leaf("lease_owners:OWNERS", "Counts leases by application"),
        "renew": _create_leaf("lease:RENEW", "Renews the lease of a secret"),
        "revoke": _create_leaf("lease:REVOKE", "Revokes leases and secrets"),
        "revoke-owner": _create_leaf("lease_owners:REVOKE_OWNER", "Revokes the leases of an application"),
    },
)
_NAMESPACE = CommandGroup(
    "Interact with namespaces",
    "Creates, changes, locks and deletes namespaces.",
    {
        "create": _create_leaf("namespace:CREATE", "Creates a namespace"),
        "delete": _create_leaf("namespace:DELETE", "Deletes a namespace"),
        "limit": _create_leaf("namespace:LIMIT", "Sets the limits of a namespace"),
        "list": _create_leaf("namespace:LIST", "Lists child namespaces"),
        "lock": _create_leaf("namespace:LOCK", "Locks the API of a namespace"),
        "lookup": _create_leaf("namespace:LOOKUP", "Looks up a namespace"),
        "patch": _create_leaf("namespace:PATCH", "Patches a namespace"),
        "restore": _create_leaf("restore:NAMESPACE", "Restores a deleted namespace"),
        "scan": _create_leaf("namespace:SCAN", "Lists all descendant namespaces"),
        "unlock": _create_leaf("namespace:UNLOCK", "Unlocks the API of a namespace"),
        "usage": _create_leaf("namespace:USAGE", "Shows the usage and limits of namespaces"),
    },
)
_AUTOPILOT = CommandGroup(
    "Interact with autopilot",
    "Shows and configures autopilot, which manages the servers of integrated storage.",
    {
        "get-config": _create_leaf("autopilot:GET_CONFIG", "Shows the configuration of autopilot"),
        "set-config": _create_leaf("autopilot:SET_CONFIG", "Changes the configuration of autopilot"),
        "state": _create_leaf("autopilot:STATE", "Shows the autopilot state of the cluster"),
    },
)
_SNAPSHOT = CommandGroup(
    "Save and restore snapshots of the storage",
    "Saves a snapshot of the cluster's storage to a file, and restores one.",
    {
        "inspect": _create_leaf("snapshot:INSPECT", "Summarizes a snapshot file"),
        "restore": _create_leaf("snapshot:RESTORE", "Installs a snapshot"),
        "save": _create_leaf("snapshot:SAVE", "Saves a snapshot to a file"),
        "verify": _create_leaf("snapshot_verify:VERIFY", "Checks that a snapshot can be restored"),
    },
)
_RAFT = CommandGroup(
    "Interact with the raft storage backend",
    "Works with the servers and the data of integrated storage.",
    {
        "autopilot": _AUTOPILOT,
        "demote": _create_leaf("raft:DEMOTE", "Makes a voter a permanent non-voter"),
        "join": _create_leaf("raft:JOIN", "Joins this node to a cluster"),
        "list-peers": _create_leaf("raft:LIST_PEERS", "Lists the servers of the cluster"),
        "promote": _create_leaf("raft:PROMOTE", "Makes a permanent non-voter a voter"),
        "remove-peer": _create_leaf("raft:REMOVE_PEER", "Removes a server from the cluster"),
        "snapshot": _SNAPSHOT,
        "verify": _create_leaf("raft_verify:VERIFY", "Compares the stores of all nodes"),
    },
)
_BACKUP = CommandGroup(
    "Schedule backups, take one now, and check them",
    "Backs up the whole cluster to a directory or a bucket, with every write between two snapshots. Start with"
    ' "schedule", and check with "status".\n\nAfter a loss, "operator recover" rebuilds the data from the backups, and'
    ' "operator activate" returns the cluster to production. "kv undo" brings back single secrets.',
    {
        "delete": _create_leaf("backup_schedule:DELETE", "Deletes a schedule, but not its backups"),
        "list": _create_leaf("backup_status:LIST", "Lists the schedules"),
        "now": _create_leaf("backup_now:NOW", "Backs up everything that has been written so far"),
        "schedule": _create_leaf("backup_schedule:SCHEDULE", "Creates or changes a schedule"),
        "status": _create_leaf("backup_status:STATUS", "Shows whether the backups are good, and up to when"),
    },
)
_OPERATOR = CommandGroup(
    "Initialize, unseal, back up and recover a cluster",
    "Operates a cluster: keys, seals, backups, leadership and storage.",
    {
        "activate": _create_leaf("activate:ACTIVATE", "Ends the hold after a recovery or a takeover"),
        "backup": _BACKUP,
        "change-seal": _create_leaf("change_seal:CHANGE_SEAL", "Moves an unsealed cluster to another seal"),
        "diagnose": _create_leaf("diagnose:DIAGNOSE", "Checks for problems that prevent a server from starting"),
        "drill": _create_leaf("drill:DRILL", "Rehearses a failover or a recovery, and measures it"),
        "finalize-upgrade": _create_leaf("finalize_upgrade:FINALIZE_UPGRADE", "Raises the format after an upgrade"),
        "generate-root": _create_leaf("generate_root:GENERATE_ROOT", "Generates a new root token"),
        "import": _create_leaf("vault_import:IMPORT", "Copies data and configuration from Vault or OpenBao"),
        "handback": _create_leaf("handback:HANDBACK", "Converts a snapshot into the storage of Vault or OpenBao"),
        "init": _create_leaf("init:INIT", "Initializes a server"),
        "key-status": _create_leaf("keys:KEY_STATUS", "Shows the status of the active encryption key"),
        "health": _create_leaf("health:HEALTH", "Lists what is wrong with the cluster, and the remedies"),
        "members": _create_leaf("members:MEMBERS", "Lists the nodes of the cluster"),
        "migrate": _create_leaf("migrate:MIGRATE", "Migrates data between storage backends"),
        "new-cluster": _create_leaf("new_cluster:NEW_CLUSTER", "Writes the files of a new cluster"),
        "raft": _RAFT,
        "recover": _create_leaf("recover:RECOVER", "Rebuilds a cluster from its backups"),
        "rekey": _create_leaf("rekey:REKEY", "Generates new unseal keys"),
        "roll": _create_leaf("roll:ROLL", "Restarts the nodes one at a time, without an outage"),
        "rotate": _create_leaf("keys:ROTATE", "Rotates the underlying encryption key"),
        "seal": _create_leaf("unseal:SEAL", "Seals the server"),
        "step-down": _create_leaf("unseal:STEP_DOWN", "Forces the active node to step down"),
        "takeover": _create_leaf("takeover:TAKEOVER", "Converts the backup of a Vault or OpenBao cluster"),
        "unseal": _create_leaf("unseal:UNSEAL", "Unseals the server"),
    },
)
_PKI = CommandGroup(
    "Interact with certificate authorities",
    "Creates and compares the issuers of PKI mounts.",
    {
        "health-check": _create_leaf("pki_health:HEALTH_CHECK", "Checks a PKI mount for problems"),
        "issue": _create_leaf("pki:ISSUE", "Creates an intermediate CA, signed by an issuer of another mount"),
        "list-intermediates": _create_leaf("pki:LIST_INTERMEDIATES", "Shows which issuers an issuer has signed"),
        "reissue": _create_leaf("pki:REISSUE", "Creates an intermediate CA from an existing issuer as a template"),
        "verify-sign": _create_leaf("pki:VERIFY_SIGN", "Shows whether one issuer has signed another"),
    },
)
_PLUGIN = CommandGroup(
    "Interact with plugins and the plugin catalog",
    "Lists, registers and reloads the plugins that provide engines and auth methods.",
    {
        "deregister": _create_leaf("plugin:DEREGISTER", "Removes a plugin from the catalog"),
        "info": _create_leaf("plugin:INFO", "Describes a plugin"),
        "list": _create_leaf("plugin:LIST", "Lists the plugins in the catalog"),
        "register": _create_leaf("plugin:REGISTER", "Adds a plugin to the catalog"),
        "reload": _create_leaf("plugin:RELOAD", "Reloads mounted plugins"),
        "reload-status": _create_leaf("plugin:RELOAD_STATUS", "Shows the status of a reload"),
    },
)
_POLICY = CommandGroup(
    "Interact with policies",
    "Manages ACL policies, tests them, and explains who has access and why.",
    {
        "delete": _create_leaf("policy:DELETE", "Deletes a policy by name"),
        "explain": _create_leaf("policy_explain:EXPLAIN", "Explains why a request is allowed or denied"),
        "fmt": _create_leaf("policy:FMT", "Formats a policy file"),
        "holders": _create_leaf("policy_who:HOLDERS", "Lists the roles, users and groups that have a policy"),
        "list": _create_leaf("policy:LIST", "Lists the installed policies"),
        "read": _create_leaf("policy:READ", "Prints a policy"),
        "review": _create_leaf("policy_review:REVIEW", "Lists everyone who has access below a folder"),
        "test": _create_leaf("policy_test:TEST", "Checks policy files against assertions, offline"),
        "try": _create_leaf("policy_try:TRY", "Shows which recent requests a policy change would break"),
        "who": _create_leaf("policy_who:WHO", "Shows who may send a request, and who did"),
        "write": _create_leaf("policy:WRITE", "Uploads a policy from a file"),
    },
)
_USAGE = CommandGroup(
    "Find heavy callers, growth and stale secrets",
    "Reports on the requests that the cluster has counted.",
    {
        "callers": _create_leaf("usage:CALLERS", "Lists the callers with the most requests and leases"),
        "growth": _create_leaf("usage:GROWTH", "Shows which tokens, leases and secrets have grown in number"),
        "paths": _create_leaf("usage:PATHS", "Lists the mounts and paths with the most requests"),
        "requests": _create_leaf("usage:REQUESTS", "Shows the requests and denials by minute, hour or day"),
        "stale": _create_leaf("usage:STALE", "Lists the KV secrets that were not read or written recently"),
    },
)
_PRINT = CommandGroup(
    "Print runtime configuration values",
    "Prints the values that commands would use, from the environment and the token helper.",
    {"token": _create_leaf("print_token:TOKEN", "Prints the current token")},
)
_REPLICATION = CommandGroup(
    "Replicate to a second site, and fail over",
    "Links a secondary site to a primary, shows their status, and changes their roles.",
    {
        "config": _create_leaf("replication:CONFIG", "Configures reads on a secondary"),
        "demote": _create_leaf("replication_failover:DEMOTE", "Demotes a primary, so that it stops accepting writes"),
        "disable": _create_leaf("replication_link:DISABLE", "Disables replication on a site"),
        "link": _create_leaf("replication_link:LINK", "Sets up replication to a secondary"),
        "lost": _create_leaf("replication:LOST", "Lists the writes that a promotion lost"),
        "promote": _create_leaf("replication_failover:PROMOTE", "Promotes a secondary to primary"),
        "status": _create_leaf("replication:STATUS", "Prints a site's role, state and lag"),
        "switchover": _create_leaf(
            "replication_failover:SWITCHOVER", "Swaps the primary and secondary without losing writes"
        ),
        "unlink": _create_leaf("replication_link:UNLINK", "Revokes a secondary"),
    },
)
_SYNC_DESTINATION = CommandGroup(
    "Manage sync destinations",
    "A destination is a cloud's secret store, named TYPE/NAME. The types are aws-sm, azure-kv and gcp-sm.",
    {
        "delete": _create_leaf("sync_destinations:DELETE", "Deletes a destination"),
        "list": _create_leaf("sync_destinations:LIST", "Lists the destinations"),
        "read": _create_leaf("sync_destinations:READ", "Prints a destination's settings"),
        "write": _create_leaf("sync_destinations:WRITE", "Creates or changes a destination"),
    },
)
_SYNC = CommandGroup(
    "Sync secrets to a cloud's secret store",
    "Copies KV v2 secrets to AWS Secrets Manager, Azure Key Vault or GCP Secret Manager, and keeps them current.",
    {
        "add": _create_leaf("sync:ADD", "Starts syncing secrets to a destination"),
        "destination": _SYNC_DESTINATION,
        "pause": _create_leaf("sync:PAUSE", "Pauses sync to all destinations"),
        "remove": _create_leaf("sync:REMOVE", "Stops syncing secrets, and deletes their copies"),
        "resume": _create_leaf("sync:RESUME", "Resumes sync to all destinations"),
        "status": _create_leaf("sync:STATUS", "Prints the status of the synced secrets"),
    },
)
_SECRETS = CommandGroup(
    "Interact with secrets engines",
    "Enables, tunes, moves, lists and disables secrets engines.",
    {
        "disable": _create_leaf("secrets:DISABLE", "Disables a secrets engine"),
        "enable": _create_leaf("secrets:ENABLE", "Enables a secrets engine"),
        "list": _create_leaf("secrets:LIST", "Lists enabled secrets engines"),
        "move": _create_leaf("secrets:MOVE", "Moves a secrets engine to a new path"),
        "restore": _create_leaf("restore:SECRETS_ENGINE", "Restores a disabled secrets engine"),
        "tune": _create_leaf("secrets:TUNE", "Tunes a secrets engine configuration"),
    },
)
_TOKEN = CommandGroup(
    "Interact with tokens",
    "Creates, looks up, renews and revokes tokens.",
    {
        "capabilities": _create_leaf("token:CAPABILITIES", "Prints a token's capabilities on a path"),
        "create": _create_leaf("token_create:CREATE", "Creates a new token"),
        "lookup": _create_leaf("token:LOOKUP", "Displays information about a token"),
        "renew": _create_leaf("token:RENEW", "Renews a token lease"),
        "revoke": _create_leaf("token:REVOKE", "Revokes a token and its children"),
    },
)
_TRANSIT = CommandGroup(
    "Interact with transit engines",
    "Imports your own keys into the transit engine.",
    {
        "import": _create_leaf("transit:IMPORT", "Imports your own key material as a key"),
        "import-version": _create_leaf("transit:IMPORT_VERSION", "Imports key material as a new key version"),
    },
)
_TRASH = CommandGroup(
    "Restore or erase what was deleted",
    "Lists, restores and erases deleted secrets, transit keys, secrets engines, auth methods and namespaces.",
    {
        "erase": _create_leaf("trash:ERASE", "Erases entries of the trash permanently"),
        "list": _create_leaf("trash:LIST", "Lists what can be restored"),
        "restore": _create_leaf("trash:RESTORE", "Restores an entry of the trash"),
    },
)

COMMANDS: Final[dict[str, CommandNode]] = {
    "read": _create_leaf("data:READ", "Read data and retrieve secrets", is_common=True),
    "write": _create_leaf("data:WRITE", "Write data, configuration, and secrets", is_common=True),
    "delete": _create_leaf("data:DELETE", "Delete secrets and configuration", is_common=True),
    "list": _create_leaf("data:LIST", "List data or secrets", is_common=True),
    "login": _create_leaf("login:LOGIN", "Authenticate locally", is_common=True),
    "run": _create_leaf("run:RUN", "Run a program with secrets in its environment", is_common=True),
    "agent": _AGENT,
    "server": _create_leaf("server:SERVER", "Start a server", is_common=True),
    "status": _create_leaf("status:STATUS", "Print seal and HA status", is_common=True),
    "unwrap": _create_leaf("data:UNWRAP", "Unwrap a wrapped secret", is_common=True),
    "approval": _APPROVAL,
    "audit": _AUDIT,
    "auth": _AUTH,
    "debug": _create_leaf("debug:DEBUG", "Collect debugging information from a server"),
    "deploy-files": _create_leaf("deploy_files:DEPLOY_FILES", "Write the deployment files and runbooks"),
    "events": _EVENTS,
    "identity": _IDENTITY,
    "kv": _KV,
    "lease": _LEASE,
    "monitor": _create_leaf("monitor:MONITOR", "Stream the log messages of a server"),
    "namespace": _NAMESPACE,
    "operator": _OPERATOR,
    "patch": _create_leaf("data:PATCH", "Patch data, configuration, and secrets"),
    "path-help": _create_leaf("path_help:PATH_HELP", "Retrieve API help for paths"),
    "pki": _PKI,
    "plugin": _PLUGIN,
    "policy": _POLICY,
    "print": _PRINT,
    "proxy": _create_leaf("agent:PROXY", "Start an API proxy with a cache"),
    "replication": _REPLICATION,
    "secrets": _SECRETS,
    "ssh": _create_leaf("ssh:SSH", "Opens an SSH session"),
    "sync": _SYNC,
    "token": _TOKEN,
    "transit": _TRANSIT,
    "trash": _TRASH,
    "usage": _USAGE,
    "version": _create_leaf("version:VERSION", "Print the version", is_hidden=True),
    "version-history": _create_leaf("version:VERSION_HISTORY", "Print the versions the server has run"),
}
