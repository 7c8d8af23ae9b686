scenarios:
  - name: wrap-lookup-unwrap-once
    steps:
      - {do: POST sys/wrapping/wrap, body: {a: "1", n: 2, list: [x], deep: {k: true}}, wrap: 5m, save: {w: wrap_info.token, acc: wrap_info.accessor}}
      - {do: POST sys/wrapping/lookup, as: none, body: {token: "${w}"}}
      - {do: POST sys/wrapping/unwrap, body: {token: "${w}"}}
      - {do: POST sys/wrapping/unwrap, body: {token: "${w}"}, texts: exact}
      - {do: POST sys/wrapping/unwrap, as: w, texts: exact}
      - {do: POST sys/wrapping/lookup, as: none, body: {token: "${w}"}}
  - name: three-ways-to-unwrap
    note: the wrapping token may be the body's token or the request's own token; both at once is fine too
    steps:
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: 60, save: {w1: wrap_info.token}, setup: true}
      - {do: POST sys/wrapping/wrap, body: {v: "2"}, wrap: 60, save: {w2: wrap_info.token}, setup: true}
      - {do: POST sys/wrapping/wrap, body: {v: "3"}, wrap: 60, save: {w3: wrap_info.token}, setup: true}
      - {do: POST sys/wrapping/unwrap, body: {token: "${w1}"}, only: [data]}
      - {do: POST sys/wrapping/unwrap, as: w2, only: [data]}
      - {do: PUT sys/wrapping/unwrap, as: w3, body: {}, only: [data]}
      - {do: POST sys/wrapping/unwrap, as: w3}
  - name: any-response-may-be-wrapped
    steps:
      - POST sys/mounts/wr1: {type: kv}
      - POST wr1/k: {v: secret}
      - {do: GET wr1/k, wrap: 30s, save: {w: wrap_info.token}}
      - {do: POST sys/wrapping/lookup, as: none, body: {token: "${w}"}, only: [data.creation_path, data.creation_ttl]}
      - {do: POST sys/wrapping/unwrap, as: w}
      - {do: LIST wr1/, wrap: 30s, save: {w: wrap_info.token}, only: [wrap_info.ttl, wrap_info.creation_path]}
      - {do: POST sys/wrapping/unwrap, as: w, only: [data]}
      - {do: POST wr1/k, body: {v: other}, wrap: 30s}
      - {do: GET wr1/none, wrap: 30s}
      - {do: GET sys/mounts, wrap: 30s, only: [wrap_info.creation_path]}
      - {do: GET sys/health, wrap: 30s, only: [initialized]}
  - name: a-wrapped-login-or-token
    note: wrap_info then has wrapped_accessor, the accessor of the token inside
    steps:
      - {do: POST auth/token/create, body: {policies: [default], ttl: 1h}, wrap: 2m, save: {w: wrap_info.token, acc: wrap_info.wrapped_accessor}}
      - {do: POST sys/wrapping/unwrap, as: w, save: {t: auth.client_token}, same: {auth.accessor: "${acc}"}, ignore: [warnings]}
      - {do: GET auth/token/lookup-self, as: t, only: [data.policies]}
      - POST sys/auth/wr2: {type: userpass}
      - POST auth/wr2/users/ann: {password: pw1}
      - {do: POST auth/wr2/login/ann, as: none, body: {password: pw1}, wrap: 60, save: {w2: wrap_info.token}, only: [wrap_info.ttl, wrap_info.creation_path, auth, data]}
      - {do: POST sys/wrapping/unwrap, as: w2, only: [auth.metadata, auth.policies]}
  - name: rewrap
    note: the old wrapping token ends, the new one has the same ttl and creation path
    steps:
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: 7m, save: {w: wrap_info.token}, setup: true}
      - {do: POST sys/wrapping/rewrap, body: {token: "${w}"}, save: {x: wrap_info.token}}
      - {do: POST sys/wrapping/unwrap, as: w}
      - {do: POST sys/wrapping/lookup, as: none, body: {token: "${x}"}, only: [data.creation_ttl, data.creation_path]}
      - {do: POST sys/wrapping/unwrap, as: x, only: [data]}
      - {do: POST sys/wrapping/rewrap, body: {token: "${x}"}}
  - name: ttl-forms-and-errors
    steps:
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: "90", only: [wrap_info.ttl]}
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: 1h30m, only: [wrap_info.ttl]}
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: 1d, status_only: true}
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: nope}
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: "-5"}
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: "0", status_only: true}
      - {do: POST sys/wrapping/wrap, body: {v: "1"}}
      - {do: POST sys/wrapping/wrap, wrap: "60", status_only: true}
      - {do: POST sys/wrapping/wrap, as: none, body: {v: "1"}, wrap: "60"}
  - name: lookup-and-unwrap-of-what-is-no-wrapping-token
    steps:
      - {do: POST auth/token/create, body: {policies: [default]}, save: {t: auth.client_token}, setup: true}
      - {do: POST sys/wrapping/lookup, body: {token: "${t}"}}
      - {do: POST sys/wrapping/unwrap, body: {token: "${t}"}}
      - {do: POST sys/wrapping/unwrap, as: t}
      - {do: POST sys/wrapping/rewrap, body: {token: "${t}"}}
      - {do: POST sys/wrapping/lookup, body: {token: hvs.unknown}}
      - {do: POST sys/wrapping/lookup, body: {}}
      - {do: GET auth/token/lookup-self, as: t, only: [data.policies]}
  - name: what-a-wrapping-token-may-do
    note: its one policy is response-wrapping; a lookup does not use it up
    steps:
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: "60", save: {w: wrap_info.token, acc: wrap_info.accessor}, setup: true}
      - {do: POST auth/token/lookup-accessor, body: {accessor: "${acc}"}, only: [data.policies, data.num_uses, data.orphan, data.renewable, data.creation_ttl, data.type]}
      - {do: POST sys/wrapping/lookup, as: w, body: {token: "${w}"}, only: [data.creation_ttl]}
      - {do: POST sys/wrapping/lookup, as: none, body: {token: "${w}"}, only: [data.creation_path]}
      - {do: POST sys/wrapping/unwrap, as: w, only: [data]}
  - name: the-wrap-ends-with-its-ttl
    steps:
      - {do: POST sys/wrapping/wrap, body: {v: "1"}, wrap: "2", save: {w: wrap_info.token}, only: [wrap_info.ttl]}
      - {do: POST sys/wrapping/unwrap, as: w, wait: 3.5}
