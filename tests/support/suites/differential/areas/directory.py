"""The `database`, `kubernetes` and `ldap` engines, and `auth/ldap`. No database or directory is running."""

from support.suites.differential.areas import AS_WRITTEN, ENTERPRISE, KEPT, LENIENT
from support.suites.differential.case import Case, Step, With
from support.suites.differential.values import CA_PEM, CLIENT_KEY_PEM, CLIENT_PEM, URL

_LDAP = {"url": "ldaps://127.0.0.1:1", "binddn": "cn=admin,dc=shop", "bindpass": "p", "userdn": "dc=shop"}
_LDAP_VALUES = {
    "url": "LDAP://127.0.0.1:1, ldaps://127.0.0.1:2",
    "binddn": "CN=Admin, DC=Shop",
    "client_tls_cert": With(CLIENT_PEM, client_tls_key=CLIENT_KEY_PEM),
    "client_tls_key": With(CLIENT_KEY_PEM, client_tls_cert=CLIENT_PEM),
    "dereference_aliases": "always",
    "groupfilter": "(Member={{.UserDN}})",
    "userfilter": "({{.UserAttr}}={{.Username}} )",
    "schema": "ad",
    "tls_max_version": "tls13",
    "tls_min_version": "tls11",
}
_LDIF = "dn: cn={{.Username}},dc=shop\nchangetype: delete\n\n"
_POSTGRESQL = {
    "plugin_name": "postgresql-database-plugin",
    "connection_url": "postgresql://{{username}}:{{password}}@127.0.0.1:1/shop",
    "username": "root",
    "password": "p",
    "allowed_roles": "*",
    "verify_connection": False,
}
_MONGODB_URL = "mongodb://{{username}}:{{password}}@127.0.0.1:1/admin"
_MYSQL = {
    "plugin_name": "mysql-database-plugin",
    "connection_url": "root:p@tcp(127.0.0.1:1)/",
    "verify_connection": False,
}
_DETAILS = {
    "max_open_connections": "7",
    "max_connection_lifetime": "90m",
    "username": "Mixed-Case",
    "username_template": "{{ random 8 }} ",
}

CASES = (
    Case("auth/ldap/config", _LDAP, {**_LDAP_VALUES, "rotation_url": "ldaps://127.0.0.1:2 "}),
    Case("auth/ldap/groups/$name", {"policies": "a"}),
    Case("auth/ldap/users/$name", {"policies": "a"}, {"groups": "Beta, alpha,Beta"}),
    Case("database/config/$name", _POSTGRESQL, _DETAILS),
    Case("database/config/$name", _MYSQL, only=("allowed_roles",)),
    Case(
        "database/config/$name",
        {**_MYSQL, "plugin_name": "mongodb-database-plugin", "connection_url": _MONGODB_URL},
        {"write_concern": '{ "WMode": "majority" }', "tls_ca": CA_PEM},
        only=("allowed_roles", "tls_ca", "write_concern"),
    ),
    Case(
        "database/roles/$name",
        {"db_name": "$name", "creation_statements": 'CREATE ROLE "{{name}}"'},
        {"credential_type": "rsa_private_key", "credential_config": {"password_policy": "later"}},
        (Step("database/config/$name", _POSTGRESQL),),
    ),
    Case("kubernetes/config", {"kubernetes_host": URL, "disable_local_ca_jwt": True}, {"kubernetes_ca_cert": CA_PEM}),
    Case(
        "kubernetes/roles/$name",
        {"allowed_kubernetes_namespaces": "a", "kubernetes_role_name": "r"},
        {
            "allowed_kubernetes_namespace_selector": '{ "matchLabels": {"Team": "a"} }',
            "generated_role_rules": With(
                'rules:\n- {apiGroups: [""], resources: [pods], verbs: [list]}\n', kubernetes_role_name=""
            ),
            "kubernetes_role_type": "clusterrole",
            "service_account_name": With("web", kubernetes_role_name=""),
        },
    ),
    Case("ldap/config", _LDAP, {**_LDAP_VALUES, "length": "20"}),
    Case(
        "ldap/role/$name",
        {"creation_ldif": _LDIF, "deletion_ldif": _LDIF},
        {"rollback_ldif": f"\n{_LDIF}"},
        (Step("ldap/config", _LDAP),),
    ),
)

NOT_COMPARED = {
    "/database/static-roles/{}": "changes a password in a database",
    "/ldap/library/{}": "changes passwords in a directory",
    "/ldap/static-role/{}": "changes a password in a directory",
}

_EMPTY = "*null|*empty"
_AUTH_SETTINGS = (
    "anonymous_group_search|case_sensitive_names|deny_null_bind|discoverdn|enable_samaccountname_login|group*"
    "|max_page_size|use_*|userfilter|username_as_alias"
)
_DEFAULT_SHOWN = "The empty value selects the default on both servers. A read shows that default."
_NEEDED = "Without a server or a bind account, every request would fail. The stored value stays."
_NULL_DURATION = "A null duration counts as omitted, as on Vault's other paths."

EXPECTED = {
    "*ldap/config url|userattr untidy url|userattr": AS_WRITTEN,
    f"*ldap/config dereference_aliases|userattr|userfilter {_EMPTY} dereference_aliases|user*": _DEFAULT_SHOWN,
    f"auth/ldap/config url {_EMPTY} *": _NEEDED,
    f"ldap/config binddn|bindpass {_EMPTY} *": _NEEDED,
    f"ldap/config credential_type|schema|url {_EMPTY} status": LENIENT,
    f"ldap/config {_AUTH_SETTINGS} * *": "Only the auth method uses it. We return a warning, and do not store it.",
    "*ldap/config|ldap/role/*|database/config/* *_timeout|*_ttl|*_lifetime null *": _NULL_DURATION,
    "auth/ldap/config disable_automated_rotation untidy *": ENTERPRISE,
    "*ldap/config|database/config/* rotation_policy * *": ENTERPRISE,
    "auth/ldap/users/*|auth/ldap/groups/*|ldap/config groups|policies|length omitted *": KEPT,
    "kubernetes/config kubernetes_host omitted status": KEPT,
    "database/* *_statements untidy *_statements": "A read returns what was written. Vault trims each statement.",
    "database/config/* - base connection_details.connection_url": "A read never returns the password in a URL.",
    "database/config/* max_*|-|username_template * connection_details.max_*|connection_details.username_template": (
        "Vault echoes the request's JSON. We return the parsed value or its default, and omit an empty one."
    ),
    "database/config/* tls_ca|write_concern *empty connection_details.*": "A read omits an empty setting.",
    "database/config/* username_template *null status": LENIENT,
    "database/roles/* credential_config empty *": "An empty map removes the password policy. On Vault, it stays.",
    "database/roles/* credential_type untidy status": "No plugin of ours issues keys or certificates.",
}
