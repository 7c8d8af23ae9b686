needs: [directory]
scenarios:
  - name: enable-list-hash-disable
    steps:
      - PUT sys/audit/au1: {type: file, description: to a file, options: {file_path: "${directory}/new/au1.log"}}
      - {do: GET sys/audit, only: [data.au1/.type, data.au1/.description, data.au1/.options, data.au1/.path, data.au1/.local, au1/.type], same: {data.au1/.options.file_path: "${directory}/new/au1.log"}}
      - {do: POST sys/audit-hash/au1, body: {input: secret-value}, save: {h: data.hash}, match: {data.hash: "^hmac-sha256:[0-9a-f]{64}$"}}
      - {do: POST sys/audit-hash/au1, body: {input: secret-value}, same: {data.hash: "${h}"}}
      - DELETE sys/audit/au1
      - {do: GET sys/audit, only: [data.au1/]}
      - {do: POST sys/audit-hash/au1, body: {input: secret-value}}
      - DELETE sys/audit/au1
  - name: errors
    steps:
      - {do: PUT sys/audit/au2, body: {}}
      - {do: PUT sys/audit/au2, body: {type: nosuch}}
      - {do: PUT sys/audit/au2, body: {type: file}}
      - {do: PUT sys/audit/au2, body: {type: file, options: {file_path: discard}}}
      - {do: PUT sys/audit/au2, body: {type: file, options: {file_path: discard}}}
      - {do: PUT sys/audit/au2/below, body: {type: file, options: {file_path: discard}}}
      - {do: PUT sys/audit/au3, body: {type: file, options: {file_path: discard, format: odd}}}
      - {do: PUT sys/audit/au3, body: {type: file, options: {file_path: /dev/null/nothing/x.log}}, also: [500]}
      - {do: POST sys/audit-hash/au2, body: {}, also: [400], status_only: true}
      - {do: POST sys/audit-hash/none, body: {input: x}}
      - DELETE sys/audit/au2
      - DELETE sys/audit/never
  - name: needs-sudo
    steps:
      - PUT sys/policies/acl/au-n: {policy: 'path "sys/audit*" { capabilities = ["create","update","read","delete"] }'}
      - PUT sys/policies/acl/au-s: {policy: 'path "sys/audit*" { capabilities = ["create","update","read","delete","sudo"] }'}
      - {do: POST auth/token/create, body: {policies: [au-n]}, save: {n: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [au-s]}, save: {s: auth.client_token}, setup: true}
      - {do: GET sys/audit, as: n}
      - {do: PUT sys/audit/au8, as: n, body: {type: file, options: {file_path: discard}}}
      - {do: PUT sys/audit/au8, as: s, body: {type: file, options: {file_path: discard}}}
      - {do: POST sys/audit-hash/au8, as: n, body: {input: x}, status_only: true}
      - {do: DELETE sys/audit/au8, as: n}
      - {do: DELETE sys/audit/au8, as: s}
      - {do: GET sys/audit, as: none}
  - name: audited-request-headers
    steps:
      - PUT sys/config/auditing/request-headers/X-Team: {hmac: true}
      - {do: GET sys/config/auditing/request-headers/X-Team, only: [data]}
      - {do: GET sys/config/auditing/request-headers, only: [data.headers.x-team]}
      - PUT sys/config/auditing/request-headers/X-Team: {}
      - {do: GET sys/config/auditing/request-headers/x-team, only: [data]}
      - DELETE sys/config/auditing/request-headers/X-Team
      - {do: GET sys/config/auditing/request-headers/X-Team, also: [404]}
      - {do: GET sys/config/auditing/request-headers, only: [data.headers.x-team]}
