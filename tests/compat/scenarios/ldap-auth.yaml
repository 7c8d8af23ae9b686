# hvac: client.auth.ldap.*. ${ldap_url} is the directory of tests/support/servers/slapd.py.
needs: [ldap_url, unreachable]
ignore: [data.token_strictly_bind_ip, auth.mfa_requirement, data.url, data.enable_samaccountname_login, data.connection_timeout, data.max_page_size, data.dereference_aliases, data.password_policy, data.rotation_period, data.rotation_schedule, data.rotation_window, data.disable_automated_rotation]
conf: &conf {url: "${ldap_url}", binddn: "cn=admin,dc=example,dc=org", bindpass: adminpw, userdn: "ou=people,dc=example,dc=org", userattr: cn, groupdn: "ou=groups,dc=example,dc=org", groupattr: cn, groupfilter: "(&(objectClass=groupOfNames)(member={{.UserDN}}))"}
scenarios:
  - name: config-write-read
    steps:
      - POST sys/auth/ld1: {type: ldap}
      - POST auth/ld1/config: *conf
      - {do: GET auth/ld1/config, same: {data.url: "${ldap_url}"}, note: bindpass is never shown}
  - name: config-errors
    steps:
      - POST sys/auth/ld3: {type: ldap}
      - {do: POST auth/ld3/config, body: {url: "ldap://${unreachable}", tls_min_version: tls99}}
      - {do: POST auth/ld3/config, body: {url: "ldap://${unreachable}", tls_min_version: tls12, tls_max_version: tls11}}
      - {do: POST auth/ld3/config, body: {url: "ldap://${unreachable}", certificate: nonsense}}
      - {do: POST auth/ld3/config, body: {url: "ldap://${unreachable}", groupfilter: "((bad"}, status_only: true, also: [400]}
      - {do: POST auth/ld3/config, body: {url: "ldap://${unreachable}", token_ttl: 2h, token_max_ttl: 1h}}
      - {do: POST auth/ld3none/config, body: {url: "ldap://${unreachable}"}}
  - name: groups-crud
    steps:
      - POST sys/auth/ld4: {type: ldap}
      - {do: LIST auth/ld4/groups, texts: exact}
      - POST auth/ld4/groups/dev: {policies: "one,two"}
      - GET auth/ld4/groups/dev
      - POST auth/ld4/groups/ops: {policies: [three]}
      - LIST auth/ld4/groups
      - DELETE auth/ld4/groups/dev
      - {do: GET auth/ld4/groups/dev, texts: exact}
      - DELETE auth/ld4/groups/dev
  - name: users-crud
    steps:
      - POST sys/auth/ld5: {type: ldap}
      - {do: LIST auth/ld5/users, texts: exact}
      - POST auth/ld5/users/ann: {groups: "a,b", policies: "p"}
      - GET auth/ld5/users/ann
      - LIST auth/ld5/users
      - POST auth/ld5/users/bob: {}
      - GET auth/ld5/users/bob
      - DELETE auth/ld5/users/ann
      - {do: GET auth/ld5/users/ann, texts: exact}
  - name: login-response
    steps:
      - POST sys/auth/ld7: {type: ldap}
      - POST auth/ld7/config: *conf
      - POST auth/ld7/groups/dev: {policies: [dev-policy]}
      - POST auth/ld7/groups/ops: {policies: [ops-policy]}
      - POST auth/ld7/users/bob: {policies: [bob-policy], groups: [ops]}
      - {do: POST auth/ld7/login/ann, body: {password: ann-pw}, as: none, save: {t: auth.client_token}, ignore: [data]}
      - {do: GET auth/token/lookup-self, as: t, ignore: [data.ttl, data.creation_time, data.accessor, data.id]}
      - {do: POST auth/ld7/login/bob, body: {password: bob-pw}, as: none, only: [auth.policies, auth.metadata], note: "the directory's groups, the user's own and the user's policies"}
      - {do: POST auth/ld7/login/eve, body: {password: eve-pw}, as: none, only: [auth.policies, auth.metadata]}
  - name: login-errors
    steps:
      - POST sys/auth/ld8: {type: ldap}
      - POST auth/ld8/config: *conf
      - {do: POST auth/ld8/login/ann, body: {password: wrong}, as: none}
      - {do: POST auth/ld8/login/nobody, body: {password: x}, as: none}
      - {do: POST auth/ld8/login/ann, body: {password: ""}, as: none, note: an empty password must never bind}
      - {do: POST auth/ld8/login/ann, body: {}, as: none}
      - {do: "POST auth/ld8/login/a*", body: {password: ann-pw}, as: none, note: no wildcard reaches the search filter}
      - {do: "POST auth/ld8/login/ann)(cn=*", body: {password: ann-pw}, as: none}
  - name: wrong-bind-password
    steps:
      - POST sys/auth/ld9: {type: ldap}
      - POST auth/ld9/config: {url: "${ldap_url}", binddn: "cn=admin,dc=example,dc=org", bindpass: wrong, userdn: "ou=people,dc=example,dc=org", userattr: cn}
      - {do: POST auth/ld9/login/ann, body: {password: ann-pw}, as: none}
  - name: directory-unreachable
    steps:
      - POST sys/auth/ld10: {type: ldap}
      - POST auth/ld10/config: {url: "ldap://${unreachable}", userdn: "ou=people,dc=example,dc=org", userattr: cn}
      - {do: POST auth/ld10/login/ann, body: {password: ann-pw}, as: none, also: [500, 502]}
  - name: user-attribute-and-filter
    steps:
      - POST sys/auth/ld12: {type: ldap}
      - POST auth/ld12/config: {url: "${ldap_url}", binddn: "cn=admin,dc=example,dc=org", bindpass: adminpw, userdn: "dc=example,dc=org", userattr: uid, userfilter: "(&(objectClass=inetOrgPerson)({{.UserAttr}}={{.Username}})(mail=*))"}
      - {do: POST auth/ld12/login/ann.uid, body: {password: ann-pw}, as: none, only: [auth.metadata]}
      - {do: POST auth/ld12/login/svc1, body: {password: svc1-pw}, as: none, note: the filter leaves out who has no mail}
      - {do: POST auth/ld12/login/ann, body: {password: ann-pw}, as: none}
  - name: token-parameters-of-the-config
    steps:
      - POST sys/auth/ld14: {type: ldap}
      - POST auth/ld14/config: {url: "${ldap_url}", binddn: "cn=admin,dc=example,dc=org", bindpass: adminpw, userdn: "ou=people,dc=example,dc=org", userattr: cn, token_policies: [everyone], token_ttl: 5m, token_num_uses: 6, username_as_alias: true}
      - {do: POST auth/ld14/login/ann, body: {password: ann-pw}, as: none, only: [auth.policies, auth.lease_duration, auth.num_uses, auth.metadata], save: {e: auth.entity_id}}
      - {do: "GET identity/entity/id/${e}", only: [data.aliases.0.name]}
  - name: renewal-queries-the-directory-again
    steps:
      - POST sys/auth/ld16: {type: ldap}
      - POST auth/ld16/config: *conf
      - POST auth/ld16/groups/dev: {policies: [dev-policy]}
      - {do: POST auth/ld16/login/ann, body: {password: ann-pw}, as: none, save: {t: auth.client_token}, setup: true}
      - {do: POST auth/token/renew-self, body: {}, as: t, only: [auth.policies]}
      - POST auth/ld16/groups/dev: {policies: [other-policy]}
      - {do: POST auth/token/renew-self, body: {}, as: t, note: policies changed since the login}
