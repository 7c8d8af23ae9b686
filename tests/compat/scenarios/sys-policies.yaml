scenarios:
  - name: write-read-list-delete
    steps:
      - PUT sys/policies/acl/sp1: {policy: 'path "secret/*" { capabilities = ["read"] }'}
      - {do: GET sys/policies/acl/sp1, only: [data.name, data.policy]}
      - {do: LIST sys/policies/acl, has: {data.keys: [default, root, sp1]}}
      - {do: "GET sys/policies/acl?list=true", has: {data.keys: [default, root, sp1]}}
      - POST sys/policies/acl/sp1: {policy: 'path "other/*" { capabilities = ["list"] }'}
      - {do: GET sys/policies/acl/sp1, only: [data.name, data.policy]}
      - DELETE sys/policies/acl/sp1
      - {do: GET sys/policies/acl/sp1, texts: exact}
      - {do: LIST sys/policies/acl, lacks: {data.keys: [sp1]}}
      - DELETE sys/policies/acl/sp1
  - name: the-older-sys-policy-paths
    note: sys/policy returns the text under rules and the names under both keys and policies; GET sys/policy lists
    steps:
      - PUT sys/policy/spo: {policy: 'path "secret/*" { capabilities = ["read"] }'}
      - {do: GET sys/policy/spo, only: [data.name, data.rules, name, rules]}
      - {do: GET sys/policies/acl/spo, only: [data.name, data.policy]}
      - {do: GET sys/policy, has: {data.keys: [default, root, spo], data.policies: [default, root, spo], keys: [spo], policies: [spo]}}
      - {do: LIST sys/policy, has: {data.keys: [default, root, spo], data.policies: [default, root, spo]}, only: []}
      - PUT sys/policy/spo2: {rules: 'path "x" { capabilities = ["read"] }'}
      - {do: GET sys/policy/spo2, only: [data.rules]}
      - DELETE sys/policy/spo
      - {do: GET sys/policy/spo, texts: exact}
  - name: names-are-lower-cased
    steps:
      - PUT sys/policies/acl/SpUpper: {policy: 'path "a" { capabilities = ["read"] }'}
      - {do: GET sys/policies/acl/spupper, only: [data.name]}
      - {do: GET sys/policies/acl/SPUPPER, only: [data.name]}
      - {do: LIST sys/policies/acl, has: {data.keys: [spupper]}, lacks: {data.keys: [SpUpper]}}
      - {do: POST auth/token/create, body: {policies: [SpUpper]}, only: [auth.policies]}
      - DELETE sys/policies/acl/SPUpper
      - {do: GET sys/policies/acl/spupper}
  - name: json-policies
    steps:
      - PUT sys/policies/acl/spj: {policy: '{"path": {"secret/data/j/*": {"capabilities": ["read", "list"]}, "cubbyhole/j": {"capabilities": ["create", "update"]}}}'}
      - {do: GET sys/policies/acl/spj, only: [data.policy]}
      - {do: POST auth/token/create, body: {policies: [spj]}, save: {t: auth.client_token}, setup: true}
      - {do: POST sys/capabilities-self, as: t, body: {paths: [secret/data/j/x, cubbyhole/j]}, only: [data.secret/data/j/x]}
      - POST secret/data/j/x: {data: {v: "1"}}
      - {do: GET secret/data/j/x, as: t, only: [data.data]}
      - {do: POST secret/data/j/x, as: t, body: {data: {v: "2"}}}
      - {do: PUT sys/policies/acl/spjbad, body: {policy: '{"path": {"x": {"capabilities": ["fly"]}}}'}}
  - name: base64-policies
    steps:
      - PUT sys/policies/acl/spb: {policy: cGF0aCAic2VjcmV0L2JhcyIgeyBjYXBhYmlsaXRpZXMgPSBbInJlYWQiXSB9}
      - {do: GET sys/policies/acl/spb, only: [data.policy]}
  - name: parse-errors
    steps:
      - {do: PUT sys/policies/acl/spe, body: {policy: 'path "x" { capabilities = ["fly"] }'}}
      - {do: PUT sys/policies/acl/spe, body: {policy: 'path "x" { capabilities = ["read" }'}}
      - {do: PUT sys/policies/acl/spe, body: {policy: 'path "x" { unknown_key = 1 }'}}
      - {do: PUT sys/policies/acl/spe, body: {policy: 'roof "x" { capabilities = ["read"] }'}}
      - {do: PUT sys/policies/acl/spe, body: {policy: 'just words'}}
      - {do: PUT sys/policies/acl/spe, body: {policy: ''}}
      - {do: PUT sys/policies/acl/spe, body: {}}
      - {do: PUT sys/policies/acl/spe, body: {policy: 'path "x+y/*" { capabilities = ["read"] }'}}
      - {do: PUT sys/policies/acl/spe, body: {policy: 'path "x/+*" { capabilities = ["read"] }'}}
      - {do: PUT sys/policies/acl/spe, body: {policy: 'path "x" { capabilities = ["read"] min_wrapping_ttl = "1h" max_wrapping_ttl = "1m" }'}}
      - {do: PUT sys/policies/acl/spe, body: {policy: 'path "x" { policy = "maybe" }'}}
      - {do: GET sys/policies/acl/spe, only: [data.name, data.policy]}
  - name: root-and-default-are-protected
    steps:
      - {do: PUT sys/policies/acl/root, body: {policy: 'path "*" { capabilities = ["read"] }'}}
      - {do: DELETE sys/policies/acl/root}
      - {do: DELETE sys/policies/acl/default}
      - {do: GET sys/policies/acl/root, only: [data.name, data.policy]}
      - {do: GET sys/policies/acl/default, only: [data.name]}
      - {do: PUT sys/policies/acl/response-wrapping, body: {policy: 'path "x" { capabilities = ["read"] }'}}
      - {do: DELETE sys/policies/acl/response-wrapping, also: [204, 400], status_only: true}
  - name: default-policy-may-be-changed
    steps:
      - {do: GET sys/policies/acl/default, save: {text: data.policy}, setup: true}
      - {do: POST auth/token/create, body: {policies: [default]}, save: {t: auth.client_token}, setup: true}
      - {do: GET auth/token/lookup-self, as: t, only: [data.policies]}
      - PUT sys/policies/acl/default: {policy: 'path "cubbyhole/*" { capabilities = ["read"] }'}
      - {do: GET auth/token/lookup-self, as: t}
      - {do: PUT sys/policies/acl/default, body: {policy: "${text}"}}
      - {do: GET auth/token/lookup-self, as: t, only: [data.policies]}
  - name: what-the-default-policy-grants
    steps:
      - {do: POST auth/token/create, body: {policies: [default]}, save: {t: auth.client_token}, setup: true}
      - {do: POST sys/capabilities-self, as: t, body: {paths: [auth/token/lookup-self, auth/token/renew-self, auth/token/revoke-self, sys/capabilities-self, sys/internal/ui/resultant-acl, sys/renew, sys/leases/renew, sys/leases/lookup, cubbyhole/x, sys/wrapping/wrap, sys/wrapping/lookup, sys/wrapping/unwrap, sys/tools/hash, sys/tools/hash/sha2-256, identity/oidc/provider/p/authorize, secret/data/x, sys/mounts, auth/token/create, sys/health]}, only: [data]}
      - {do: GET sys/internal/ui/resultant-acl, as: t, only: [data.root], status_only: true}
  - name: password-policies
    steps:
      - PUT sys/policies/password/spp: {policy: "length = 20\nrule \"charset\" {\n  charset = \"abcde\"\n  min-chars = 1\n}\nrule \"charset\" {\n  charset = \"0123456789\"\n  min-chars = 2\n}\n"}
      - {do: GET sys/policies/password/spp, only: [data]}
      - {do: GET sys/policies/password/spp/generate, ignore: [data.password]}
      - {do: LIST sys/policies/password, has: {data.keys: [spp]}}
      - DELETE sys/policies/password/spp
      - {do: GET sys/policies/password/spp}
      - {do: GET sys/policies/password/spp/generate}
      - DELETE sys/policies/password/spp
