ignore: [data.generated, data.expire_time]  # OpenBao adds these (and period) to a code
scenarios:
  - name: generate-a-key
    note: the response has the otpauth URL (parameters in alphabetical order) and a QR code as base64 PNG
    steps:
      - POST sys/mounts/otgen: {type: totp}
      - {do: POST otgen/keys/k, body: {generate: true, issuer: Vault, account_name: test@test.com}, anytext: [data.barcode]}
      - GET otgen/keys/k
      - LIST otgen/keys
      - {do: GET otgen/code/k, ignore: [data.period], save: {c: data.code}}
      - {do: POST otgen/code/k, body: {code: "${c}"}}

  - name: generate-variations
    note: exported false returns nothing; qr_size 0 leaves the barcode out
    steps:
      - {do: POST sys/mounts/otgenv, body: {type: totp}, setup: true}
      - {do: POST otgenv/keys/silent, body: {generate: true, exported: false, issuer: Vault, account_name: a}}
      - {do: POST otgenv/keys/noqr, body: {generate: true, qr_size: 0, issuer: Vault, account_name: a}}
      - {do: POST otgenv/keys/odd, body: {generate: true, qr_size: 0, issuer: "My Co", account_name: "a b@x.y", algorithm: SHA512, digits: 8, period: 60, key_size: 64}}
      - GET otgenv/keys/odd
      - LIST otgenv/keys
      - GET otgenv/keys/silent

  - name: generate-errors
    steps:
      - {do: POST sys/mounts/otgene, body: {type: totp}, setup: true}
      - {do: POST otgene/keys/k, body: {generate: true, issuer: Vault}, texts: exact}
      - {do: POST otgene/keys/k, body: {generate: true, account_name: a}, texts: exact}
      - {do: POST otgene/keys/k, body: {generate: true, issuer: V, account_name: a, key: GEZDGNBVGY3TQOJQ}, texts: exact}
      - {do: POST otgene/keys/k, body: {generate: true, issuer: V, account_name: a, url: "otpauth://totp/x?secret=GEZDGNBVGY3TQOJQ"}, texts: exact}
      - {do: POST otgene/keys/k, body: {generate: true, issuer: V, account_name: a, key_size: 0}, texts: exact}
      - {do: POST otgene/keys/k, body: {generate: true, issuer: V, account_name: a, qr_size: -1}, texts: exact}
      - {do: LIST otgene/keys, texts: exact}

  - name: import-a-key
    steps:
      - {do: POST sys/mounts/otimp, body: {type: totp}, setup: true}
      - {do: POST otimp/keys/k, body: {key: GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ}}
      - {do: GET otimp/keys/k, note: issuer and account may be empty; the secret is not shown}
      - {do: POST otimp/keys/lower, body: {key: gezdgnbvgy3tqojq, issuer: I, account_name: A}}
      - {do: POST otimp/keys/unpadded, body: {key: GEZDGNBVGY3TQ}, note: padding is added}
      - GET otimp/keys/lower
      - DELETE otimp/keys/lower
      - {do: GET otimp/keys/lower, texts: exact}
      - DELETE otimp/keys/never

  - name: import-by-url
    note: the URL wins over the body; the issuer parameter wins over the label's prefix
    steps:
      - {do: POST sys/mounts/oturl, body: {type: totp}, setup: true}
      - {do: POST oturl/keys/a, body: {url: "otpauth://totp/Google:test@gmail.com?secret=Y64VEVMBTSXCYIWRSHRNDZW62MPGVU2G&issuer=Other&algorithm=SHA256&digits=8&period=60"}}
      - GET oturl/keys/a
      - {do: POST oturl/keys/b, body: {url: "otpauth://totp/Google:test@gmail.com?secret=Y64VEVMBTSXCYIWRSHRNDZW62MPGVU2G", issuer: body, account_name: body}}
      - GET oturl/keys/b
      - {do: POST oturl/keys/c, body: {url: "otpauth://totp/plain?secret=Y64VEVMBTSXCYIWRSHRNDZW62MPGVU2G"}}
      - GET oturl/keys/c
      - {do: POST oturl/keys/d, body: {url: "otpauth://totp/plain"}, texts: exact}
      - {do: POST oturl/keys/d, body: {url: "otpauth://totp/plain?secret=Y64VEVMB&digits=x"}, also: [400, 500]}

  - name: known-codes
    note: >-
      RFC 6238's key with a period of 10^9 seconds, so the counter is 1 until the year 2033 and the code is fixed:
      HOTP(1) of 12345678901234567890 is 287082
    steps:
      - {do: POST sys/mounts/otkat, body: {type: totp}, setup: true}
      - {do: POST otkat/keys/sha1, body: {key: GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ, period: 1000000000}, setup: true}
      - {do: GET otkat/code/sha1, ignore: [data.period]}
      - {do: POST otkat/keys/sha1x8, body: {key: GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ, period: 1000000000, digits: 8}, setup: true}
      - {do: GET otkat/code/sha1x8, ignore: [data.period]}
      - {do: POST otkat/keys/sha256, body: {key: GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQGEZA, period: 1000000000, algorithm: SHA256, digits: 8}, setup: true}
      - {do: GET otkat/code/sha256, ignore: [data.period]}
      - {do: POST otkat/code/sha1, body: {code: "287082"}}
      - {do: POST otkat/code/sha1, body: {code: "287083"}}

  - name: a-code-works-once
    note: a valid code is remembered; the second use is an error, not valid false
    steps:
      - {do: POST sys/mounts/otonce, body: {type: totp}, setup: true}
      - {do: POST otonce/keys/k, body: {key: GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ, period: 1000000000}, setup: true}
      - {do: POST otonce/code/k, body: {code: "287082"}}
      - {do: POST otonce/code/k, body: {code: "287082"}, texts: exact}
      - {do: GET otonce/code/k, ignore: [data.period], note: reading it is still allowed}

  - name: code-errors
    steps:
      - {do: POST sys/mounts/otcerr, body: {type: totp}, setup: true}
      - {do: POST otcerr/keys/k, body: {key: GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ, period: 1000000000}, setup: true}
      - {do: GET otcerr/code/none, texts: exact}
      - {do: POST otcerr/code/none, body: {code: "123456"}, texts: exact}
      - {do: POST otcerr/code/k, body: {}, texts: exact}
      - {do: POST otcerr/code/k, body: {code: "000000"}}
      - {do: POST otcerr/code/k, body: {code: "28708"}, also: [200, 400], status_only: true}
      - {do: POST otcerr/code/k, body: {code: abcdef}}

  - name: policies
    note: reading a code needs read, checking one needs update
    steps:
      - {do: POST sys/mounts/otacl, body: {type: totp}, setup: true}
      - {do: POST otacl/keys/k, body: {key: GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ, period: 1000000000}, setup: true}
      - {do: PUT sys/policies/acl/otacl-check, body: {policy: 'path "otacl/code/*" { capabilities = ["update"] }'}, setup: true}
      - {do: POST auth/token/create, body: {policies: [otacl-check]}, save: {t: auth.client_token}, setup: true}
      - {do: POST otacl/code/k, body: {code: "287082"}, as: t}
      - {do: GET otacl/code/k, as: t, texts: exact}
      - {do: GET otacl/keys/k, as: t, texts: exact}
