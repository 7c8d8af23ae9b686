# hvac: client.auth.userpass.*; vault login -method=userpass. Names of users are lower-cased.
ignore: [data.token_strictly_bind_ip, auth.mfa_requirement]
scenarios:
  - name: user-create-read-list-delete
    steps:
      - POST sys/auth/up1: {type: userpass}
      - {do: GET auth/up1/users/ann, texts: exact}
      - {do: LIST auth/up1/users, texts: exact}
      - POST auth/up1/users/ann: {password: s3cret, policies: "one,two"}
      - {do: GET auth/up1/users/ann, note: "the deprecated `policies` is shown in addition to token_policies, when it was the one given"}
      - POST auth/up1/users/bob: {password: pw2}
      - GET auth/up1/users/bob
      - LIST auth/up1/users
      - GET auth/up1/users?list=true
      - DELETE auth/up1/users/ann
      - {do: GET auth/up1/users/ann, texts: exact}
      - {do: DELETE auth/up1/users/ann, note: deleting what is not there succeeds}
      - LIST auth/up1/users
  - name: login-response
    steps:
      - POST sys/auth/up2: {type: userpass}
      - POST auth/up2/users/ann: {password: s3cret, token_policies: [dev, ops]}
      - {do: POST auth/up2/login/ann, body: {password: s3cret}, as: none, save: {t: auth.client_token}}
      - {do: GET auth/token/lookup-self, as: t, ignore: [data.ttl, data.creation_time, data.accessor, data.id]}
      - {do: POST auth/up2/login/ann, body: {password: s3cret}, note: a token sent with a login is not used}
      - {do: PUT auth/up2/login/ann, body: {password: s3cret}, as: none, note: hvac posts and old clients put}
  - name: login-errors
    steps:
      - POST sys/auth/up3: {type: userpass}
      - POST auth/up3/users/ann: {password: s3cret}
      - {do: POST auth/up3/login/ann, body: {password: wrong}, as: none, texts: exact}
      - {do: POST auth/up3/login/nobody, body: {password: s3cret}, as: none, texts: exact, note: the same response as for a wrong password}
      - {do: POST auth/up3/login/ann, body: {}, as: none, note: no password at all}
      - {do: POST auth/up3/login/ann, body: {password: ""}, as: none}
      - {do: GET auth/up3/login/ann, as: none}
      - {do: POST auth/up3none/login/ann, body: {password: x}, as: none, note: no such mount}
      - {do: POST auth/up3/users/ann, body: {password: x}, as: none, texts: exact, note: only login is open}
  - name: user-name-is-case-insensitive
    steps:
      - POST sys/auth/up4: {type: userpass}
      - POST auth/up4/users/Ann: {password: s3cret}
      - LIST auth/up4/users
      - {do: POST auth/up4/login/ANN, body: {password: s3cret}, as: none, only: [auth.metadata.username, auth.token_policies]}
      - GET auth/up4/users/aNN
      - {do: POST auth/up4/login/ann, body: {password: S3CRET}, as: none, note: the password is not}
  - name: password-update
    steps:
      - POST sys/auth/up6: {type: userpass}
      - POST auth/up6/users/ann: {password: one, token_policies: [dev]}
      - POST auth/up6/users/ann/password: {password: two}
      - {do: POST auth/up6/login/ann, body: {password: one}, as: none}
      - {do: POST auth/up6/login/ann, body: {password: two}, as: none, only: [auth.token_policies]}
      - {do: POST auth/up6/users/ann/password, body: {}}
      - {do: POST auth/up6/users/nobody/password, body: {password: x}}
      - GET auth/up6/users/ann
  - name: policies-update
    steps:
      - POST sys/auth/up7: {type: userpass}
      - POST auth/up7/users/ann: {password: one, token_policies: [dev]}
      - POST auth/up7/users/ann/policies: {token_policies: [ops, qa]}
      - {do: POST auth/up7/login/ann, body: {password: one}, as: none, only: [auth.token_policies, auth.policies]}
      - POST auth/up7/users/ann/policies: {policies: "a,b"}
      - GET auth/up7/users/ann
      - {do: POST auth/up7/users/nobody/policies, body: {policies: x}}
      - POST auth/up7/users/ann/policies: {token_policies: ""}
      - {do: POST auth/up7/login/ann, body: {password: one}, as: none, only: [auth.token_policies]}
  - name: partial-update-keeps-the-rest
    steps:
      - POST sys/auth/up8: {type: userpass}
      - {do: POST auth/up8/users/ann, body: {token_ttl: 60}, note: a new user needs a password}
      - POST auth/up8/users/ann: {password: one, token_ttl: 60, token_policies: [dev]}
      - POST auth/up8/users/ann: {token_max_ttl: 120}
      - GET auth/up8/users/ann
      - {do: POST auth/up8/login/ann, body: {password: one}, as: none, only: [auth.lease_duration, auth.token_policies]}
  - name: token-parameters-reach-the-token
    steps:
      - POST sys/auth/up9: {type: userpass}
      - POST auth/up9/users/ann: {password: p, token_ttl: 10m, token_max_ttl: 20m, token_policies: [dev], token_no_default_policy: true, token_num_uses: 9, token_explicit_max_ttl: 30m}
      - GET auth/up9/users/ann
      - {do: POST auth/up9/login/ann, body: {password: p}, as: none, save: {t: auth.client_token}}
      - {do: POST auth/token/lookup, body: {token: "${t}"}, only: [data.num_uses, data.policies, data.creation_ttl, data.explicit_max_ttl, data.renewable, data.type, data.path, data.display_name, data.meta, data.orphan]}
      - {do: POST auth/token/renew, body: {token: "${t}", increment: 4h}, only: [warnings, auth.renewable], anytext: [warnings.0], note: bounded by token_max_ttl with a warning}
  - name: parameter-errors
    steps:
      - POST sys/auth/up12: {type: userpass}
      - {do: POST auth/up12/users/ann, body: {password: p, token_ttl: 20m, token_max_ttl: 10m}}
      - {do: POST auth/up12/users/ann, body: {password: p, token_ttl: soon}}
      - {do: POST auth/up12/users/ann, body: {password: p, token_ttl: -5}}
      - {do: POST auth/up12/users/ann, body: {password: p, token_num_uses: -1}}
      - {do: POST auth/up12/users/ann, body: {password: p, token_bound_cidrs: [nonsense]}}
      - {do: POST auth/up12/users/ann, raw: "{"}
      - {do: GET auth/up12/users/ann, note: none of these made the user}
  - name: bound-cidrs
    steps:
      - POST sys/auth/up13: {type: userpass}
      - POST auth/up13/users/near: {password: p, token_bound_cidrs: "127.0.0.1/32"}
      - POST auth/up13/users/far: {password: p, token_bound_cidrs: ["10.0.0.0/8", "192.0.2.1"]}
      - GET auth/up13/users/far
      - {do: POST auth/up13/login/near, body: {password: p}, as: none, save: {t: auth.client_token}, only: [auth.policies]}
      - {do: GET auth/token/lookup-self, as: t, only: [data.bound_cidrs]}
      - {do: POST auth/up13/login/far, body: {password: p}, as: none, texts: exact}
      - {do: POST auth/up13/login/far, body: {password: wrong}, as: none}
  - name: mount-tuning-bounds-login
    steps:
      - POST sys/auth/up15: {type: userpass, config: {default_lease_ttl: 5m, max_lease_ttl: 10m}}
      - POST auth/up15/users/ann: {password: p}
      - POST auth/up15/users/eve: {password: p, token_ttl: 1h}
      - {do: POST auth/up15/login/ann, body: {password: p}, as: none, only: [auth.lease_duration]}
      - {do: POST auth/up15/login/eve, body: {password: p}, as: none, only: [auth.lease_duration]}
  - name: lockout-after-wrong-passwords
    steps:
      - POST sys/auth/up16: {type: userpass}
      - POST sys/auth/up16/tune: {user_lockout_config: {lockout_threshold: "3", lockout_duration: 2s, lockout_counter_reset_duration: 30s}}
      - POST auth/up16/users/ann: {password: p}
      - {do: POST auth/up16/login/ann, body: {password: w1}, as: none}
      - {do: POST auth/up16/login/ann, body: {password: w2}, as: none}
      - {do: POST auth/up16/login/ann, body: {password: w3}, as: none}
      - {do: POST auth/up16/login/ann, body: {password: p}, as: none, texts: exact, note: "locked: even the right password"}
      - {do: POST auth/up16/login/ann, body: {password: p}, as: none, wait: 3, only: [auth.metadata], note: free again}
  - name: lockout-disabled
    steps:
      - POST sys/auth/up18: {type: userpass}
      - POST sys/auth/up18/tune: {user_lockout_config: {lockout_threshold: "2", lockout_disable: true}}
      - POST auth/up18/users/ann: {password: p}
      - {do: POST auth/up18/login/ann, body: {password: w}, as: none}
      - {do: POST auth/up18/login/ann, body: {password: w}, as: none}
      - {do: POST auth/up18/login/ann, body: {password: w}, as: none}
      - {do: POST auth/up18/login/ann, body: {password: p}, as: none, only: [auth.metadata]}
  - name: token-renewal-checks-the-user
    steps:
      - POST sys/auth/up19: {type: userpass}
      - POST auth/up19/users/ann: {password: p, token_policies: [dev]}
      - {do: POST auth/up19/login/ann, body: {password: p}, as: none, save: {t: auth.client_token}, setup: true}
      - {do: POST auth/token/renew-self, body: {}, as: t, only: [auth.policies, auth.renewable]}
      - POST auth/up19/users/ann: {token_policies: [ops]}
      - {do: POST auth/token/renew-self, body: {}, as: t, note: policies changed since the login}
      - DELETE auth/up19/users/ann
      - {do: POST auth/token/renew-self, body: {}, as: t, also: [400, 403], status_only: true, note: "user gone: not renewed"}
      - {do: GET auth/token/lookup-self, as: t, only: [data.policies], note: the token itself lives on}
  - name: login-wrapped
    steps:
      - POST sys/auth/up20: {type: userpass}
      - POST auth/up20/users/ann: {password: p, token_policies: [dev]}
      - {do: POST auth/up20/login/ann, body: {password: p}, as: none, wrap: 60, save: {w: wrap_info.token}, only: [wrap_info.ttl, wrap_info.creation_path, auth]}
      - {do: POST sys/wrapping/unwrap, body: {}, as: w, only: [auth.metadata, auth.policies, auth.token_type]}
