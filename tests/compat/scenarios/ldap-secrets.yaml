# The ldap secrets engine against the directory of tests/support/servers/slapd.py. A password that works is shown by an ldap auth login.
needs: [ldap_url]
ignore: [data.url, data.skip_static_role_import_rotation, data.rotation_period_root, data.rotation_schedule, data.rotation_window, data.disable_automated_rotation, data.credential_type, data.max_page_size, data.dereference_aliases, data.connection_timeout, data.password_policy]
conf: &conf {binddn: "cn=admin,dc=example,dc=org", bindpass: adminpw, url: "${ldap_url}", userdn: "ou=svc,dc=example,dc=org", userattr: cn}
auth: &auth {url: "${ldap_url}", binddn: "cn=admin,dc=example,dc=org", bindpass: adminpw, userdn: "dc=example,dc=org", userattr: cn}
scenarios:
  - name: config
    steps:
      - POST sys/mounts/ls1: {type: ldap}
      - {do: GET ls1/config, also: [404], status_only: true}
      - {do: POST ls1/config, body: {url: "${ldap_url}"}, note: no binddn}
      - POST ls1/config: *conf
      - {do: GET ls1/config, same: {data.url: "${ldap_url}"}, note: bindpass is never shown}
      - {do: POST ls1/config, body: {binddn: "cn=admin,dc=example,dc=org", bindpass: adminpw, url: "${ldap_url}", schema: odd}}
      - DELETE ls1/config
      - {do: GET ls1/config, also: [404], status_only: true}
  - name: static-role-rotates
    steps:
      - POST sys/mounts/ls2: {type: ldap}
      - POST ls2/config: *conf
      - POST sys/auth/ls2: {type: ldap}
      - POST auth/ls2/config: *auth
      - {do: POST ls2/static-role/one, body: {username: svc1, dn: "cn=svc1,ou=svc,dc=example,dc=org", rotation_period: 24h}}
      - {do: GET ls2/static-role/one, ignore: [data.last_vault_rotation, data.last_bao_rotation, data.ttl]}
      - LIST ls2/static-role
      - {do: GET ls2/static-cred/one, save: {p: data.password}, ignore: [data.ttl, data.last_password, data.last_vault_rotation, data.last_bao_rotation]}
      - {do: POST auth/ls2/login/svc1, body: {password: "${p}"}, as: none, only: [auth.metadata]}
      - {do: POST ls2/rotate-role/one, body: {}}
      - {do: GET ls2/static-cred/one, differs: {data.password: "${p}"}, same: {data.last_password: "${p}"}, save: {p2: data.password}, only: [data.username]}
      - {do: POST auth/ls2/login/svc1, body: {password: "${p}"}, as: none}
      - {do: POST auth/ls2/login/svc1, body: {password: "${p2}"}, as: none, only: [auth.metadata]}
      - DELETE ls2/static-role/one
      - {do: GET ls2/static-role/one, texts: exact}
  - name: dynamic-role
    steps:
      - POST sys/mounts/ls4: {type: ldap}
      - POST ls4/config: *conf
      - POST sys/auth/ls4: {type: ldap}
      - POST auth/ls4/config: *auth
      - POST ls4/role/dyn: {creation_ldif: "dn: cn={{.Username}},ou=dynamic,dc=example,dc=org\nobjectClass: person\ncn: {{.Username}}\nsn: x\nuserPassword: {{.Password}}\n", deletion_ldif: "dn: cn={{.Username}},ou=dynamic,dc=example,dc=org\nchangetype: delete\n", default_ttl: 1h, max_ttl: 2h}
      - GET ls4/role/dyn
      - LIST ls4/role
      - {do: GET ls4/creds/dyn, save: {u: data.username, p: data.password, l: lease_id}, ignore: [data.distinguished_names]}
      - {do: "POST auth/ls4/login/${u}", body: {password: "${p}"}, as: none, only: [auth.policies]}
      - {do: PUT sys/leases/revoke, body: {lease_id: "${l}", sync: true}}
      - {do: "POST auth/ls4/login/${u}", body: {password: "${p}"}, as: none, note: the entry is gone}
      - {do: POST ls4/role/bad, body: {creation_ldif: "nonsense", deletion_ldif: "nonsense"}}
      - {do: POST ls4/role/bad, body: {}}
      - {do: GET ls4/creds/none}
      - DELETE ls4/role/dyn
      - {do: GET ls4/role/dyn}
  - name: library
    steps:
      - POST sys/mounts/ls5: {type: ldap}
      - POST ls5/config: *conf
      - POST ls5/library/team: {service_account_names: "lib1,lib2", ttl: 1h, max_ttl: 2h}
      - {do: GET ls5/library/team, unordered: [data.service_account_names]}
      - LIST ls5/library
      - GET ls5/library/team/status
      - {do: POST ls5/library/team/check-out, body: {ttl: 30m}, save: {who: data.service_account_name, l: lease_id}, ignore: [data.service_account_name, lease_id]}
      - {do: POST ls5/library/team/check-out, body: {}, setup: true}
      - {do: POST ls5/library/team/check-out, body: {}, note: all are out}
      - {do: POST ls5/library/team/check-in, body: {service_account_names: ["${who}"]}, same: {data.check_ins.0: "${who}"}}
      - {do: POST ls5/library/manage/team/check-in, body: {service_account_names: [lib1, lib2]}, status_only: true}
      - GET ls5/library/team/status
      - {do: POST ls5/library/other, body: {service_account_names: "lib1"}, note: already in another set}
      - {do: POST ls5/library/none/check-out, body: {}}
      - DELETE ls5/library/team
      - {do: GET ls5/library/team}
