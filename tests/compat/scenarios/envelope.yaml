scenarios:
  - name: every-response-has-the-same-keys
    steps:
      - POST sys/mounts/en1: {type: kv}
      - {do: POST en1/k, body: {v: "1"}, type: exact}
      - {do: GET en1/k, type: exact}
      - {do: LIST en1/, type: exact}
      - {do: POST auth/token/create, body: {policies: [default]}, type: exact}
      - {do: GET sys/mounts/en1/tune, type: exact}
      - {do: GET en1/k, show: [Cache-Control]}
  - name: error-shapes
    note: an error's body is errors alone; what is merely not there is 404 with an empty list
    steps:
      - POST sys/mounts/en2: {type: kv}
      - {do: GET en2/none, texts: exact, type: exact}
      - {do: LIST en2/none, texts: exact}
      - {do: GET nosuchmount/x, texts: exact}
      - {do: POST nosuchmount/x, body: {v: "1"}}
      - {do: GET sys/nosuch}
      - {do: POST sys/nosuch, body: {}}
      - {do: GET auth/nosuch/login}
      - {do: POST auth/nosuch/login/x, as: none, body: {password: x}}
      - {do: GET /v2/sys/health, as: none, status_only: true}
      - {do: GET /v1, as: none, status_only: true, also: [301, 307, 404, 403, 400]}
      - {do: GET /nosuch, as: none, status_only: true, also: [301, 302, 307, 200, 404]}
  - name: wrong-method-on-a-known-path
    note: 405 with unsupported operation where the path exists, 404 where it does not
    steps:
      - {do: DELETE auth/token/lookup-self, texts: exact}
      - {do: GET auth/token/create, texts: exact}
      - {do: LIST sys/policies/acl/x}
      - {do: GET sys/remount}
      - {do: DELETE sys/remount}
      - {do: POST sys/key-status, body: {}}
      - {do: DELETE sys/tools/hash}
      - {do: POST sys/seal-status, body: {}}
      - {do: DELETE sys/leader}
      - {do: DELETE sys/health}
      - {do: PATCH sys/mounts, headers: {Content-Type: application/merge-patch+json}, body: {}, status_only: true, also: [404]}
  - name: missing-and-bad-tokens
    steps:
      - POST sys/mounts/en3: {type: kv}
      - {do: GET en3/k, as: none, texts: exact}
      - {do: POST en3/k, as: none, body: {v: "1"}}
      - {do: GET en3/k, as: hvs.unknown}
      - {do: GET en3/k, as: "."}
      - {do: GET en3/k, as: hvb.AAAAAQ}
      - {do: GET nosuchmount/x, as: none}
      - {do: GET sys/nosuch, as: none}
      - {do: GET auth/token/lookup-self, as: hvs.unknown}
  - name: bearer-token
    note: Authorization Bearer is as good as X-Vault-Token; the latter wins when both are there
    steps:
      - {do: POST auth/token/create, body: {policies: [default], display_name: b}, save: {b: auth.client_token}, setup: true}
      - {do: GET auth/token/lookup-self, as: none, headers: {Authorization: "Bearer ${b}"}, only: [data.display_name]}
      - {do: GET auth/token/lookup-self, as: none, headers: {Authorization: "bearer ${b}"}, status_only: true, also: [200, 403]}
      - {do: GET auth/token/lookup-self, as: none, headers: {Authorization: "Basic ${b}"}}
      - {do: GET auth/token/lookup-self, headers: {Authorization: "Bearer ${b}"}, only: [data.display_name]}
      - {do: GET auth/token/lookup-self, as: none, headers: {Authorization: "${b}"}}
  - name: invalid-json
    steps:
      - POST sys/mounts/en4: {type: kv}
      - {do: POST en4/k, raw: '{"a":', headers: {Content-Type: application/json}}
      - {do: POST en4/k, raw: 'plain words', headers: {Content-Type: application/json}}
      - {do: POST en4/k, raw: '[1, 2]', headers: {Content-Type: application/json}}
      - {do: POST en4/k, raw: '"text"', headers: {Content-Type: application/json}}
      - {do: POST en4/k, raw: '12', headers: {Content-Type: application/json}}
      - {do: POST en4/k, raw: 'null', headers: {Content-Type: application/json}}
      - {do: POST en4/k, raw: '{"a": 1} trailing', headers: {Content-Type: application/json}, status_only: true, also: [204, 400]}
      - {do: POST en4/k, raw: '', headers: {Content-Type: application/json}}
      - {do: POST en4/k, raw: '{"a":', as: none, headers: {Content-Type: application/json}, status_only: true, also: [400, 403]}
      - {do: POST sys/mounts/en4x, raw: '{"type": "kv"', headers: {Content-Type: application/json}}
  - name: json-under-another-content-type
    note: a body that begins with a brace is JSON whatever the content type says (curl -d sends the form type)
    steps:
      - POST sys/mounts/en4b: {type: kv}
      - {do: POST en4b/plain, raw: '{"a": "1"}', headers: {Content-Type: text/plain}}
      - {do: GET en4b/plain, only: [data]}
      - {do: POST en4b/form, raw: '{"a": "1", "b": [1, 2]}', headers: {Content-Type: application/x-www-form-urlencoded}}
      - {do: GET en4b/form, only: [data]}
      - {do: POST en4b/form, raw: ' {"a":', headers: {Content-Type: application/x-www-form-urlencoded}}
      - {do: POST en4b/charset, raw: '{"a": "1"}', headers: {Content-Type: application/json; charset=utf-8}}
      - {do: GET en4b/charset, only: [data]}
  - name: form-bodies
    note: application/x-www-form-urlencoded is parsed too; each field is a string, a repeated one is joined with commas
    steps:
      - POST sys/mounts/en5: {type: kv}
      - {do: POST en5/k, raw: 'a=1&b=two+words&c=x&c=y', headers: {Content-Type: application/x-www-form-urlencoded}}
      - {do: GET en5/k, only: [data]}
  - name: list-through-get
    note: ?list=true makes a GET a LIST; list=false and other methods do not
    steps:
      - POST sys/mounts/en6: {type: kv}
      - POST en6/d/k: {v: "1"}
      - {do: "GET en6/d?list=true", only: [data]}
      - {do: "GET en6/d/?list=true", only: [data]}
      - {do: "GET en6/?list=1", only: [data], status_only: true}
      - {do: "GET en6/d/k?list=false", only: [data]}
      - {do: "GET en6/d?list=maybe"}
      - {do: "GET en6/none?list=true", texts: exact}
      - {do: GET en6/d/}
  - name: paths-with-slashes-and-escapes
    steps:
      - POST sys/mounts/en7: {type: kv}
      - {do: POST en7/a%20b, body: {v: space}}
      - {do: GET en7/a%20b, only: [data]}
      - {do: POST en7/p%2Fq, body: {v: slash}}
      - {do: GET en7/p/q, only: [data]}
      - {do: "POST en7/%C3%BC", body: {v: umlaut}}
      - {do: LIST en7/, only: [data]}
      - {do: POST en7/x/, body: {v: "1"}, texts: exact}
      - {do: GET en7/p/, status_only: true}
      - {do: GET en7//p/q, status_only: true, also: [200, 301, 307, 308, 400, 404]}
      - {do: GET en7/../sys/health, status_only: true, also: [200, 301, 307, 400, 404]}
      - {do: GET sys/health/, as: none, status_only: true, also: [200, 301, 404, 403, 400]}
  - name: head-and-options
    steps:
      - POST sys/mounts/en9: {type: kv}
      - POST en9/k: {v: "1"}
      - {do: HEAD en9/k, status_only: true, also: [200, 405]}
      - {do: HEAD en9/none, status_only: true, also: [404, 405]}
      - {do: OPTIONS en9/k, status_only: true, also: [200, 204, 403, 404, 405]}
      - {do: OPTIONS en9/k, as: none, status_only: true, also: [200, 204, 403, 404, 405]}
      - {do: HEAD sys/health, as: none}
      - {do: HEAD sys/seal-status, as: none, status_only: true, also: [200, 405]}
  - name: without-the-request-header
    note: X-Vault-Request is optional unless the listener demands it
    steps:
      - {do: GET sys/health, as: none, headers: {X-Vault-Request: ""}, status_only: true}
      - {do: GET auth/token/lookup-self, headers: {X-Vault-Request: "false"}, status_only: true}
  - name: namespace-header-of-the-root
    steps:
      - {do: GET auth/token/lookup-self, headers: {X-Vault-Namespace: ""}, only: [data.policies]}
      - {do: GET auth/token/lookup-self, headers: {X-Vault-Namespace: "root"}, only: [data.policies], also: [404]}
