"""The command tree: each command's location and summary. A command's module is imported only when needed."""

from typing import Final

from strongroom_node.cli.command import CommandEntry, CommandGroup

CommandNode = CommandEntry | CommandGroup


def _make_leaf(location: str, summary: str, *, is_common: bool = False, is_hidden: bool = False) -> CommandEntry:
    module, _, attribute = location.partition(":")
    return CommandEntry(module, attribute, summary, is_common, is_hidden)


_AGENT = _make_leaf("agent:AGENT", "Start an agent", is_common=True)._replace(
    children={"generate-config": _make_leaf("agent_config:GENERATE_CONFIG", "Generates an agent configuration")}
)
_AUDIT = CommandGroup(
    "Interact with audit devices",
    "Enables, disables and lists audit devices, which record every request.",
    {
        "disable": _make_leaf("audit:DISABLE", "Disables an audit device"),
        "enable": _make_leaf("audit:ENABLE", "Enables an audit device"),
        "find": _make_leaf("audit_find:FIND", "Shows who accessed a path"),
        "list": _make_leaf("audit:LIST", "Lists enabled audit devices"),
        "verify": _make_leaf("audit_verify:VERIFY", "Verifies the integrity of an audit log"),
    },
)
_AUTH = CommandGroup(
    "Interact with auth methods",
    'Manages the auth methods themselves. To authenticate, use the "login" command.',
    {
        "disable": _make_leaf("auth:DISABLE", "Disables an auth method"),
        "enable": _make_leaf("auth:ENABLE", "Enables a new auth method"),
        "help": _make_leaf("auth_help:HELP", "Prints usage for an auth method"),
        "list": _make_leaf("auth:LIST", "Lists enabled auth methods"),
        "move": _make_leaf("auth:MOVE", "Moves an auth method to a new path"),
        "tune": _make_leaf("auth:TUNE", "Tunes an auth method configuration"),
    },
)
_KV_METADATA = CommandGroup(
    "Interact with the metadata of a versioned key",
    "Reads, writes and deletes a key's metadata: its versions, limits and custom metadata.",
    {
        "delete": _make_leaf("kv_metadata:DELETE", "Deletes all versions and metadata for a key"),
        "get": _make_leaf("kv_metadata:GET", "Retrieves key metadata"),
        "patch": _make_leaf("kv_metadata:PATCH", "Patches key settings"),
        "put": _make_leaf("kv_metadata:PUT", "Sets or updates key settings"),
    },
)
_KV = CommandGroup(
    "Interact with key-value storage",
    "Works with keys and values in both versions of the KV engine, and detects the version of each path.",
    {
        "copy": _make_leaf("kv_move:COPY", "Copies secrets with all their versions"),
        "delete": _make_leaf("kv_versions:DELETE", "Deletes versions of a key"),
        "destroy": _make_leaf("kv_versions:DESTROY", "Removes versions of a key for good"),
        "enable-versioning": _make_leaf("kv_versions:ENABLE_VERSIONING", "Turns on versioning"),
        "find": _make_leaf("kv_find:FIND", "Finds secrets by name or custom metadata"),
        "get": _make_leaf("kv:GET", "Retrieves data"),
        "list": _make_leaf("kv:LIST", "Lists keys"),
        "metadata": _KV_METADATA,
        "move": _make_leaf("kv_move:MOVE", "Moves secrets with all their versions"),
        "patch": _make_leaf("kv:PATCH", "Updates fields without overwriting the others"),
        "put": _make_leaf("kv:PUT", "Sets or updates data"),
        "rollback": _make_leaf("kv_versions:ROLLBACK", "Rolls back to an earlier version of data"),
        "undelete": _make_leaf("kv_versions:UNDELETE", "Restores deleted versions"),
        "undo": _make_leaf("kv_undo:UNDO", "Returns secrets to their state at an earlier time"),
    },
)
_LEASE = CommandGroup(
    "Interact with leases",
    "Looks up, renews and revokes the leases of secrets.",
    {
        "lookup": _make_leaf("lease:LOOKUP", "Looks up a lease"),
        "owners": _make_leaf("lease_owners:OWNERS", "Counts leases by application"),
        "renew": _make_leaf("lease:RENEW", "Renews the lease of a secret"),
        "revoke": _make_leaf("lease:REVOKE", "Revokes leases and secrets"),
        "revoke-owner": _make_leaf("lease_owners:REVOKE_OWNER", "Revokes the leases of an application"),
    },
)
_NAMESPACE = CommandGroup(
    "Interact with namespaces",
    "Creates, changes, locks and deletes namespaces.",
    {
        "create": _make_leaf("namespace:CREATE", "Creates a namespace"),
        "delete": _make_leaf("namespace:DELETE", "Deletes a namespace"),
        "limit": _make_leaf("namespace:LIMIT", "Sets the limits of a namespace"),
        "list": _make_leaf("namespace:LIST", "Lists child namespaces"),
        "lock": _make_leaf("namespace:LOCK", "Locks the API of a namespace"),
        "lookup": _make_leaf("namespace:LOOKUP", "Looks up a namespace"),
        "patch": _make_leaf("namespace:PATCH", "Patches a namespace"),
        "scan": _make_leaf("namespace:SCAN", "Lists all descendant namespaces"),
        "unlock": _make_leaf("namespace:UNLOCK", "Unlocks the API of a namespace"),
        "usage": _make_leaf("namespace:USAGE", "Shows the usage and limits of namespaces"),
    },
)
_AUTOPILOT = CommandGroup(
    "Interact with autopilot",
    "Shows and configures autopilot, which manages the servers of integrated storage.",
    {
        "get-config": _make_leaf("autopilot:GET_CONFIG", "Shows the configuration of autopilot"),
        "set-config": _make_leaf("autopilot:SET_CONFIG", "Changes the configuration of autopilot"),
        "state": _make_leaf("autopilot:STATE", "Shows the cluster as autopilot sees it"),
    },
)
_SNAPSHOT = CommandGroup(
    "Save and restore snapshots of the storage",
    "Saves a snapshot of the cluster's storage to a file, and puts one back.",
    {
        "inspect": _make_leaf("snapshot:INSPECT", "Summarizes a snapshot file"),
        "restore": _make_leaf("snapshot:RESTORE", "Installs a snapshot"),
        "save": _make_leaf("snapshot:SAVE", "Saves a snapshot to a file"),
        "verify": _make_leaf("snapshot_verify:VERIFY", "Checks that a snapshot can be restored"),
    },
)
_RAFT = CommandGroup(
    "Interact with the raft storage backend",
    "Works with the servers and the data of integrated storage.",
    {
        "autopilot": _AUTOPILOT,
        "demote": _make_leaf("raft:DEMOTE", "Makes a voter a permanent non-voter"),
        "join": _make_leaf("raft:JOIN", "Joins this node to a cluster"),
        "list-peers": _make_leaf("raft:LIST_PEERS", "Lists the servers of the cluster"),
        "promote": _make_leaf("raft:PROMOTE", "Makes a permanent non-voter a voter"),
        "remove-peer": _make_leaf("raft:REMOVE_PEER", "Removes a server from the cluster"),
        "snapshot": _SNAPSHOT,
    },
)
_OPERATOR = CommandGroup(
    "Perform operator-specific tasks",
    "Operates a cluster: keys, seals, leadership and storage.",
    {
        "change-seal": _make_leaf("change_seal:CHANGE_SEAL", "Moves an unsealed cluster to another seal"),
        "diagnose": _make_leaf("diagnose:DIAGNOSE", "Checks for problems that prevent a server from starting"),
        "drill": _make_leaf("drill:DRILL", "Rehearses a failover and measures what clients notice"),
        "generate-root": _make_leaf("generate_root:GENERATE_ROOT", "Generates a new root token"),
        "import": _make_leaf("vault_import:IMPORT", "Copies data and configuration from Vault or OpenBao"),
        "init": _make_leaf("init:INIT", "Initializes a server"),
        "key-status": _make_leaf("keys:KEY_STATUS", "Shows the active encryption key's age and use"),
        "members": _make_leaf("members:MEMBERS", "Lists the nodes of the cluster"),
        "migrate": _make_leaf("migrate:MIGRATE", "Copies everything from one storage to another"),
        "raft": _RAFT,
        "rekey": _make_leaf("rekey:REKEY", "Generates new unseal keys"),
        "rotate": _make_leaf("keys:ROTATE", "Rotates the underlying encryption key"),
        "seal": _make_leaf("unseal:SEAL", "Seals the server"),
        "step-down": _make_leaf("unseal:STEP_DOWN", "Forces the active node to step down"),
        "takeover": _make_leaf("takeover:TAKEOVER", "Converts the backup of a Vault or OpenBao cluster"),
        "unseal": _make_leaf("unseal:UNSEAL", "Unseals the server"),
    },
)
_PKI = CommandGroup(
    "Interact with certificate authorities",
    "Creates and compares the issuers of PKI mounts.",
    {
        "health-check": _make_leaf("pki_health:HEALTH_CHECK", "Checks a PKI mount for problems"),
        "issue": _make_leaf("pki:ISSUE", "Creates an intermediate CA, signed by an issuer of another mount"),
        "list-intermediates": _make_leaf("pki:LIST_INTERMEDIATES", "Shows which issuers an issuer has signed"),
        "reissue": _make_leaf("pki:REISSUE", "Creates an intermediate CA from an existing issuer as a template"),
        "verify-sign": _make_leaf("pki:VERIFY_SIGN", "Shows whether one issuer has signed another"),
    },
)
_PLUGIN = CommandGroup(
    "Interact with plugins and the plugin catalog",
    "Lists, registers and reloads the plugins that provide engines and auth methods.",
    {
        "deregister": _make_leaf("plugin:DEREGISTER", "Removes a plugin from the catalog"),
        "info": _make_leaf("plugin:INFO", "Describes a plugin"),
        "list": _make_leaf("plugin:LIST", "Lists the plugins of the catalog"),
        "register": _make_leaf("plugin:REGISTER", "Adds a plugin to the catalog"),
        "reload": _make_leaf("plugin:RELOAD", "Reloads mounted plugins"),
        "reload-status": _make_leaf("plugin:RELOAD_STATUS", "Shows the status of a reload"),
    },
)
_POLICY = CommandGroup(
    "Interact with policies",
    "Reads, writes, lists and formats ACL policies.",
    {
        "delete": _make_leaf("policy:DELETE", "Deletes a policy by name"),
        "explain": _make_leaf("policy_explain:EXPLAIN", "Explains why a request is allowed or denied"),
        "fmt": _make_leaf("policy:FMT", "Formats a policy file"),
        "list": _make_leaf("policy:LIST", "Lists the installed policies"),
        "read": _make_leaf("policy:READ", "Prints a policy"),
        "test": _make_leaf("policy_test:TEST", "Checks policy files against assertions, offline"),
        "try": _make_leaf("policy_try:TRY", "Shows which recent requests a policy change would break"),
        "who": _make_leaf("policy_who:WHO", "Shows who may send a request, and who did"),
        "write": _make_leaf("policy:WRITE", "Uploads a policy from a file"),
    },
)
_USAGE = CommandGroup(
    "Find heavy callers, growth and stale secrets",
    "Reports on the requests that the cluster has counted.",
    {
        "callers": _make_leaf("usage:CALLERS", "Lists the callers with the most requests and leases"),
        "growth": _make_leaf("usage:GROWTH", "Shows which tokens, leases and secrets have grown in number"),
        "stale": _make_leaf("usage:STALE", "Lists the KV secrets that were not read or written lately"),
    },
)
_PRINT = CommandGroup(
    "Print values the command line works with",
    "Prints the values that commands would use, from the environment and the token helper.",
    {"token": _make_leaf("print_token:TOKEN", "Prints the token in use")},
)
_REPLICATION = CommandGroup(
    "Replicate to a second site, and fail over",
    "Links a secondary site to a primary, shows their status, and changes their roles.",
    {
        "config": _make_leaf("replication:CONFIG", "Configures reads on a secondary"),
        "demote": _make_leaf("replication_failover:DEMOTE", "Makes a primary stop accepting writes"),
        "disable": _make_leaf("replication_link:DISABLE", "Ends replication on a site"),
        "link": _make_leaf("replication_link:LINK", "Makes a site follow a primary"),
        "lost": _make_leaf("replication:LOST", "Lists the writes that a promotion lost"),
        "promote": _make_leaf("replication_failover:PROMOTE", "Makes a secondary the primary"),
        "status": _make_leaf("replication:STATUS", "Prints a site's role, state and lag"),
        "switchover": _make_leaf("replication_failover:SWITCHOVER", "Exchanges the roles without losing a write"),
        "unlink": _make_leaf("replication_link:UNLINK", "Revokes a secondary"),
    },
)
_SYNC_DESTINATION = CommandGroup(
    "Manage sync destinations",
    "A destination is a cloud's secret store, named TYPE/NAME. The types are aws-sm, azure-kv and gcp-sm.",
    {
        "delete": _make_leaf("sync_destinations:DELETE", "Deletes a destination"),
        "list": _make_leaf("sync_destinations:LIST", "Lists the destinations"),
        "read": _make_leaf("sync_destinations:READ", "Prints a destination's settings"),
        "write": _make_leaf("sync_destinations:WRITE", "Creates or changes a destination"),
    },
)
_SYNC = CommandGroup(
    "Sync secrets to a cloud's secret store",
    "Copies KV v2 secrets to AWS Secrets Manager, Azure Key Vault or GCP Secret Manager, and keeps them current.",
    {
        "add": _make_leaf("sync:ADD", "Starts syncing secrets to a destination"),
        "destination": _SYNC_DESTINATION,
        "pause": _make_leaf("sync:PAUSE", "Pauses all deliveries"),
        "remove": _make_leaf("sync:REMOVE", "Stops syncing secrets, and deletes their copies"),
        "resume": _make_leaf("sync:RESUME", "Resumes the deliveries"),
        "status": _make_leaf("sync:STATUS", "Prints the status of the synced secrets"),
    },
)
_SECRETS = CommandGroup(
    "Interact with secrets engines",
    "Enables, tunes, moves, lists and disables secrets engines.",
    {
        "disable": _make_leaf("secrets:DISABLE", "Disables a secrets engine"),
        "enable": _make_leaf("secrets:ENABLE", "Enables a secrets engine"),
        "list": _make_leaf("secrets:LIST", "Lists enabled secrets engines"),
        "move": _make_leaf("secrets:MOVE", "Moves a secrets engine to a new path"),
        "restore": _make_leaf("secrets_restore:RESTORE", "Restores a disabled secrets engine"),
        "tune": _make_leaf("secrets:TUNE", "Tunes a secrets engine configuration"),
    },
)
_TOKEN = CommandGroup(
    "Interact with tokens",
    "Creates, looks up, renews and revokes tokens.",
    {
        "capabilities": _make_leaf("token:CAPABILITIES", "Prints a token's capabilities on a path"),
        "create": _make_leaf("token_create:CREATE", "Creates a new token"),
        "lookup": _make_leaf("token:LOOKUP", "Displays information about a token"),
        "renew": _make_leaf("token:RENEW", "Renews a token lease"),
        "revoke": _make_leaf("token:REVOKE", "Revokes a token and its children"),
    },
)
_TRANSIT = CommandGroup(
    "Interact with transit engines",
    "Brings keys that you have into the transit engine.",
    {
        "import": _make_leaf("transit:IMPORT", "Imports your own key material as a key"),
        "import-version": _make_leaf("transit:IMPORT_VERSION", "Adds such material to an imported key"),
    },
)

COMMANDS: Final[dict[str, CommandNode]] = {
    "read": _make_leaf("data:READ", "Read data and retrieve secrets", is_common=True),
    "write": _make_leaf("data:WRITE", "Write data, configuration, and secrets", is_common=True),
    "delete": _make_leaf("data:DELETE", "Delete secrets and configuration", is_common=True),
    "list": _make_leaf("data:LIST", "List data or secrets", is_common=True),
    "login": _make_leaf("login:LOGIN", "Authenticate locally", is_common=True),
    "agent": _AGENT,
    "server": _make_leaf("server:SERVER", "Start a server", is_common=True),
    "status": _make_leaf("status:STATUS", "Print seal and HA status", is_common=True),
    "unwrap": _make_leaf("data:UNWRAP", "Unwrap a wrapped secret", is_common=True),
    "audit": _AUDIT,
    "auth": _AUTH,
    "debug": _make_leaf("debug:DEBUG", "Record a server's state for a while"),
    "deploy-files": _make_leaf("deploy_files:DEPLOY_FILES", "Write the deployment files and runbooks"),
    "kv": _KV,
    "lease": _LEASE,
    "monitor": _make_leaf("monitor:MONITOR", "Stream the log messages of a server"),
    "namespace": _NAMESPACE,
    "operator": _OPERATOR,
    "patch": _make_leaf("data:PATCH", "Patch data, configuration, and secrets"),
    "path-help": _make_leaf("path_help:PATH_HELP", "Retrieve API help for paths"),
    "pki": _PKI,
    "plugin": _PLUGIN,
    "policy": _POLICY,
    "print": _PRINT,
    "proxy": _make_leaf("agent:PROXY", "Start an API proxy with a cache"),
    "replication": _REPLICATION,
    "secrets": _SECRETS,
    "ssh": _make_leaf("ssh:SSH", "Opens an SSH session"),
    "sync": _SYNC,
    "token": _TOKEN,
    "transit": _TRANSIT,
    "usage": _USAGE,
    "version": _make_leaf("version:VERSION", "Print the version", is_hidden=True),
    "version-history": _make_leaf("version:VERSION_HISTORY", "Print the versions the server has run"),
}
