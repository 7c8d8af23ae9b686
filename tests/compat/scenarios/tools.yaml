scenarios:
  - name: random
    note: sys/tools/random returns 32 bytes in base64; source, count and format may be requested
    steps:
      - {do: POST sys/tools/random, body: {}, save: {r: data.random_bytes}}
      - {do: POST sys/tools/random, body: {}, differs: {data.random_bytes: "${r}"}}
      - {do: POST sys/tools/hash/sha2-256, body: {input: "${r}"}}
      - {do: POST sys/tools/random/16, body: {format: hex}}
      - {do: POST sys/tools/random, body: {bytes: 8, format: base64}}
      - {do: POST sys/tools/random/platform, body: {bytes: 8}}
      - {do: POST sys/tools/random/platform/8, body: {}}
      - {do: POST sys/tools/random/0, body: {}}
      - {do: POST sys/tools/random, body: {format: octal}}

  - name: hash
    steps:
      - POST sys/tools/hash: {input: aGVsbG8=}
      - POST sys/tools/hash/sha2-224: {input: aGVsbG8=}
      - POST sys/tools/hash/sha2-384: {input: aGVsbG8=, format: base64}
      - POST sys/tools/hash: {input: aGVsbG8=, algorithm: sha2-512}
      - {do: POST sys/tools/hash/md5, body: {input: aGVsbG8=}}
      - {do: POST sys/tools/hash, body: {input: "%%"}}
      - {do: POST sys/tools/hash, body: {input: aGVsbG8=, format: octal}}

  - name: tools-need-a-policy
    note: the default policy allows sys/tools/hash but not sys/tools/random
    steps:
      - {do: POST auth/token/create, body: {policies: [default]}, save: {t: auth.client_token}, setup: true}
      - {do: POST sys/tools/hash, body: {input: aGVsbG8=}, as: t}
      - {do: POST sys/tools/random, body: {}, as: t}
      - {do: POST sys/tools/random, body: {}, as: none, texts: exact}
      - {do: GET sys/tools/random, status_only: true, also: [405, 404]}
