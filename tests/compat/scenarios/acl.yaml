scenarios:
  - name: exact-path-wins-over-globs
    note: the most specific path decides alone; the capabilities of broader paths are not added
    steps:
      - POST sys/mounts/ac1: {type: kv}
      - POST ac1/a/b: {v: "1"}
      - POST ac1/a/c: {v: "2"}
      - PUT sys/policies/acl/ac1: {policy: 'path "ac1/*" { capabilities = ["create","update","read","delete","list"] } path "ac1/a/b" { capabilities = ["read"] } path "ac1/a/*" { capabilities = ["list"] }'}
      - {do: POST auth/token/create, body: {policies: [ac1], no_default_policy: true}, save: {t: auth.client_token}, setup: true}
      - {do: GET ac1/a/b, as: t, only: [data]}
      - {do: POST ac1/a/b, as: t, body: {v: "3"}, texts: exact}
      - {do: GET ac1/a/c, as: t}
      - {do: LIST ac1/a/, as: t, only: [data]}
      - {do: POST ac1/z, as: t, body: {v: "1"}}
      - {do: POST sys/capabilities, body: {token: "${t}", paths: [ac1/a/b, ac1/a/c, ac1/z, ac1/a/]}, only: [data]}
      - {do: POST sys/capabilities-self, as: t, body: {paths: [ac1/z]}}
  - name: deny-wins-over-everything-on-one-path
    steps:
      - POST sys/mounts/ac2: {type: kv}
      - POST ac2/s: {v: "1"}
      - PUT sys/policies/acl/ac2-a: {policy: 'path "ac2/*" { capabilities = ["create","update","read","delete","list"] }'}
      - PUT sys/policies/acl/ac2-d: {policy: 'path "ac2/*" { capabilities = ["deny"] }'}
      - PUT sys/policies/acl/ac2-e: {policy: 'path "ac2/s" { capabilities = ["read"] }'}
      - {do: POST auth/token/create, body: {policies: [ac2-a]}, save: {ta: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac2-a, ac2-d]}, save: {tad: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac2-a, ac2-d, ac2-e]}, save: {tade: auth.client_token}, setup: true}
      - {do: GET ac2/s, as: ta, only: [data]}
      - {do: GET ac2/s, as: tad}
      - {do: GET ac2/s, as: tade, only: [data]}
      - {do: POST sys/capabilities, body: {token: "${tad}", paths: [ac2/s, ac2/t]}, only: [data]}
      - {do: POST sys/capabilities, body: {token: "${tade}", paths: [ac2/s, ac2/t]}, only: [data]}
  - name: capabilities-of-policies-on-the-same-path-add-up
    steps:
      - PUT sys/policies/acl/ac3-a: {policy: 'path "ac3/*" { capabilities = ["read"] }'}
      - PUT sys/policies/acl/ac3-b: {policy: 'path "ac3/*" { capabilities = ["list", "create"] }'}
      - PUT sys/policies/acl/ac3-c: {policy: 'path "ac3/x*" { capabilities = ["delete"] }'}
      - {do: POST auth/token/create, body: {policies: [ac3-a, ac3-b, ac3-c], no_default_policy: true}, save: {t: auth.client_token}, setup: true}
      - {do: POST sys/capabilities, body: {token: "${t}", paths: [ac3/y, ac3/x, ac3/xy, ac3/, ac3]}, only: [data]}
  - name: plus-matches-one-segment
    steps:
      - PUT sys/policies/acl/ac4: {policy: 'path "ac4/+/conf" { capabilities = ["read"] } path "ac4/+/+/deep/*" { capabilities = ["update"] } path "ac4/team+/x" { capabilities = ["list"] }'}
      - {do: POST auth/token/create, body: {policies: [ac4], no_default_policy: true}, save: {t: auth.client_token}, setup: true}
      - {do: POST sys/capabilities, body: {token: "${t}", paths: [ac4/a/conf, ac4/a/b/conf, ac4/conf, ac4//conf, ac4/a/conf/more, ac4/a/confx, ac4/a/b/deep/, ac4/a/b/deep/x/y, ac4/a/b/deep, ac4/team+/x, ac4/teams/x]}, only: [data]}
  - name: priorities-of-globs-and-plus
    note: >-
      among matching paths the first difference decides: a later first wildcard (+ or *) wins, then not ending in *,
      then fewer +, then longer, then lexicographically larger
    steps:
      - PUT sys/policies/acl/ac5a: {policy: 'path "ac5/+/b" { capabilities = ["read"] } path "ac5/*" { capabilities = ["list"] }'}
      - PUT sys/policies/acl/ac5b: {policy: 'path "ac5/a/*" { capabilities = ["create"] } path "ac5/+/b" { capabilities = ["read"] }'}
      - PUT sys/policies/acl/ac5c: {policy: 'path "ac5/+/+/c" { capabilities = ["create"] } path "ac5/+/b/*" { capabilities = ["read"] }'}
      - PUT sys/policies/acl/ac5d: {policy: 'path "ac5/+/+/c" { capabilities = ["create"] } path "ac5/+/b/c" { capabilities = ["read"] }'}
      - PUT sys/policies/acl/ac5e: {policy: 'path "ac5/a*" { capabilities = ["create"] } path "ac5/ab*" { capabilities = ["read"] } path "ac5/abc" { capabilities = ["deny"] }'}
      - PUT sys/policies/acl/ac5f: {policy: 'path "ac5/+/b*" { capabilities = ["create"] } path "ac5/+/bc*" { capabilities = ["read"] }'}
      - {do: POST auth/token/create, body: {policies: [ac5a], no_default_policy: true}, save: {a: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac5b], no_default_policy: true}, save: {b: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac5c], no_default_policy: true}, save: {c: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac5d], no_default_policy: true}, save: {d: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac5e], no_default_policy: true}, save: {e: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac5f], no_default_policy: true}, save: {f: auth.client_token}, setup: true}
      - {do: POST sys/capabilities, body: {token: "${a}", paths: [ac5/a/b, ac5/a/c]}, only: [data]}
      - {do: POST sys/capabilities, body: {token: "${b}", paths: [ac5/a/b, ac5/x/b]}, only: [data]}
      - {do: POST sys/capabilities, body: {token: "${c}", paths: [ac5/a/b/c, ac5/a/x/c, ac5/a/b/d]}, only: [data]}
      - {do: POST sys/capabilities, body: {token: "${d}", paths: [ac5/a/b/c, ac5/a/x/c]}, only: [data]}
      - {do: POST sys/capabilities, body: {token: "${e}", paths: [ac5/ax, ac5/abx, ac5/abc, ac5/abcd, ac5/b]}, only: [data]}
      - {do: POST sys/capabilities, body: {token: "${f}", paths: [ac5/q/bx, ac5/q/bcx, ac5/q/c]}, only: [data]}
  - name: list-needs-the-path-with-a-slash
    note: a LIST of a/b is checked as a/b/; a policy path without the slash matches too when exact
    steps:
      - POST sys/mounts/ac7: {type: kv}
      - POST ac7/d/e: {v: "1"}
      - PUT sys/policies/acl/ac7-s: {policy: 'path "ac7/d/" { capabilities = ["list"] }'}
      - PUT sys/policies/acl/ac7-n: {policy: 'path "ac7/d" { capabilities = ["list"] }'}
      - PUT sys/policies/acl/ac7-g: {policy: 'path "ac7/d/*" { capabilities = ["list"] }'}
      - PUT sys/policies/acl/ac7-r: {policy: 'path "ac7/d/*" { capabilities = ["read"] }'}
      - {do: POST auth/token/create, body: {policies: [ac7-s]}, save: {s: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac7-n]}, save: {n: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac7-g]}, save: {g: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac7-r]}, save: {r: auth.client_token}, setup: true}
      - {do: LIST ac7/d, as: s, only: [data]}
      - {do: LIST ac7/d/, as: s, only: [data]}
      - {do: LIST ac7/d, as: n, only: [data]}
      - {do: LIST ac7/d/, as: n, only: [data]}
      - {do: LIST ac7/d, as: g, only: [data]}
      - {do: LIST ac7/d, as: r}
      - {do: GET ac7/d/e, as: g}
      - {do: LIST ac7, as: g}
      - {do: "GET ac7/d?list=true", as: s, only: [data]}
  - name: create-and-update-are-told-apart
    note: the engine's existence check decides which of the two capabilities a write needs
    steps:
      - POST sys/mounts/ac8: {type: kv}
      - PUT sys/policies/acl/ac8-c: {policy: 'path "ac8/*" { capabilities = ["create"] }'}
      - PUT sys/policies/acl/ac8-u: {policy: 'path "ac8/*" { capabilities = ["update"] }'}
      - {do: POST auth/token/create, body: {policies: [ac8-c]}, save: {c: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac8-u]}, save: {u: auth.client_token}, setup: true}
      - {do: POST ac8/k, as: u, body: {v: "1"}}
      - {do: POST ac8/k, as: c, body: {v: "1"}}
      - {do: POST ac8/k, as: c, body: {v: "2"}}
      - {do: PUT ac8/k, as: u, body: {v: "2"}}
      - {do: DELETE ac8/k, as: u}
      - DELETE ac8/k
      - {do: POST ac8/k, as: u, body: {v: "3"}}
      - {do: PUT ac8/k, as: c, body: {v: "3"}}
  - name: patch-is-its-own-capability
    steps:
      - POST sys/mounts/ac10: {type: kv, options: {version: "2"}}
      - {do: POST ac10/data/k, body: {data: {a: "1"}}, wait: 1.5, setup: true}
      - PUT sys/policies/acl/ac10-u: {policy: 'path "ac10/data/*" { capabilities = ["create","update","read"] }'}
      - PUT sys/policies/acl/ac10-p: {policy: 'path "ac10/data/*" { capabilities = ["patch"] }'}
      - {do: POST auth/token/create, body: {policies: [ac10-u]}, save: {u: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac10-p]}, save: {p: auth.client_token}, setup: true}
      - {do: PATCH ac10/data/k, as: u, headers: {Content-Type: application/merge-patch+json}, body: {data: {b: "2"}}}
      - {do: PATCH ac10/data/k, as: p, headers: {Content-Type: application/merge-patch+json}, body: {data: {b: "2"}}, only: [data.version]}
      - {do: GET ac10/data/k, as: p}
      - {do: GET ac10/data/k, as: u, only: [data.data]}
  - name: sudo-paths-need-sudo
    note: on a root-protected path every operation needs sudo in addition to its own capability; a root token has all
    steps:
      - PUT sys/policies/acl/ac11-n: {policy: 'path "sys/audit" { capabilities = ["read"] } path "auth/token/accessors/" { capabilities = ["list"] } path "sys/leases/lookup/*" { capabilities = ["list"] } path "sys/rotate" { capabilities = ["update"] } path "auth/token/create-orphan" { capabilities = ["update"] } path "sys/seal" { capabilities = ["update"] } path "sys/config/cors" { capabilities = ["read"] } path "sys/remount" { capabilities = ["update"] } path "sys/leases/revoke-prefix/*" { capabilities = ["update"] } path "sys/policies/acl" { capabilities = ["list"] } path "sys/internal/ui/mounts" { capabilities = ["read"] } path "auth/token/revoke-orphan" { capabilities = ["update"] } path "sys/raw/*" { capabilities = ["read"] }'}
      - PUT sys/policies/acl/ac11-s: {policy: 'path "sys/audit" { capabilities = ["read", "sudo"] } path "auth/token/accessors/" { capabilities = ["list", "sudo"] } path "auth/token/create-orphan" { capabilities = ["update", "sudo"] } path "sys/config/cors" { capabilities = ["read", "sudo"] } path "sys/rotate" { capabilities = ["sudo"] }'}
      - {do: POST auth/token/create, body: {policies: [ac11-n]}, save: {n: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [ac11-s]}, save: {s: auth.client_token}, setup: true}
      - {do: GET sys/audit, as: n, texts: exact}
      - {do: LIST auth/token/accessors, as: n}
      - {do: LIST sys/leases/lookup/auth, as: n}
      - {do: POST sys/rotate, as: n}
      - {do: POST auth/token/revoke-orphan, as: n, body: {token: x}}
      - {do: POST auth/token/create-orphan, as: n, body: {}}
      - {do: PUT sys/seal, as: n}
      - {do: GET sys/config/cors, as: n}
      - {do: PUT sys/leases/revoke-prefix/auth/none, as: n}
      - {do: LIST sys/policies/acl, as: n, status_only: true}
      - {do: GET sys/audit, as: s, status_only: true}
      - {do: LIST auth/token/accessors, as: s, status_only: true}
      - {do: POST auth/token/create-orphan, as: s, body: {policies: [ac11-s]}, only: [auth.orphan]}
      - {do: GET sys/config/cors, as: s, only: [data.enabled]}
      - {do: POST sys/rotate, as: s}
  - name: allowed-parameters
    note: with allowed_parameters only these may be sent; an empty list allows any value; names ignore case; "*" allows the others
    steps:
      - POST sys/mounts/ac12: {type: kv}
      - PUT sys/policies/acl/ac12: {policy: 'path "ac12/some" { capabilities = ["create","update"] allowed_parameters = { "a" = [] "b" = ["x", "y*", 7] } } path "ac12/star" { capabilities = ["create","update"] allowed_parameters = { "b" = ["x"] "*" = [] } } path "ac12/none" { capabilities = ["create","update"] allowed_parameters = {} }'}
      - {do: POST auth/token/create, body: {policies: [ac12]}, save: {t: auth.client_token}, setup: true}
      - {do: POST ac12/some, as: t, body: {a: anything}}
      - {do: POST ac12/some, as: t, body: {a: anything, b: x}}
      - {do: POST ac12/some, as: t, body: {b: "yes"}}
      - {do: POST ac12/some, as: t, body: {b: 7}, also: [204]}
      - {do: POST ac12/some, as: t, body: {b: z}, texts: exact}
      - {do: POST ac12/some, as: t, body: {c: z}}
      - {do: POST ac12/some, as: t, body: {A: z}}
      - {do: POST ac12/star, as: t, body: {c: z}}
      - {do: POST ac12/star, as: t, body: {b: x, c: z}}
      - {do: POST ac12/star, as: t, body: {b: w}}
      - {do: POST ac12/none, as: t, body: {q: w}}
  - name: denied-parameters
    note: denied_parameters win over allowed ones; an empty list denies the parameter whatever its value
    steps:
      - POST sys/mounts/ac13: {type: kv}
      - PUT sys/policies/acl/ac13: {policy: 'path "ac13/some" { capabilities = ["create","update"] denied_parameters = { "a" = [] "b" = ["x", "y*"] } } path "ac13/star" { capabilities = ["create","update"] denied_parameters = { "*" = [] } } path "ac13/both" { capabilities = ["create","update"] allowed_parameters = { "*" = [] } denied_parameters = { "a" = [] } }'}
      - {do: POST auth/token/create, body: {policies: [ac13]}, save: {t: auth.client_token}, setup: true}
      - {do: POST ac13/some, as: t, body: {a: anything}, texts: exact}
      - {do: POST ac13/some, as: t, body: {b: x}}
      - {do: POST ac13/some, as: t, body: {b: "yes"}}
      - {do: POST ac13/some, as: t, body: {b: z}}
      - {do: POST ac13/some, as: t, body: {c: z}}
      - {do: POST ac13/some, as: t, body: {A: z}}
      - {do: POST ac13/star, as: t, body: {c: z}}
      - {do: POST ac13/both, as: t, body: {c: z}}
      - {do: POST ac13/both, as: t, body: {a: z, c: z}}
  - name: required-parameters
    steps:
      - POST sys/mounts/ac14: {type: kv}
      - PUT sys/policies/acl/ac14: {policy: 'path "ac14/*" { capabilities = ["create","update","read","delete"] required_parameters = ["a", "b"] }'}
      - {do: POST auth/token/create, body: {policies: [ac14]}, save: {t: auth.client_token}, setup: true}
      - {do: POST ac14/x, as: t, body: {a: "1"}, texts: exact}
      - {do: POST ac14/x, as: t, body: {a: "1", b: "2", c: "3"}}
      - {do: GET ac14/x, as: t, only: [data]}
      - {do: DELETE ac14/x, as: t}
  - name: wrapping-ttl-bounds
    note: with min_wrapping_ttl an unwrapped request is rejected; with only max_wrapping_ttl a wrap is needed too
    steps:
      - POST sys/mounts/ac15: {type: kv}
      - POST ac15/min: {v: "1"}
      - POST ac15/max: {v: "1"}
      - POST ac15/both: {v: "1"}
      - PUT sys/policies/acl/ac15: {policy: 'path "ac15/min" { capabilities = ["read"] min_wrapping_ttl = "100s" } path "ac15/max" { capabilities = ["read"] max_wrapping_ttl = "200s" } path "ac15/both" { capabilities = ["read"] min_wrapping_ttl = 100 max_wrapping_ttl = 200 }'}
      - {do: POST auth/token/create, body: {policies: [ac15]}, save: {t: auth.client_token}, setup: true}
      - {do: GET ac15/min, as: t, texts: exact}
      - {do: GET ac15/min, as: t, wrap: 99s}
      - {do: GET ac15/min, as: t, wrap: 100s, only: [wrap_info.ttl, wrap_info.creation_path]}
      - {do: GET ac15/max, as: t}
      - {do: GET ac15/max, as: t, wrap: 200, only: [wrap_info.ttl]}
      - {do: GET ac15/max, as: t, wrap: 201}
      - {do: GET ac15/both, as: t}
      - {do: GET ac15/both, as: t, wrap: 150s, only: [wrap_info.ttl]}
      - {do: GET ac15/both, as: t, wrap: 201s}
  - name: templated-policies-with-identity
    steps:
      - POST sys/mounts/ac16: {type: kv}
      - POST sys/auth/ac16up: {type: userpass}
      - {do: GET sys/auth/ac16up, save: {acc: data.accessor}, setup: true}
      - {do: PUT sys/policies/acl/ac16, body: {policy: 'path "ac16/id/{{identity.entity.id}}/*" { capabilities = ["create","update","read"] } path "ac16/name/{{identity.entity.name}}" { capabilities = ["read"] } path "ac16/meta/{{identity.entity.metadata.team}}/*" { capabilities = ["read"] } path "ac16/alias/{{identity.entity.aliases.${acc}.name}}" { capabilities = ["list"] } path "ac16/nometa/{{identity.entity.metadata.none}}" { capabilities = ["read"] }'}}
      - POST auth/ac16up/users/ann: {password: pw1, token_policies: [ac16], token_no_default_policy: true}
      - {do: POST identity/entity, body: {name: ac16-ann, metadata: {team: red}}, save: {eid: data.id}, setup: true}
      - {do: POST identity/entity-alias, body: {name: ann, canonical_id: "${eid}", mount_accessor: "${acc}"}, setup: true}
      - {do: POST auth/ac16up/login/ann, as: none, body: {password: pw1}, save: {t: auth.client_token}, only: [auth.policies], same: {auth.entity_id: "${eid}"}}
      - {do: "POST ac16/id/${eid}/k", as: t, body: {v: mine}}
      - {do: "GET ac16/id/${eid}/k", as: t, only: [data]}
      - {do: POST ac16/id/other/k, as: t, body: {v: mine}}
      - {do: POST sys/capabilities, body: {token: "${t}", paths: [ac16/name/ac16-ann, ac16/name/bob, ac16/meta/red/x, ac16/meta/blue/x, ac16/alias/ann, ac16/alias/bob, ac16/nometa/, "ac16/nometa/{{identity.entity.metadata.none}}"]}, only: [data]}
      - {do: POST auth/token/create, body: {policies: [ac16], no_default_policy: true}, save: {noent: auth.client_token}, setup: true}
      - {do: POST sys/capabilities, body: {token: "${noent}", paths: [ac16/name/ac16-ann, ac16/id//k, "ac16/name/{{identity.entity.name}}"]}, only: [data]}
      - {do: "POST identity/entity/id/${eid}", body: {metadata: {team: blue}}, setup: true}
      - {do: POST sys/capabilities, body: {token: "${t}", paths: [ac16/meta/red/x, ac16/meta/blue/x]}, only: [data]}
  - name: capabilities-endpoints
    note: the response holds every path and, if one was requested, capabilities too; each twice, under data and at the top
    steps:
      - PUT sys/policies/acl/ac18: {policy: 'path "ac18/*" { capabilities = ["read","list"] }'}
      - {do: POST auth/token/create, body: {policies: [ac18]}, save: {t: auth.client_token, acc: auth.accessor}, setup: true}
      - {do: POST sys/capabilities, body: {token: "${t}", paths: [ac18/x]}}
      - {do: POST sys/capabilities, body: {token: "${t}", path: ac18/x}, only: [data]}
      - {do: POST sys/capabilities-accessor, body: {accessor: "${acc}", paths: [ac18/x, nope]}, only: [data]}
      - {do: POST sys/capabilities-self, as: t, body: {paths: [ac18/x, nope]}, only: [data, ac18/x]}
      - {do: POST sys/capabilities-self, body: {paths: [ac18/x, nope]}, only: [data]}
      - {do: POST sys/capabilities, as: t, body: {token: "${t}", paths: [ac18/x]}}
      - {do: POST sys/capabilities, body: {token: "${t}"}}
      - {do: POST sys/capabilities, body: {paths: [x]}, also: [400]}
      - {do: POST sys/capabilities, body: {token: nosuchtoken, paths: [x]}}
      - {do: POST sys/capabilities-accessor, body: {accessor: nosuchaccessor, paths: [x]}}
      - {do: POST sys/capabilities-self, as: none, body: {paths: [x]}}
  - name: no-policy-at-all-means-deny
    note: an empty list of policies means the parent's; only a name without a policy leaves nothing
    steps:
      - {do: POST auth/token/create, body: {policies: [], no_default_policy: true}, only: [auth.policies]}
      - {do: POST auth/token/create, body: {policies: [ac19-missing], no_default_policy: true}, save: {u: auth.client_token}, setup: true}
      - {do: GET auth/token/lookup-self, as: u}
      - {do: GET cubbyhole/x, as: u}
      - {do: POST sys/capabilities, body: {token: "${u}", paths: [anything]}, only: [data]}
