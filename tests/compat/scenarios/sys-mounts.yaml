scenarios:
  - name: enable-read-tune-disable
    steps:
      - POST sys/mounts/sm1: {type: kv, description: team secrets, options: {version: "1"}}
      - {do: GET sys/mounts/sm1, ignore: [uuid, running_sha256, running_plugin_version, plugin_version, deprecation_status, external_entropy_access, data.uuid, data.running_sha256, data.running_plugin_version, data.plugin_version, data.deprecation_status, data.external_entropy_access]}
      - {do: GET sys/mounts, only: [data.sm1/.type, data.sm1/.description, data.sm1/.options, data.sm1/.config, data.sm1/.local, data.sm1/.seal_wrap, data.sm1/.accessor]}
      - GET sys/mounts/sm1/tune
      - POST sys/mounts/sm1/tune: {default_lease_ttl: 30m, max_lease_ttl: 2h, description: tuned}
      - GET sys/mounts/sm1/tune
      - {do: GET sys/mounts/sm1, only: [data.config, data.description]}
      - DELETE sys/mounts/sm1
      - {do: GET sys/mounts/sm1, texts: exact}
      - {do: GET sm1/x, texts: exact}
  - name: list-has-the-default-mounts
    note: the response of sys/mounts holds each mount twice, under data and at the top level
    steps:
      - do: GET sys/mounts
        only: [data.cubbyhole/.type, data.cubbyhole/.description, data.cubbyhole/.local, data.identity/.type, data.identity/.description, data.sys/.type, data.sys/.description, data.secret/.type, data.secret/.options, data.secret/.description, cubbyhole/.type, sys/.type, identity/.type, secret/.type]
      - {do: GET sys/mounts/cubbyhole, only: [data.type, data.local, data.description, data.config.default_lease_ttl, data.config.max_lease_ttl, data.config.force_no_cache]}
      - {do: GET sys/mounts/sys/tune, only: [data.default_lease_ttl, data.max_lease_ttl, data.force_no_cache]}
      - {do: LIST sys/mounts, also: [404, 405], status_only: true}
  - name: enable-with-config
    steps:
      - POST sys/mounts/smcfg: {type: kv, config: {default_lease_ttl: 1h, max_lease_ttl: 86400, force_no_cache: true, listing_visibility: unauth, audit_non_hmac_request_keys: [a, b], audit_non_hmac_response_keys: [c], passthrough_request_headers: [X-Team], allowed_response_headers: [X-Answer]}, seal_wrap: false, local: true}
      - {do: GET sys/mounts/smcfg, only: [data.config, data.local, data.seal_wrap, data.options, data.type, data.description]}
      - GET sys/mounts/smcfg/tune
  - name: mount-errors
    steps:
      - {do: POST sys/mounts/smerr, body: {}}
      - {do: POST sys/mounts/smerr, body: {type: nosuchengine}}
      - {do: POST sys/mounts/smerr, body: {type: kv}}
      - {do: POST sys/mounts/smerr, body: {type: kv}, texts: exact}
      - {do: POST sys/mounts/smerr/below, body: {type: kv}}
      - {do: POST sys/mounts/sys, body: {type: kv}}
      - {do: POST sys/mounts/cubbyhole/x, body: {type: kv}}
      - {do: POST sys/mounts/smcub, body: {type: cubbyhole}}
      - {do: POST sys/mounts/smttl, body: {type: kv, config: {default_lease_ttl: 48h, max_lease_ttl: 24h}}}
      - {do: POST sys/mounts/smttl, body: {type: kv, config: {default_lease_ttl: banana}}}
      - {do: POST sys/mounts/smver, body: {type: kv, options: {version: "3"}}, also: [200, 204, 400, 500], status_only: true}
  - name: trailing-slash
    note: no write may end in '/'; a read or a delete of a mount may
    steps:
      - POST sys/mounts/smslash/: {type: kv}
      - {do: GET sys/mounts/smslash/, only: [data.type]}
      - {do: GET sys/mounts/smslash, only: [data.type]}
      - {do: POST sys/mounts/smslash, body: {type: kv}}
      - {do: GET sys/mounts/smslash/, only: [data.type]}
      - {do: GET sys/mounts/smslash, only: [data.type]}
      - DELETE sys/mounts/smslash/
      - {do: GET sys/mounts/smslash}
  - name: disable-is-idempotent-but-not-for-system
    steps:
      - DELETE sys/mounts/smnone
      - {do: DELETE sys/mounts/sys}
      - {do: DELETE sys/mounts/cubbyhole}
      - {do: DELETE sys/mounts/identity}
      - POST sys/mounts/smd: {type: kv}
      - POST smd/k: {v: "1"}
      - DELETE sys/mounts/smd
      - DELETE sys/mounts/smd
      - POST sys/mounts/smd: {type: kv}
      - {do: GET smd/k}
  - name: tune-one-field-keeps-the-rest
    steps:
      - POST sys/mounts/smt: {type: kv, description: before, config: {default_lease_ttl: 60, max_lease_ttl: 120}}
      - POST sys/mounts/smt/tune: {description: after}
      - GET sys/mounts/smt/tune
      - POST sys/mounts/smt/tune: {default_lease_ttl: 90}
      - GET sys/mounts/smt/tune
      - POST sys/mounts/smt/tune: {default_lease_ttl: system}
      - GET sys/mounts/smt/tune
      - POST sys/mounts/smt/tune: {audit_non_hmac_request_keys: [x], audit_non_hmac_response_keys: "y,z", listing_visibility: unauth, passthrough_request_headers: "A,B", allowed_response_headers: [C]}
      - GET sys/mounts/smt/tune
      - POST sys/mounts/smt/tune: {audit_non_hmac_request_keys: [""], listing_visibility: ""}
      - GET sys/mounts/smt/tune
  - name: remount-moves-data
    steps:
      - POST sys/mounts/smr1: {type: kv, description: moves}
      - POST smr1/a: {v: kept}
      - {do: POST sys/remount, body: {from: smr1, to: smr2}, save: {mid: data.migration_id}, ignore: [warnings, migration_id]}
      - {do: "GET sys/remount/status/${mid}", wait: 1.5, same: {data.migration_id: "${mid}"}}
      - {do: GET smr2/a, only: [data]}
      - {do: GET smr1/a}
      - {do: GET sys/mounts/smr2, only: [data.description, data.type]}
      - {do: GET sys/mounts/smr1}
  - name: mounts-need-a-token-and-rights
    steps:
      - {do: GET sys/mounts, as: none, texts: exact}
      - PUT sys/policies/acl/sm-reader: {policy: 'path "sys/mounts" { capabilities = ["read"] }'}
      - {do: POST auth/token/create, body: {policies: [sm-reader]}, save: {t: auth.client_token}, setup: true}
      - {do: GET sys/mounts, as: t, only: [data.sys/.type]}
      - {do: POST sys/mounts/smx, as: t, body: {type: kv}, texts: exact}
      - {do: GET sys/mounts/sys/tune, as: t, texts: exact}
      - {do: DELETE sys/mounts/secret, as: t, texts: exact}
