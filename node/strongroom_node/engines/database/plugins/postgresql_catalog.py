"""Catalog queries for revoking PostgreSQL users. They must run under `search_path = pg_catalog, pg_temp`."""

from dataclasses import dataclass
from typing import Final

_PARAMETER_PRIVILEGES_VERSION: Final = 15


@dataclass(frozen=True, slots=True)
class CatalogUser:
    """A row of `USERS_QUERY`."""

    oid: int
    name: str
    can_log_in: bool
    attribute_reset_options: str
    """The ALTER ROLE options, such as NOCREATEDB, that remove the user's special attributes.

    Only attributes that the user has are included, because resetting the others may need a superuser.
    """
    has_memberships: bool
    has_dependents: bool
    """Whether anything prevents DROP ROLE."""
    owns_objects: bool
    """Whether DROP OWNED would destroy something in this database, or the user owns a database or tablespace."""
    may_have_privileges: bool
    """Whether an ACL or policy names the user, or an object in another database depends on the user."""
    is_inherited_by_connection_user: bool
    """Whether the connection's user has this user's privileges."""
    can_be_signalled: bool
    """Whether the connection's user may terminate this user's sessions."""
    is_connection_user: bool

    @property
    def has_no_login_or_privileges(self) -> bool:
        """Return whether the user has no login, attributes, memberships or privileges beyond owning objects."""
        return not (self.can_log_in or self.attribute_reset_options or self.has_memberships or self.may_have_privileges)


USERS_QUERY: Final = """SELECT r.oid, r.rolname::text, r.rolcanlogin,
  concat_ws(' ', CASE WHEN rolsuper THEN 'NOSUPERUSER' END, CASE WHEN rolcreaterole THEN 'NOCREATEROLE' END,
    CASE WHEN rolcreatedb THEN 'NOCREATEDB' END, CASE WHEN rolreplication THEN 'NOREPLICATION' END,
    CASE WHEN rolbypassrls THEN 'NOBYPASSRLS' END),
  EXISTS (SELECT FROM pg_auth_members WHERE member = r.oid), d.*, pg_has_role(r.oid, 'USAGE'),
  pg_has_role(r.oid, 'USAGE') OR pg_has_role('pg_signal_backend', 'USAGE'), r.rolname IN (current_user, session_user)
FROM pg_roles r, LATERAL (
  SELECT count(*) > 0,
    count(*) FILTER (WHERE is_local AND deptype = 'o'
      AND classid NOT IN ('pg_default_acl'::regclass, 'pg_user_mapping'::regclass)) > 0,
    count(*) FILTER (WHERE NOT is_local OR deptype IN ('a', 'r')) > 0
  FROM (SELECT *, dbid IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) AS is_local
    FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass AND refobjid = r.oid) dependents) d
WHERE r.rolname = ANY($1::name[]) ORDER BY 2"""

MEMBERSHIP_REVOCATIONS_QUERY: Final = """SELECT format('REVOKE %I FROM %I%s CASCADE', pg_get_userbyid(roleid),
  pg_get_userbyid(member), CASE WHEN $2 THEN format(' GRANTED BY %I', pg_get_userbyid(grantor)) END)
FROM pg_auth_members WHERE member = ANY($1::oid[])"""
"""Selects the statements that revoke the users' memberships. $2 is true if the server tracks them per grantor."""

CONNECTED_USERS_QUERY: Final = "SELECT DISTINCT usesysid FROM pg_stat_activity WHERE usesysid = ANY($1::oid[])"

USERS_IN_TRANSACTION_QUERY: Final = (
    f"{CONNECTED_USERS_QUERY} AND pid IN (SELECT pid FROM pg_locks WHERE locktype = 'virtualxid')"  # noqa: S608
)
"""Selects the users that have an open transaction, which always holds a `virtualxid` lock.

Unlike the state of another user's session, locks are visible to all roles.
"""

NEW_OWNER_QUERY: Final = """SELECT rolsuper OR rolcreaterole OR pg_has_role(oid, session_user, 'MEMBER')
  OR EXISTS (SELECT FROM pg_roles s WHERE (s.rolsuper OR s.rolcreaterole) AND pg_has_role(r.oid, s.oid, 'MEMBER')),
  pg_has_role(oid, 'USAGE')
FROM pg_roles r WHERE rolname = $1::name"""
"""Whether a role is an administrator, and whether the connection's user has its privileges."""

_DEFAULT_PRIVILEGES: Final = """format('ALTER DEFAULT PRIVILEGES FOR ROLE %I%s REVOKE ALL ON %s',
  pg_get_userbyid(defaclrole), ' IN SCHEMA ' || nullif(defaclnamespace, 0)::regnamespace::text,
  CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS' WHEN 'T' THEN 'TYPES'
    WHEN 'n' THEN 'SCHEMAS' ELSE 'LARGE OBJECTS' END)"""


def _select_acls(catalog: str, acl: str, command: str, *, table: str = "", key: str = "oid") -> str:
    return (
        f"SELECT {command} AS command, {acl} AS acl FROM {table or catalog} "  # noqa: S608  -- constants only
        f"WHERE {key} IN (SELECT objid FROM objects WHERE classid = '{catalog}'::regclass)"
    )


_ACLS: Final = (
    _select_acls("pg_class", "relacl", "'REVOKE ALL ON ' || oid::regclass::text"),
    # Revoking on a table also revokes on its columns.
    _select_acls(
        "pg_class", "attacl", "'REVOKE ALL ON ' || attrelid::regclass::text", table="pg_attribute", key="attrelid"
    ),
    _select_acls("pg_proc", "proacl", "'REVOKE ALL ON ROUTINE ' || oid::regprocedure::text"),
    _select_acls("pg_type", "typacl", "'REVOKE ALL ON TYPE ' || oid::regtype::text"),
    _select_acls("pg_namespace", "nspacl", "format('REVOKE ALL ON SCHEMA %I', nspname)"),
    _select_acls("pg_database", "datacl", "format('REVOKE ALL ON DATABASE %I', datname)"),
    _select_acls("pg_language", "lanacl", "format('REVOKE ALL ON LANGUAGE %I', lanname)"),
    _select_acls("pg_tablespace", "spcacl", "format('REVOKE ALL ON TABLESPACE %I', spcname)"),
    _select_acls("pg_foreign_data_wrapper", "fdwacl", "format('REVOKE ALL ON FOREIGN DATA WRAPPER %I', fdwname)"),
    _select_acls("pg_foreign_server", "srvacl", "format('REVOKE ALL ON FOREIGN SERVER %I', srvname)"),
    _select_acls("pg_largeobject", "lomacl", "'REVOKE ALL ON LARGE OBJECT ' || oid", table="pg_largeobject_metadata"),
    _select_acls("pg_default_acl", "defaclacl", _DEFAULT_PRIVILEGES),
)
_PARAMETER_ACLS: Final = _select_acls("pg_parameter_acl", "paracl", "format('REVOKE ALL ON PARAMETER %I', parname)")


def build_privileges_query(version: int) -> str:
    """Build the query for the statements that revoke the privileges of users, each with the role that granted them.

    DROP OWNED would also drop the users' tables, and it rewrites an ACL once for each user instead of once per batch.
    """
    acls = (*_ACLS, _PARAMETER_ACLS) if version >= _PARAMETER_PRIVILEGES_VERSION else _ACLS
    return f"""WITH objects AS (SELECT DISTINCT classid, objid FROM pg_shdepend
  WHERE refclassid = 'pg_authid'::regclass AND refobjid = ANY($1::oid[]) AND deptype = 'a'
    AND dbid IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())))
SELECT format('%s FROM %s CASCADE', command, string_agg(DISTINCT grantee::regrole::text, ', ')), grantor::regrole::text
FROM ({" UNION ALL ".join(acls)}) acls, aclexplode(acl)
WHERE grantee = ANY($1::oid[]) AND grantee <> grantor AND pg_has_role(grantor, 'MEMBER')
GROUP BY command, grantor ORDER BY 1"""  # noqa: S608  -- constants only
