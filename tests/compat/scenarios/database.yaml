# hvac: client.secrets.database.*. ${pg_host} is the HOST:PORT of a real PostgreSQL.
# That a login works or no longer works is shown by configuring a second connection with it (verify_connection).
needs: [pg_host, unreachable]
ignore: [data.plugin_version, data.credential_config, data.verify_connection, data.skip_static_role_import_rotation, data.rotation_schedule, data.rotation_window, data.disable_automated_rotation, data.rotation_period_root, data.connection_details.self_managed, data.connection_details.disable_escaping, data.connection_details.password_authentication, data.connection_details.max_connection_lifetime, data.connection_details.max_idle_connections, data.connection_details.max_open_connections, data.connection_details.backend, data.connection_details.connection_url]
url: &url "postgresql://{{username}}:{{password}}@${pg_host}/app?sslmode=disable"
create: &create ["CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';", "GRANT CONNECT ON DATABASE app TO \"{{name}}\";"]
super: &super "CREATE ROLE \"{{name}}\" WITH SUPERUSER LOGIN PASSWORD '{{password}}';"
drop: &drop "REVOKE ALL ON DATABASE app FROM \"{{name}}\"; DROP ROLE IF EXISTS \"{{name}}\";"
conn: &conn {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: adminpw, allowed_roles: "*"}
scenarios:
  - name: connection-write-read-list-delete
    steps:
      - POST sys/mounts/db1: {type: database}
      - {do: LIST db1/config, texts: exact}
      - {do: GET db1/config/pg, also: [404]}
      - {do: POST db1/config/pg, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: adminpw, allowed_roles: [a, b]}, also: [204], status_only: true}
      - {do: GET db1/config/pg, same: {data.connection_details.connection_url: *url}, note: the password is never shown}
      - {do: POST db1/config/pg2, body: *conn, also: [204], status_only: true}
      - LIST db1/config
      - "GET db1/config?list=true"
      - DELETE db1/config/pg
      - {do: GET db1/config/pg, also: [404]}
      - DELETE db1/config/pg
      - LIST db1/config
  - name: connection-is-verified
    steps:
      - POST sys/mounts/db2: {type: database}
      - {do: POST db2/config/pg, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: wrong}, note: "fails to log in: nothing is stored"}
      - {do: LIST db2/config}
      - {do: POST db2/config/pg, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: wrong, verify_connection: false, allowed_roles: r}, also: [204], status_only: true}
      - {do: GET db2/config/pg, only: [data.allowed_roles, data.plugin_name]}
      - {do: POST db2/roles/r, body: {db_name: pg, creation_statements: *create}}
      - {do: GET db2/creds/r, note: the wrong password shows now}
      - {do: POST db2/config/far, body: {plugin_name: postgresql-database-plugin, connection_url: "postgresql://{{username}}:{{password}}@${unreachable}/app?sslmode=disable", username: x, password: y}}
  - name: connection-errors
    steps:
      - POST sys/mounts/db3: {type: database}
      - {do: POST db3/config/pg, body: {connection_url: *url, username: vaultadmin, password: adminpw}, note: no plugin_name}
      - {do: POST db3/config/pg, body: {plugin_name: no-such-plugin, connection_url: *url, username: vaultadmin, password: adminpw}}
      - {do: POST db3/config/pg, body: {plugin_name: postgresql-database-plugin, username: vaultadmin, password: adminpw}, note: no connection_url}
      - {do: POST db3/config/pg, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: adminpw, username_template: "{{.DisplayName"}, note: a broken template}
      - {do: POST db3/reset/none, body: {}, note: no such connection}
      - {do: POST db3/rotate-root/none, body: {}}
      - {do: GET db3/creds/none, texts: exact}
      - {do: GET db3/static-creds/none, texts: exact}
  - name: role-create-read-list-delete
    steps:
      - POST sys/mounts/db5: {type: database}
      - {do: LIST db5/roles, texts: exact}
      - {do: GET db5/roles/r, texts: exact}
      - POST db5/roles/r: {db_name: pg, creation_statements: *create, default_ttl: 1h, max_ttl: 24h}
      - {do: GET db5/roles/r, note: the connection need not be there}
      - POST db5/roles/full: {db_name: pg, creation_statements: "CREATE ROLE \"{{name}}\";", revocation_statements: [*drop], renew_statements: "ALTER ROLE \"{{name}}\" VALID UNTIL '{{expiration}}';", rollback_statements: "DROP ROLE \"{{name}}\";", default_ttl: 300, max_ttl: 600}
      - GET db5/roles/full
      - LIST db5/roles
      - POST db5/roles/full: {default_ttl: 60}
      - {do: GET db5/roles/full, only: [data.default_ttl, data.max_ttl, data.db_name, data.revocation_statements], note: an update keeps the rest}
      - DELETE db5/roles/r
      - {do: GET db5/roles/r, texts: exact}
      - DELETE db5/roles/r
  - name: role-errors
    steps:
      - POST sys/mounts/db6: {type: database}
      - {do: POST db6/roles/r, body: {creation_statements: *create}, texts: exact}
      - {do: POST db6/roles/r, body: {db_name: pg, creation_statements: *create, default_ttl: soon}}
      - {do: POST db6/roles/r, body: {db_name: pg, creation_statements: *create, credential_type: odd}}
      - {do: POST db6/roles/nodb, body: {db_name: nowhere, creation_statements: *create}}
      - {do: GET db6/creds/nodb, note: its connection is not configured}
      - {do: GET db6/creds/r, texts: exact}
  - name: creds-log-in-until-revoked
    steps:
      - POST sys/mounts/db7: {type: database}
      - {do: POST db7/config/pg, body: *conn, setup: true}
      - POST db7/roles/app: {db_name: pg, creation_statements: *create, revocation_statements: [*drop], default_ttl: 1h, max_ttl: 2h}
      - {do: GET db7/creds/app, save: {u: data.username, p: data.password, l: lease_id}}
      - {do: POST db7/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, also: [204], status_only: true, note: they log in}
      - DELETE db7/config/probe
      - {do: POST db7/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}x"}, note: another password does not}
      - {do: PUT sys/leases/lookup, body: {lease_id: "${l}"}, only: [data.renewable, data.last_renewal]}
      - {do: PUT sys/leases/renew, body: {lease_id: "${l}", increment: 5400}, only: [lease_duration, renewable]}
      - {do: PUT sys/leases/revoke, body: {lease_id: "${l}", sync: true}}
      - {do: POST db7/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, note: the role is dropped}
      - {do: PUT sys/leases/lookup, body: {lease_id: "${l}"}}
  - name: creds-are-dropped-when-the-lease-ends
    steps:
      - POST sys/mounts/db8: {type: database}
      - {do: POST db8/config/pg, body: *conn, setup: true}
      - POST db8/roles/app: {db_name: pg, creation_statements: "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}';", default_ttl: 2s, max_ttl: 3s}
      - {do: GET db8/creds/app, save: {u: data.username, p: data.password, l: lease_id}, only: [lease_duration, renewable]}
      - {do: POST db8/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, also: [204], status_only: true}
      - {do: POST db8/config/probe, wait: 6, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, note: "without revocation_statements the built-in ones drop it"}
  - name: creation-that-fails
    steps:
      - POST sys/mounts/db11: {type: database}
      - {do: POST db11/config/pg, body: *conn, setup: true}
      - POST db11/roles/bad: {db_name: pg, creation_statements: "CREATE ROLE \"{{name}}\" WITH NO SUCH THING;"}
      - {do: GET db11/creds/bad}
      - {do: LIST sys/leases/lookup/db11/creds/bad, also: [404], status_only: true, note: no lease is left behind}
      - POST db11/roles/none: {db_name: pg, creation_statements: []}
      - {do: GET db11/creds/none, note: a role without statements}
  - name: allowed-roles
    steps:
      - POST sys/mounts/db12: {type: database}
      - {do: POST db12/config/pg, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: adminpw, allowed_roles: "good,web-*"}, setup: true}
      - POST db12/roles/good: {db_name: pg, creation_statements: *create}
      - POST db12/roles/web-1: {db_name: pg, creation_statements: *create}
      - POST db12/roles/bad: {db_name: pg, creation_statements: *create}
      - {do: GET db12/creds/good, only: [renewable]}
      - {do: GET db12/creds/web-1, only: [renewable], note: a glob}
      - {do: GET db12/creds/bad}
      - {do: POST db12/config/none, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: adminpw}, setup: true}
      - POST db12/roles/lost: {db_name: none, creation_statements: *create}
      - {do: GET db12/creds/lost, note: "no allowed_roles: none may"}
  - name: username-template-and-password-policy
    steps:
      - POST sys/mounts/db13: {type: database}
      - POST sys/policies/password/db13: {policy: "length = 12\nrule \"charset\" { charset = \"abc\" }\n"}
      - {do: POST db13/config/pg, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: adminpw, allowed_roles: "*", username_template: "t13-{{.RoleName}}-{{random 6 | lowercase}}", password_policy: db13}, setup: true}
      - {do: GET db13/config/pg, only: [data.connection_details.username_template]}
      - POST db13/roles/app: {db_name: pg, creation_statements: *create}
      - {do: GET db13/creds/app, save: {u: data.username, p: data.password}, note: "username t13-app-...; the password is of a, b and c only"}
      - {do: POST db13/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, also: [204], status_only: true}
      - {do: POST db13/config/bad, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: adminpw, allowed_roles: "*", password_policy: no-such}, also: [400, 500], status_only: true}
  - name: ttl-limits
    steps:
      - POST sys/mounts/db14: {type: database, config: {default_lease_ttl: 10m, max_lease_ttl: 1h}}
      - {do: POST db14/config/pg, body: *conn, setup: true}
      - POST db14/roles/plain: {db_name: pg, creation_statements: *create}
      - POST db14/roles/own: {db_name: pg, creation_statements: *create, default_ttl: 2m, max_ttl: 4m}
      - POST db14/roles/long: {db_name: pg, creation_statements: *create, default_ttl: 5h}
      - {do: GET db14/creds/plain, only: [lease_duration]}
      - {do: GET db14/creds/own, only: [lease_duration]}
      - {do: GET db14/creds/long, only: [lease_duration], note: capped to the mount's}
  - name: rotate-root
    steps:
      - POST sys/mounts/db15: {type: database}
      - {do: POST db15/config/pg, body: *conn, setup: true}
      - POST db15/roles/admin: {db_name: pg, creation_statements: *super, default_ttl: 1h}
      - {do: GET db15/creds/admin, save: {u: data.username, p: data.password}, only: [renewable]}
      - {do: POST db15/config/own, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}", allowed_roles: "*"}, also: [204], status_only: true}
      - {do: POST db15/rotate-root/own, body: {}}
      - {do: POST db15/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, note: the old password no longer works}
      - POST db15/roles/app: {db_name: own, creation_statements: *create, default_ttl: 1h}
      - {do: GET db15/creds/app, only: [renewable], note: the connection goes on with the new one}
      - {do: POST db15/reset/own, body: {}}
      - {do: GET db15/creds/app, only: [renewable]}
  - name: static-role
    steps:
      - POST sys/mounts/db16: {type: database}
      - {do: POST db16/config/pg, body: *conn, setup: true}
      - POST db16/roles/seed: {db_name: pg, creation_statements: *create, default_ttl: 1h}
      - {do: GET db16/creds/seed, save: {u: data.username, p: data.password}, setup: true}
      - {do: LIST db16/static-roles, texts: exact}
      - {do: POST db16/static-roles/app, body: {db_name: pg, username: "${u}", rotation_period: 24h, rotation_statements: ["ALTER USER \"{{name}}\" WITH PASSWORD '{{password}}';"]}}
      - {do: GET db16/static-roles/app, same: {data.username: "${u}"}}
      - LIST db16/static-roles
      - {do: POST db16/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, note: the password changed when the role was made}
      - {do: GET db16/static-creds/app, same: {data.username: "${u}"}, save: {p2: data.password}, ignore: [data.ttl, data.last_password]}
      - {do: POST db16/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p2}"}, also: [204], status_only: true}
      - {do: GET db16/static-creds/app, same: {data.password: "${p2}"}, only: [data.rotation_period], note: a read does not rotate}
      - POST db16/rotate-role/app: {}
      - {do: GET db16/static-creds/app, differs: {data.password: "${p2}"}, only: [data.rotation_period]}
      - {do: POST db16/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p2}"}}
      - DELETE db16/static-roles/app
      - {do: GET db16/static-roles/app, texts: exact}
      - {do: GET db16/static-creds/app}
  - name: static-role-errors
    steps:
      - POST sys/mounts/db17: {type: database}
      - {do: POST db17/config/pg, body: *conn, setup: true}
      - {do: POST db17/static-roles/s, body: {db_name: pg, rotation_period: 24h}, note: no username}
      - {do: POST db17/static-roles/s, body: {db_name: pg, username: someone}, note: no rotation_period}
      - {do: POST db17/static-roles/s, body: {username: someone, rotation_period: 24h}, note: no db_name}
      - {do: POST db17/static-roles/s, body: {db_name: pg, username: someone, rotation_period: 1s}, note: too short}
      - {do: POST db17/static-roles/s, body: {db_name: pg, username: no_such_user_17, rotation_period: 24h}, note: the database does not know that user}
      - {do: GET db17/static-roles/s}
      - POST db17/roles/taken: {db_name: pg, creation_statements: *create}
      - {do: POST db17/static-roles/taken, body: {db_name: pg, username: vaultadmin, rotation_period: 24h}, note: a dynamic role has that name}
      - {do: POST db17/rotate-role/none, body: {}}
      - {do: GET db17/static-creds/none}
  - name: deleted-connection
    steps:
      - POST sys/mounts/db20: {type: database}
      - {do: POST db20/config/pg, body: *conn, setup: true}
      - POST db20/roles/app: {db_name: pg, creation_statements: *create, default_ttl: 1h}
      - {do: GET db20/creds/app, only: [renewable]}
      - DELETE db20/config/pg
      - {do: GET db20/creds/app}
      - {do: GET db20/roles/app, only: [data.db_name]}
  - name: creds-need-the-policy
    steps:
      - POST sys/mounts/db21: {type: database}
      - {do: POST db21/config/pg, body: *conn, setup: true}
      - POST db21/roles/app: {db_name: pg, creation_statements: *create, default_ttl: 1h}
      - POST sys/policies/acl/db21: {policy: "path \"db21/creds/app\" { capabilities = [\"read\"] }"}
      - {do: POST auth/token/create, body: {policies: [db21], ttl: 10m}, save: {t: auth.client_token}, setup: true}
      - {do: GET db21/creds/app, as: t, save: {u: data.username, p: data.password}, only: [renewable, lease_duration]}
      - {do: GET db21/roles/app, as: t, texts: exact}
      - {do: POST auth/token/revoke, body: {token: "${t}"}}
      - {do: POST db21/config/probe, wait: 1, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, note: with the token its leases end}
  - name: renew-statements-run
    steps:
      - POST sys/mounts/db23: {type: database}
      - {do: POST db23/config/pg, body: *conn, setup: true}
      - POST db23/roles/app: {db_name: pg, creation_statements: *create, renew_statements: ["ALTER ROLE \"{{name}}\" NOLOGIN;"], default_ttl: 1h, max_ttl: 2h}
      - {do: GET db23/creds/app, save: {u: data.username, p: data.password, l: lease_id}, only: [renewable]}
      - {do: POST db23/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, also: [204], status_only: true}
      - {do: PUT sys/leases/renew, body: {lease_id: "${l}"}, only: [renewable]}
      - {do: POST db23/config/probe, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: "${u}", password: "${p}"}, note: the statement took the login away}
      - {do: PUT sys/leases/revoke, body: {lease_id: "${l}", sync: true}}
  - name: creation-is-one-transaction
    steps:
      - POST sys/mounts/db24: {type: database}
      - {do: POST db24/config/pg, body: {plugin_name: postgresql-database-plugin, connection_url: *url, username: vaultadmin, password: adminpw, allowed_roles: "*", username_template: "db24-always-the-same"}, setup: true}
      - POST db24/roles/half: {db_name: pg, creation_statements: ["CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}';", "GRANT no_such_role TO \"{{name}}\";"]}
      - POST db24/roles/whole: {db_name: pg, creation_statements: "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}'; GRANT CONNECT ON DATABASE app TO \"{{name}}\";", revocation_statements: [*drop], default_ttl: 1h}
      - {do: GET db24/creds/half}
      - {do: GET db24/creds/whole, save: {l: lease_id}, only: [data.username], note: the failed one left no role of that name}
      - {do: GET db24/creds/whole, note: now the name is taken}
      - {do: PUT sys/leases/revoke, body: {lease_id: "${l}", sync: true}}
      - {do: GET db24/creds/whole, save: {l: lease_id}, only: [data.username]}
      - {do: PUT sys/leases/revoke, body: {lease_id: "${l}", sync: true}}
  - name: other-plugins
    steps:
      - POST sys/mounts/db27: {type: database}
      - {do: POST db27/config/my, body: {plugin_name: mysql-database-plugin, connection_url: "{{username}}:{{password}}@tcp(${unreachable})/", username: a, password: b, verify_connection: false, allowed_roles: "*"}, also: [204], status_only: true}
      - {do: GET db27/config/my, only: [data.plugin_name, data.allowed_roles]}
      - {do: POST db27/config/my2, body: {plugin_name: mysql-database-plugin, connection_url: "{{username}}:{{password}}@tcp(${unreachable})/", username: a, password: b}, note: unreachable}
      - {do: POST db27/config/x, body: {plugin_name: "", connection_url: *url}}
      - {do: POST db27/config/x, body: {plugin_name: kv, connection_url: *url}, note: not a database plugin}
