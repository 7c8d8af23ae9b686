scenarios:
  - name: create-with-options
    steps:
      - PUT sys/policies/acl/tk1: {policy: 'path "x" { capabilities = ["read"] }'}
      - do: POST auth/token/create
        body: {policies: [tk1], ttl: 1h, explicit_max_ttl: 2h, num_uses: 5, display_name: My App!, meta: {team: red}, renewable: false}
        save: {t: auth.client_token}
      - {do: POST auth/token/lookup, body: {token: "${t}"}, ignore: [data.ttl, data.id, data.creation_time]}
      - {do: POST auth/token/create, body: {policies: [tk1], no_default_policy: true, ttl: 90}, only: [auth.policies, auth.token_policies, auth.lease_duration, auth.renewable]}
      - {do: POST auth/token/create, body: {policies: [tk1], lease: 10m}, only: [auth.lease_duration]}
      - {do: POST auth/token/create, body: {policies: [tk1], ttl: 10000h}, only: [auth.lease_duration], ignore: [warnings]}
      - {do: POST auth/token/create, only: [auth.policies, auth.lease_duration, auth.renewable, auth.orphan]}
  - name: child-policies-must-be-a-subset
    note: default may always be requested; a token with sudo on auth/token/create may give any policy
    steps:
      - PUT sys/policies/acl/tk2-maker: {policy: 'path "auth/token/create" { capabilities = ["create","update"] } path "auth/token/create-orphan" { capabilities = ["create","update"] }'}
      - PUT sys/policies/acl/tk2-sudo: {policy: 'path "auth/token/create" { capabilities = ["create","update","sudo"] }'}
      - PUT sys/policies/acl/tk2-other: {policy: 'path "y" { capabilities = ["read"] }'}
      - {do: POST auth/token/create, body: {policies: [tk2-maker], no_default_policy: true}, save: {m: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [tk2-sudo]}, save: {s: auth.client_token}, setup: true}
      - {do: POST auth/token/create, as: m, body: {}, only: [auth.policies, auth.orphan]}
      - {do: POST auth/token/create, as: m, body: {policies: [tk2-maker]}, only: [auth.policies]}
      - {do: POST auth/token/create, as: m, body: {policies: [default]}, only: [auth.policies]}
      - {do: POST auth/token/create, as: m, body: {policies: [tk2-other]}, texts: exact}
      - {do: POST auth/token/create, as: m, body: {policies: [root]}}
      - {do: POST auth/token/create-orphan, as: m, body: {policies: [tk2-other]}}
      - {do: POST auth/token/create-orphan, as: m, body: {policies: [tk2-maker]}, only: [auth.policies, auth.orphan]}
      - {do: POST auth/token/create, as: s, body: {policies: [tk2-other]}, only: [auth.policies]}
      - {do: POST auth/token/create, as: s, body: {policies: [root]}}
  - name: privileged-options
    note: a chosen id, no_parent and period need sudo (or root)
    steps:
      - PUT sys/policies/acl/tk3-maker: {policy: 'path "auth/token/create" { capabilities = ["create","update"] }'}
      - {do: POST auth/token/create, body: {policies: [tk3-maker]}, save: {m: auth.client_token}, setup: true}
      - {do: POST auth/token/create, as: m, body: {id: tk3-my-own-id}, texts: exact}
      - {do: POST auth/token/create, as: m, body: {no_parent: true}, texts: exact}
      - {do: POST auth/token/create, as: m, body: {period: 1h}, texts: exact}
      - {do: POST auth/token/create, body: {id: tk3-my-own-id, policies: [default]}, only: [auth.client_token, auth.policies]}
      - {do: GET auth/token/lookup-self, as: tk3-my-own-id, only: [data.id, data.policies, data.path]}
      - {do: POST auth/token/create, body: {id: tk3-my-own-id, policies: [default]}}
      - {do: POST auth/token/create, body: {id: tk3.dots, policies: [default]}}
      - {do: POST auth/token/create, body: {id: s.tk3starts, policies: [default]}}
      - {do: POST auth/token/create, body: {id: "tk3 space", policies: [default]}, also: [400], status_only: true}
      - {do: POST auth/token/create, body: {no_parent: true, policies: [default]}, only: [auth.orphan]}
  - name: lookup-of-the-root-token
    steps:
      - {do: GET auth/token/lookup-self, ignore: [data.id]}
      - {do: POST auth/token/lookup, body: {token: "${root}"}, only: [data.policies, data.ttl, data.type, data.path, data.expire_time, data.orphan]}
      - {do: POST auth/token/lookup-self, body: {}, only: [data.policies]}
  - name: lookup-errors
    note: an unknown token is 403 with bad token
    steps:
      - {do: POST auth/token/lookup, body: {token: hvs.unknown}, texts: exact}
      - {do: POST auth/token/lookup, body: {}, only: [data.policies]}
      - {do: POST auth/token/lookup-accessor, body: {accessor: unknown}, also: [403, 404]}
      - {do: POST auth/token/lookup-accessor, body: {}, texts: exact}
      - {do: GET auth/token/lookup-self, as: none}
      - {do: GET auth/token/lookup-self, as: hvs.unknown}
      - {do: POST auth/token/renew, body: {token: hvs.unknown}, also: [403]}
      - {do: POST auth/token/renew-accessor, body: {accessor: unknown}, also: [403, 404]}
      - {do: POST auth/token/revoke, body: {token: hvs.unknown}, status_only: true}
      - {do: POST auth/token/revoke, body: {}}
      - {do: POST auth/token/revoke-accessor, body: {accessor: unknown}, also: [204, 400, 403], status_only: true}
      - {do: POST auth/token/revoke-accessor, body: {}}
      - {do: POST auth/token/revoke-orphan, body: {token: hvs.unknown}}
      - {do: GET auth/token/nosuch}
  - name: accessors
    steps:
      - {do: POST auth/token/create, body: {policies: [default], ttl: 1h, meta: {a: b}}, save: {t: auth.client_token, acc: auth.accessor}, setup: true}
      - {do: POST auth/token/lookup-accessor, body: {accessor: "${acc}"}, ignore: [data.ttl, data.creation_time], same: {data.id: "", data.accessor: "${acc}"}}
      - {do: LIST auth/token/accessors, has: {data.keys: ["${acc}"]}}
      - {do: POST auth/token/renew-accessor, body: {accessor: "${acc}", increment: 1800}, only: [auth.lease_duration, auth.client_token, auth.policies], same: {auth.accessor: "${acc}"}}
      - POST auth/token/revoke-accessor: {accessor: "${acc}"}
      - {do: GET auth/token/lookup-self, as: t}
      - {do: LIST auth/token/accessors, lacks: {data.keys: ["${acc}"]}}
      - {do: POST auth/token/lookup-accessor, body: {accessor: "${acc}"}, also: [403, 404]}
  - name: renew
    note: the increment counts from now, not from the old end; without one the length given last is used again
    steps:
      - {do: POST auth/token/create, body: {policies: [default], ttl: 1h}, save: {t: auth.client_token}, setup: true}
      - {do: POST auth/token/renew-self, as: t, body: {increment: 2h}, only: [auth.lease_duration, auth.renewable, auth.policies, auth.token_policies, auth.metadata, auth.token_type, data, lease_id], same: {auth.client_token: "${t}"}}
      - {do: POST auth/token/renew-self, as: t, body: {}, only: [auth.lease_duration]}
      - {do: POST auth/token/renew, body: {token: "${t}", increment: 120}, only: [auth.lease_duration]}
      - {do: POST auth/token/renew-self, as: t, body: {increment: 9000h}, only: [auth.renewable], ignore: [warnings]}
      - {do: POST auth/token/create, body: {policies: [default], ttl: 1h, renewable: false}, save: {n: auth.client_token}, setup: true}
      - {do: POST auth/token/renew-self, as: n, body: {increment: 2h}, texts: exact}
      - {do: POST auth/token/renew-self}
  - name: explicit-max-ttl-is-a-hard-end
    steps:
      - {do: POST auth/token/create, body: {policies: [default], ttl: 1h, explicit_max_ttl: 90m}, save: {t: auth.client_token}, only: [auth.lease_duration, warnings]}
      - {do: GET auth/token/lookup-self, as: t, only: [data.explicit_max_ttl, data.creation_ttl]}
      - {do: POST auth/token/renew-self, as: t, body: {increment: 80m}, only: [auth.lease_duration]}
      - {do: POST auth/token/create, body: {policies: [default], ttl: 3h, explicit_max_ttl: 1h}, only: [auth.lease_duration], ignore: [warnings]}
      - {do: POST auth/token/create, body: {policies: [default], explicit_max_ttl: 2s}, save: {u: auth.client_token}, only: [auth.lease_duration]}
      - {do: GET auth/token/lookup-self, as: u, wait: 3}
  - name: periodic-tokens
    note: the ttl of a periodic token is its period, a smaller ttl is ignored; each renewal goes back to the period
    steps:
      - {do: POST auth/token/create, body: {policies: [default], period: 30m}, save: {t: auth.client_token}, only: [auth.lease_duration, auth.renewable]}
      - {do: GET auth/token/lookup-self, as: t, only: [data.period, data.explicit_max_ttl, data.creation_ttl]}
      - {do: POST auth/token/renew-self, as: t, body: {increment: 5h}, only: [auth.lease_duration]}
      - {do: POST auth/token/renew-self, as: t, body: {increment: 60}, only: [auth.lease_duration]}
      - {do: POST auth/token/create, body: {policies: [default], period: 30m, ttl: 10m}, only: [auth.lease_duration]}
      - {do: POST auth/token/create, body: {policies: [default], period: 30m, explicit_max_ttl: 20m}, only: [auth.lease_duration], ignore: [warnings]}
      - {do: POST auth/token/create, body: {policies: [default], period: 10000h}, only: [auth.lease_duration], ignore: [warnings]}
  - name: limited-number-of-uses
    note: every request counts, lookup-self too; the last use revokes the token
    steps:
      - {do: POST auth/token/create, body: {policies: [default], num_uses: 3}, save: {t: auth.client_token}, only: [auth.num_uses]}
      - {do: GET auth/token/lookup-self, as: t, only: [data.num_uses]}
      - {do: GET sys/mounts, as: t}
      - {do: GET auth/token/lookup-self, as: t, only: [data.policies]}
      - {do: GET auth/token/lookup-self, as: t}
      - {do: POST auth/token/create, body: {policies: [default], num_uses: 2}, save: {u: auth.client_token}, setup: true}
      - {do: POST auth/token/lookup, body: {token: "${u}"}, only: [data.num_uses]}
      - {do: POST auth/token/create, body: {num_uses: 3, policies: [root]}, save: {r: auth.client_token}, setup: true}
      - {do: POST auth/token/create, as: r, body: {policies: [default]}}
  - name: batch-tokens
    note: no accessor, no renewal, no revocation, no lease list, no chosen id; they end with their ttl
    steps:
      - {do: POST auth/token/create, body: {type: batch, policies: [default], ttl: 1h, meta: {a: b}}, save: {t: auth.client_token}, only: [auth.accessor, auth.renewable, auth.token_type, auth.lease_duration, auth.num_uses, auth.policies]}
      - {do: GET auth/token/lookup-self, as: t, ignore: [data.id, data.ttl, data.creation_time]}
      - {do: POST auth/token/renew-self, as: t, body: {}}
      - {do: POST auth/token/revoke-self, as: t}
      - {do: POST auth/token/revoke, body: {token: "${t}"}}
      - {do: GET auth/token/lookup-self, as: t, only: [data.type]}
      - {do: POST cubbyhole/x, as: t, body: {v: "1"}}
      - {do: POST auth/token/create, body: {type: batch, policies: [root]}}
      - {do: POST auth/token/create, body: {type: batch, policies: [default], num_uses: 3}}
      - {do: POST auth/token/create, body: {type: batch, policies: [default], period: 1h}}
      - {do: POST auth/token/create, body: {type: batch, policies: [default], explicit_max_ttl: 1h}}
      - {do: POST auth/token/create, body: {type: batch, policies: [default], renewable: true}}
      - {do: POST auth/token/create, body: {type: batch, policies: [default], ttl: 1s}, save: {u: auth.client_token}, setup: true}
      - {do: GET auth/token/lookup-self, as: u, wait: 2}
  - name: revoke-takes-the-children-along
    steps:
      - PUT sys/policies/acl/tk5: {policy: 'path "auth/token/*" { capabilities = ["create","update","read","sudo"] }'}
      - {do: POST auth/token/create, body: {policies: [tk5]}, save: {a: auth.client_token}, setup: true}
      - {do: POST auth/token/create, as: a, body: {}, save: {b: auth.client_token}, setup: true}
      - {do: POST auth/token/create, as: b, body: {}, save: {c: auth.client_token}, setup: true}
      - {do: POST auth/token/create-orphan, as: b, body: {}, save: {o: auth.client_token}, setup: true}
      - POST auth/token/revoke: {token: "${a}"}
      - {do: GET auth/token/lookup-self, as: a, wait: 0.5}
      - {do: GET auth/token/lookup-self, as: b}
      - {do: GET auth/token/lookup-self, as: c}
      - {do: GET auth/token/lookup-self, as: o, only: [data.orphan]}
  - name: revoke-orphan-spares-the-children
    steps:
      - PUT sys/policies/acl/tk6: {policy: 'path "auth/token/*" { capabilities = ["create","update","read"] }'}
      - {do: POST auth/token/create, body: {policies: [tk6]}, save: {a: auth.client_token}, setup: true}
      - {do: POST auth/token/create, as: a, body: {}, save: {b: auth.client_token}, setup: true}
      - {do: POST auth/token/create, as: b, body: {}, save: {c: auth.client_token}, setup: true}
      - {do: GET auth/token/lookup-self, as: b, only: [data.orphan]}
      - POST auth/token/revoke-orphan: {token: "${a}"}
      - {do: GET auth/token/lookup-self, as: a}
      - {do: GET auth/token/lookup-self, as: b, only: [data.orphan]}
      - {do: GET auth/token/lookup-self, as: c, only: [data.orphan]}
  - name: roles
    steps:
      - POST auth/token/roles/tkr1: {allowed_policies: "tkr-a,tkr-b", disallowed_policies: [tkr-c], orphan: true, token_period: 1h, renewable: true, path_suffix: suf, token_explicit_max_ttl: 0, token_type: default-service}
      - {do: GET auth/token/roles/tkr1, only: [data.name, data.allowed_policies, data.disallowed_policies, data.allowed_policies_glob, data.disallowed_policies_glob, data.orphan, data.period, data.token_period, data.renewable, data.path_suffix, data.explicit_max_ttl, data.token_explicit_max_ttl, data.token_type, data.token_no_default_policy]}
      - {do: LIST auth/token/roles, has: {data.keys: [tkr1]}}
      - {do: POST auth/token/create/tkr1, body: {policies: [tkr-a]}, save: {t: auth.client_token}, only: [auth.policies, auth.orphan, auth.lease_duration, auth.metadata]}
      - {do: POST auth/token/lookup, body: {token: "${t}"}, only: [data.path, data.role, data.period, data.orphan]}
      - {do: POST auth/token/create/tkr1, only: [auth.policies]}
      - {do: POST auth/token/create/tkr1, body: {policies: [tkr-x]}, texts: exact}
      - {do: POST auth/token/create/tkr1, body: {policies: [tkr-c]}}
      - POST auth/token/roles/tkr1: {renewable: false}
      - {do: GET auth/token/roles/tkr1, only: [data.renewable, data.allowed_policies, data.orphan]}
      - DELETE auth/token/roles/tkr1
      - {do: GET auth/token/roles/tkr1}
      - {do: POST auth/token/create/tkr1, body: {}}
      - {do: POST auth/token/renew, body: {token: "${t}"}, status_only: true}
  - name: bound-cidrs-of-a-role
    steps:
      - POST auth/token/roles/tkr7: {allowed_policies: [default], token_bound_cidrs: [10.1.2.0/24]}
      - {do: POST auth/token/create/tkr7, body: {}, save: {t: auth.client_token}, only: [auth.policies]}
      - {do: GET auth/token/lookup-self, as: t}
      - {do: POST auth/token/lookup, body: {token: "${t}"}, only: [data.bound_cidrs]}
      - POST auth/token/roles/tkr7: {token_bound_cidrs: [127.0.0.1]}
      - {do: GET auth/token/roles/tkr7, only: [data.token_bound_cidrs]}
      - {do: POST auth/token/create/tkr7, body: {}, save: {u: auth.client_token}, setup: true}
      - {do: GET auth/token/lookup-self, as: u, only: [data.bound_cidrs]}
  - name: tidy-returns-202
    steps:
      - {do: POST auth/token/tidy, ignore: [warnings]}
