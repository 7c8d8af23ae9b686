scenarios:
  - name: write-read-list-delete
    steps:
      - POST sys/mounts/kv1a: {type: kv, options: {version: "1"}}
      - POST kv1a/team/db: {user: app, password: s3cr3t, port: 5432, tls: true, tags: [a, b], nested: {x: null}}
      - GET kv1a/team/db
      - POST kv1a/team/cache: {host: redis}
      - POST kv1a/top: {v: "1"}
      - LIST kv1a/
      - LIST kv1a/team
      - GET kv1a/team?list=true
      - DELETE kv1a/team/db
      - {do: GET kv1a/team/db, texts: exact}
      - {do: LIST kv1a/none, texts: exact}
      - POST kv1a/empty: {}
      - {do: POST kv1a/bad, raw: '{"a":'}
      - {do: GET kv1a/top, as: none, texts: exact}
      - {do: GET kv1a/top, as: hvs.notatoken, texts: exact}

  - name: overwrite-replaces-the-whole-secret
    note: a write is not a merge; keys that the second write lacks are gone
    steps:
      - {do: POST sys/mounts/kv1over, body: {type: kv}, setup: true}
      - POST kv1over/s: {a: "1", b: "2"}
      - POST kv1over/s: {b: "3"}
      - GET kv1over/s
      - PUT kv1over/s: {c: "4"}
      - GET kv1over/s

  - name: ttl-key-sets-lease-duration
    note: >-
      a key `ttl` (or `lease`) in the data is kept as written and also becomes lease_duration; what does not
      parse as a duration is ignored; lease_id stays empty and renewable false
    steps:
      - {do: POST sys/mounts/kv1ttl, body: {type: kv, options: {version: "1"}}, setup: true}
      - POST kv1ttl/text: {ttl: 1h, v: x}
      - GET kv1ttl/text
      - POST kv1ttl/number: {ttl: 90}
      - GET kv1ttl/number
      - POST kv1ttl/digits: {ttl: "120"}
      - GET kv1ttl/digits
      - POST kv1ttl/bad: {ttl: soon}
      - GET kv1ttl/bad
      - POST kv1ttl/compound: {ttl: 1h30m}
      - GET kv1ttl/compound

  - name: lease-duration-follows-the-mount
    note: without a ttl key lease_duration is the mount's default_lease_ttl
    steps:
      - {do: POST sys/mounts/kv1tune, body: {type: kv, config: {default_lease_ttl: 1h, max_lease_ttl: 10h}}, setup: true}
      - POST kv1tune/a: {v: "1"}
      - GET kv1tune/a
      - {do: POST sys/mounts/kv1tune/tune, body: {default_lease_ttl: 2h}, setup: true}
      - GET kv1tune/a

  - name: types-and-key-order-survive
    note: JSON types come back as they went in, without loss of digits (no float for a big integer)
    steps:
      - {do: POST sys/mounts/kv1types, body: {type: kv}, setup: true}
      - {do: POST kv1types/n, raw: '{"int":9007199254740993,"big":123456789012345678901234567890,"f":1.50,"neg":-0.25,"t":true,"nul":null,"arr":[1,[2,{"k":"v"}],"s"],"obj":{"a":{"b":{"c":[]}}},"empty":"","eo":{},"ea":[]}', headers: {Content-Type: application/json}}
      - GET kv1types/n

  - name: unicode-keys-and-values
    steps:
      - {do: POST sys/mounts/kv1uni, body: {type: kv}, setup: true}
      - POST kv1uni/plain: {"schlüssel": "größe", "鍵": "秘密", emoji: "🔐", "quote\"d": "a\\b", "nl": "a\nb\tc"}
      - GET kv1uni/plain
      - POST kv1uni/na%C3%AFve%20name: {v: "1"}
      - GET kv1uni/na%C3%AFve%20name
      - POST kv1uni/%E7%A7%98%E5%AF%86/x: {v: "2"}
      - LIST kv1uni/
      - DELETE kv1uni/na%C3%AFve%20name
      - LIST kv1uni/

  - name: key-and-folder-of-one-name
    note: x and x/y are independent; LIST shows both, the folder with a slash
    steps:
      - {do: POST sys/mounts/kv1both, body: {type: kv}, setup: true}
      - POST kv1both/x: {v: leaf}
      - POST kv1both/x/y: {v: child}
      - LIST kv1both/
      - LIST kv1both/x
      - LIST kv1both/x/
      - DELETE kv1both/x
      - {do: GET kv1both/x, texts: exact}
      - GET kv1both/x/y
      - LIST kv1both/

  - name: list-is-sorted-and-one-level-deep
    steps:
      - {do: POST sys/mounts/kv1sort, body: {type: kv}, setup: true}
      - POST kv1sort/b: {v: "1"}
      - POST kv1sort/a/b/c: {v: "1"}
      - POST kv1sort/a10: {v: "1"}
      - POST kv1sort/a2: {v: "1"}
      - POST kv1sort/B: {v: "1"}
      - POST kv1sort/a-b: {v: "1"}
      - LIST kv1sort/
      - LIST kv1sort
      - LIST kv1sort/a
      - LIST kv1sort/a/b
      - {do: LIST kv1sort/a/b/c, texts: exact}

  - name: delete-of-what-is-not-there
    steps:
      - {do: POST sys/mounts/kv1gone, body: {type: kv}, setup: true}
      - DELETE kv1gone/never
      - DELETE kv1gone/never/deeper
      - POST kv1gone/d/one: {v: "1"}
      - DELETE kv1gone/d
      - {do: GET kv1gone/d/one, note: deleting a folder's name deletes nothing below it}
      - DELETE kv1gone/d/one
      - {do: LIST kv1gone/d, texts: exact}
      - {do: LIST kv1gone/, texts: exact}

  - name: invalid-bodies
    note: a body must be a JSON object with at least one key
    steps:
      - {do: POST sys/mounts/kv1bad, body: {type: kv}, setup: true}
      - {do: POST kv1bad/a, raw: '', note: no body at all}
      - {do: POST kv1bad/a, raw: 'not json', headers: {Content-Type: application/json}}
      - {do: POST kv1bad/a, raw: '[1,2]', headers: {Content-Type: application/json}}
      - {do: POST kv1bad/a, raw: '"text"', headers: {Content-Type: application/json}}
      - {do: POST kv1bad/a, raw: 'null', headers: {Content-Type: application/json}}
      - {do: POST kv1bad/a, raw: '{"a":1', headers: {Content-Type: application/json}}
      - {do: GET kv1bad/a, texts: exact}

  - name: methods-that-do-not-exist-here
    steps:
      - {do: POST sys/mounts/kv1meth, body: {type: kv}, setup: true}
      - {do: POST kv1meth/a, body: {v: "1"}, setup: true}
      - {do: PATCH kv1meth/a, body: {v: "2"}, headers: {Content-Type: application/merge-patch+json}, note: version 1 has no PATCH}
      - {do: PATCH kv1meth/a, body: {v: "2"}, headers: {Content-Type: application/json}}
      - GET kv1meth/a

  - name: big-values
    steps:
      - {do: POST sys/mounts/kv1big, body: {type: kv}, setup: true}
      - POST kv1big/long: {v: "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"}
      - {do: GET kv1big/long, save: {long: data.v}}
      - POST kv1big/b1: {v: "${long}${long}${long}${long}${long}${long}${long}${long}${long}${long}${long}${long}${long}${long}${long}${long}"}
      - {do: GET kv1big/b1, save: {k4: data.v}, only: [data]}
      - POST kv1big/b2: {v: "${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}${k4}"}
      - {do: GET kv1big/b2, save: {k64: data.v}, setup: true}
      - {POST kv1big/b3: {v: "${k64}${k64}${k64}${k64}"}, note: 256 KiB is fine}
      - {do: GET kv1big/b3, save: {k256: data.v}, setup: true}
      - {do: GET kv1big/b3, only: [lease_duration], same: {data.v: "${k64}${k64}${k64}${k64}"}}

  - name: missing-mount-and-empty-path
    steps:
      - {do: GET kv1nothere/a, texts: exact}
      - {do: POST kv1nothere/a, body: {v: "1"}, texts: exact}
      - {do: POST sys/mounts/kv1root, body: {type: kv}, setup: true}
      - {do: GET kv1root/, status_only: true, also: [404, 405]}
      - {do: POST kv1root/, body: {v: "1"}, status_only: true, also: [400, 405]}
      - {do: LIST kv1root/, texts: exact}

  - name: policy-decides-create-update-read-list-delete
    note: a first write needs `create`, a later one `update`
    steps:
      - {do: POST sys/mounts/kv1acl, body: {type: kv}, setup: true}
      - {do: PUT sys/policies/acl/kv1-create, body: {policy: 'path "kv1acl/in/*" { capabilities = ["create"] } path "kv1acl/ro/*" { capabilities = ["read"] } path "kv1acl/ls/*" { capabilities = ["list"] }'}, setup: true}
      - {do: POST auth/token/create, body: {policies: [kv1-create]}, save: {t: auth.client_token}, setup: true}
      - {do: POST kv1acl/in/a, body: {v: "1"}, as: t}
      - {do: POST kv1acl/in/a, body: {v: "2"}, as: t, texts: exact}
      - {do: GET kv1acl/in/a, as: t, texts: exact}
      - {do: POST kv1acl/ro/a, body: {v: "1"}, setup: true}
      - {do: GET kv1acl/ro/a, as: t}
      - {do: POST kv1acl/ro/a, body: {v: "1"}, as: t, texts: exact}
      - {do: DELETE kv1acl/ro/a, as: t, texts: exact}
      - {do: LIST kv1acl/ro/, as: t, texts: exact}
      - {do: POST kv1acl/ls/a, body: {v: "1"}, setup: true}
      - {do: LIST kv1acl/ls/, as: t}
      - {do: GET kv1acl/ls/a, as: t, texts: exact}

  - name: wrapped-read
    note: the secret is inside the wrapping token; the response has no data
    steps:
      - {do: POST sys/mounts/kv1wrap, body: {type: kv}, setup: true}
      - {do: POST kv1wrap/a, body: {v: hidden, ttl: 1h}, setup: true}
      - {do: GET kv1wrap/a, wrap: 60, save: {w: wrap_info.token}}
      - {do: POST sys/wrapping/unwrap, body: {token: "${w}"}}
      - {do: POST sys/wrapping/unwrap, body: {token: "${w}"}, status_only: true}
