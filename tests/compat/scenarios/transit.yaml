ignore: [data.soft_deleted]  # only OpenBao has it
scenarios:
  # --- keys
  - name: create-and-read-the-default-key
    note: creating returns 200 with the key's settings; symmetric versions map to a Unix time, not to an object
    steps:
      - {do: POST sys/mounts/tkey, body: {type: transit}}
      - {do: POST tkey/keys/k, body: {}}
      - GET tkey/keys/k
      - {do: POST tkey/keys/k, body: {type: rsa-2048}, note: "an existing key is left alone; the response is 200 with its settings", ignore: [warnings]}
      - {do: GET tkey/keys/k, only: [data.type, data.latest_version]}
      - LIST tkey/keys
      - {do: LIST tkey/keys/, note: with or without the slash}
      - {do: GET tkey/keys/none, texts: exact}

  - name: key-of-type-aes128-gcm96
    steps:
      - {do: POST sys/mounts/t128, body: {type: transit}, setup: true}
      - {do: POST t128/keys/k, body: {type: aes128-gcm96}}
      - {do: POST t128/encrypt/k, body: {plaintext: dGhlIHF1aWNrIGJyb3duIGZveA==}, save: {c: data.ciphertext}}
      - {do: POST t128/decrypt/k, body: {ciphertext: "${c}"}}
      - {do: POST t128/sign/k, body: {input: aGk=}}

  - name: key-of-type-chacha20-poly1305
    steps:
      - {do: POST sys/mounts/tcha, body: {type: transit}, setup: true}
      - {do: POST tcha/keys/k, body: {type: chacha20-poly1305}}
      - {do: POST tcha/encrypt/k, body: {plaintext: dGhlIHF1aWNrIGJyb3duIGZveA==}, save: {c: data.ciphertext}}
      - {do: POST tcha/decrypt/k, body: {ciphertext: "${c}"}}

  - name: key-of-type-hmac
    note: a key for HMAC alone; key_size in bytes, 32 to 512; no `keys` map in the response
    steps:
      - {do: POST sys/mounts/thm, body: {type: transit}, setup: true}
      - {do: POST thm/keys/k, body: {type: hmac, key_size: 32}}
      - {do: POST thm/keys/long, body: {type: hmac, key_size: 512}, only: [data.type, data.latest_version]}
      - {do: POST thm/keys/x, body: {type: hmac, key_size: 16}}
      - {do: POST thm/keys/x, body: {type: hmac, key_size: 513}}
      - {do: POST thm/keys/x, body: {type: aes256-gcm96, key_size: 32}}
      - {do: POST thm/hmac/k, body: {input: aGk=}, save: {h: data.hmac}}
      - {do: POST thm/verify/k, body: {input: aGk=, hmac: "${h}"}}
      - {do: POST thm/encrypt/k, body: {plaintext: aGk=}}
      - {do: POST thm/sign/k, body: {input: aGk=}}

  - name: key-type-ed25519
    note: asymmetric versions map to objects with name, public_key and creation_time; ed25519's public key is plain base64
    steps:
      - {do: POST sys/mounts/ted, body: {type: transit}, setup: true}
      - {do: POST ted/keys/k, body: {type: ed25519}}
      - {do: POST ted/sign/k, body: {input: aGVsbG8=}, save: {s: data.signature}}
      - {do: POST ted/verify/k, body: {input: aGVsbG8=, signature: "${s}"}}
      - {do: POST ted/verify/k, body: {input: aGVsbG8h, signature: "${s}"}, note: a wrong signature is 200 with valid false}
      - {do: POST ted/sign/k, body: {input: aGVsbG8=}, same: {data.signature: "${s}"}, note: ed25519 is deterministic}
      - {do: POST ted/sign/k/sha2-512, body: {input: aGVsbG8=}, same: {data.signature: "${s}"}, note: the hash algorithm is not used}
      - {do: POST ted/encrypt/k, body: {plaintext: aGk=}}

  - name: key-types-ecdsa
    note: public keys are PEM (SubjectPublicKeyInfo); name is the curve as Go spells it (P-256, P-384, P-521)
    steps:
      - {do: POST sys/mounts/tec, body: {type: transit}, setup: true}
      - {do: POST tec/keys/p256, body: {type: ecdsa-p256}}
      - {do: POST tec/keys/p384, body: {type: ecdsa-p384}}
      - {do: POST tec/keys/p521, body: {type: ecdsa-p521}}
      - {do: POST tec/sign/p256, body: {input: aGVsbG8=}, save: {s2: data.signature}}
      - {do: POST tec/verify/p256, body: {input: aGVsbG8=, signature: "${s2}"}}
      - {do: POST tec/sign/p384, body: {input: aGVsbG8=, hash_algorithm: sha2-384}, save: {s3: data.signature}}
      - {do: POST tec/verify/p384, body: {input: aGVsbG8=, signature: "${s3}", hash_algorithm: sha2-384}}
      - {do: POST tec/verify/p384, body: {input: aGVsbG8=, signature: "${s3}", hash_algorithm: sha2-256}}
      - {do: POST tec/sign/p521, body: {input: aGVsbG8=, hash_algorithm: sha2-512}, save: {s5: data.signature}}
      - {do: POST tec/verify/p521, body: {input: aGVsbG8=, signature: "${s5}", hash_algorithm: sha2-512}}
      - {do: POST tec/verify/p256, body: {input: aGVsbG8=, signature: "${s5}"}}
      - {do: POST tec/encrypt/p256, body: {plaintext: aGk=}}
      - {do: POST tec/decrypt/p256, body: {ciphertext: "vault:v1:AAAA"}}

  - name: key-type-rsa-2048
    note: RSA keys encrypt (OAEP with SHA-256) and sign (PSS by default)
    steps:
      - {do: POST sys/mounts/tr2, body: {type: transit}, setup: true}
      - {do: POST tr2/keys/k, body: {type: rsa-2048}}
      - {do: POST tr2/encrypt/k, body: {plaintext: dGhlIHF1aWNrIGJyb3duIGZveA==}, save: {c: data.ciphertext}}
      - {do: POST tr2/decrypt/k, body: {ciphertext: "${c}"}}
      - {do: POST tr2/sign/k, body: {input: aGVsbG8=}, save: {s: data.signature}}
      - {do: POST tr2/verify/k, body: {input: aGVsbG8=, signature: "${s}"}}
      - {do: POST tr2/verify/k, body: {input: aGVsbG8=, signature: "${s}", signature_algorithm: pss}}
      - {do: POST tr2/verify/k, body: {input: aGVsbG8=, signature: "${s}", signature_algorithm: pkcs1v15}}

  - name: key-options-that-do-not-fit
    steps:
      - {do: POST sys/mounts/topt, body: {type: transit}, setup: true}
      - {do: POST topt/keys/a, body: {type: des}, texts: exact}
      - {do: POST topt/keys/a, body: {convergent_encryption: true}, texts: exact}
      - {do: POST topt/keys/a, body: {type: rsa-2048, derived: true}, also: [400]}
      - {do: POST topt/keys/a, body: {type: ecdsa-p256, derived: true}, also: [400]}
      - {do: POST topt/keys/a, body: {type: ed25519, derived: true, convergent_encryption: true}, also: [400]}
      - {do: POST topt/keys/a, body: {auto_rotate_period: 30m}, texts: exact}
      - {do: POST topt/keys/a, body: {auto_rotate_period: 2h}, only: [data.auto_rotate_period]}

  - name: delete-needs-permission
    note: deletion_allowed false is the default; a missing key is an error too
    steps:
      - {do: POST sys/mounts/tdel, body: {type: transit}, setup: true}
      - {do: POST tdel/keys/k, body: {}, setup: true}
      - {do: DELETE tdel/keys/k, also: [400, 500]}
      - {do: POST tdel/keys/k/config, body: {deletion_allowed: true}}
      - DELETE tdel/keys/k
      - {do: GET tdel/keys/k, texts: exact}
      - {do: DELETE tdel/keys/k, also: [400, 500]}
      - {do: POST tdel/decrypt/k, body: {ciphertext: "vault:v1:AAAA"}, texts: exact}

  # --- encrypt and decrypt
  - name: encrypt-is-randomised
    steps:
      - {do: POST sys/mounts/trnd, body: {type: transit}, setup: true}
      - {do: POST trnd/keys/k, body: {}, setup: true}
      - {do: POST trnd/encrypt/k, body: {plaintext: aGVsbG8=}, save: {c: data.ciphertext}}
      - {do: POST trnd/encrypt/k, body: {plaintext: aGVsbG8=}, differs: {data.ciphertext: "${c}"}}
      - {do: POST trnd/decrypt/k, body: {ciphertext: "${c}"}}
      - {do: PUT trnd/encrypt/k, body: {plaintext: aGVsbG8=}}

  - name: encrypt-nothing-and-bytes
    note: empty plaintext is allowed if the key is there; any bytes survive
    steps:
      - {do: POST sys/mounts/tbytes, body: {type: transit}, setup: true}
      - {do: POST tbytes/keys/k, body: {}, setup: true}
      - {do: POST tbytes/encrypt/k, body: {plaintext: ""}, save: {c: data.ciphertext}}
      - {do: POST tbytes/decrypt/k, body: {ciphertext: "${c}"}}
      - {do: POST tbytes/encrypt/k, body: {plaintext: AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vgICBgoOEhYaHiImKi4yNjo+QkZKTlJWWl5iZmpucnZ6foP8=}, save: {c: data.ciphertext}}
      - {do: POST tbytes/decrypt/k, body: {ciphertext: "${c}"}}
      - {do: POST tbytes/encrypt/k, body: {}, texts: exact}

  - name: encrypt-errors
    steps:
      - {do: POST sys/mounts/tencerr, body: {type: transit}, setup: true}
      - {do: POST tencerr/keys/k, body: {}, setup: true}
      - {do: POST tencerr/encrypt/k, body: {plaintext: "not base64!"}}
      - {do: POST tencerr/encrypt/k, body: {plaintext: aGVsbG8}, note: padding is required}
      - {do: POST tencerr/encrypt/k, body: {plaintext: aGVsbG8=, key_version: 2}}
      - {do: POST tencerr/encrypt/k, body: {plaintext: aGVsbG8=, key_version: -1}}
      - {do: POST tencerr/encrypt/k, body: {plaintext: aGVsbG8=, context: "***"}}
      - {do: GET tencerr/encrypt/k, note: 405}

  - name: decrypt-errors
    steps:
      - {do: POST sys/mounts/tdecerr, body: {type: transit}, setup: true}
      - {do: POST tdecerr/keys/k, body: {}, setup: true}
      - {do: POST tdecerr/keys/other, body: {}, setup: true}
      - {do: POST tdecerr/encrypt/k, body: {plaintext: aGVsbG8=}, save: {c: data.ciphertext}, setup: true}
      - {do: POST tdecerr/decrypt/k, body: {}, texts: exact}
      - {do: POST tdecerr/decrypt/k, body: {ciphertext: aGVsbG8=}, texts: exact}
      - {do: POST tdecerr/decrypt/k, body: {ciphertext: "vault:v1"}, texts: exact}
      - {do: POST tdecerr/decrypt/k, body: {ciphertext: "vault:vx:aGVsbG8="}, texts: exact}
      - {do: POST tdecerr/decrypt/k, body: {ciphertext: "vault:v2:aGVsbG8="}, texts: exact}
      - {do: POST tdecerr/decrypt/k, body: {ciphertext: "vault:v1:%%%"}, texts: exact}
      - {do: POST tdecerr/decrypt/k, body: {ciphertext: "vault:v1:aGVsbG8="}, note: too short}
      - {do: POST tdecerr/decrypt/k, body: {ciphertext: "vault:v1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}, note: does not authenticate}
      - {do: POST tdecerr/decrypt/other, body: {ciphertext: "${c}"}}
      - {do: POST tdecerr/decrypt/none, body: {ciphertext: "${c}"}, texts: exact}

  - name: encrypt-makes-the-key
    note: >-
      encrypting with an unknown name creates it (capability `create`), derived if a context is given; `type`
      and convergent_encryption apply
    steps:
      - {do: POST sys/mounts/tups, body: {type: transit}, setup: true}
      - {do: POST tups/encrypt/new, body: {plaintext: aGk=}, save: {c: data.ciphertext}}
      - {do: GET tups/keys/new, only: [data.type, data.derived, data.latest_version]}
      - {do: POST tups/decrypt/new, body: {ciphertext: "${c}"}}
      - {do: POST tups/encrypt/ctx, body: {plaintext: aGk=, context: Y3R4, type: aes128-gcm96}}
      - {do: GET tups/keys/ctx, only: [data.type, data.derived, data.convergent_encryption, data.kdf]}
      - {do: POST tups/encrypt/conv, body: {plaintext: aGk=, context: Y3R4, convergent_encryption: true}, save: {c: data.ciphertext}}
      - {do: POST tups/encrypt/conv, body: {plaintext: aGk=, context: Y3R4}, same: {data.ciphertext: "${c}"}}
      - {do: POST tups/encrypt/bad, body: {plaintext: aGk=, convergent_encryption: true}, texts: exact}
      - {do: POST tups/encrypt/bad, body: {plaintext: aGk=, type: ecdsa-p256}, texts: exact}

  - name: config-keys-disable-upsert
    steps:
      - {do: POST sys/mounts/tnoups, body: {type: transit}, setup: true}
      - GET tnoups/config/keys
      - POST tnoups/config/keys: {disable_upsert: true}
      - GET tnoups/config/keys
      - {do: POST tnoups/encrypt/new, body: {plaintext: aGk=}, also: [400, 500]}
      - {do: GET tnoups/keys/new, texts: exact}

  - name: upsert-needs-create
    note: a token with `update` alone cannot make a key by encrypting
    steps:
      - {do: POST sys/mounts/tacl, body: {type: transit}, setup: true}
      - {do: POST tacl/keys/k, body: {}, setup: true}
      - {do: PUT sys/policies/acl/t-up, body: {policy: 'path "tacl/encrypt/*" { capabilities = ["update"] }'}, setup: true}
      - {do: PUT sys/policies/acl/t-cr, body: {policy: 'path "tacl/encrypt/*" { capabilities = ["create"] }'}, setup: true}
      - {do: POST auth/token/create, body: {policies: [t-up]}, save: {up: auth.client_token}, setup: true}
      - {do: POST auth/token/create, body: {policies: [t-cr]}, save: {cr: auth.client_token}, setup: true}
      - {do: POST tacl/encrypt/k, body: {plaintext: aGk=}, as: up}
      - {do: POST tacl/encrypt/new, body: {plaintext: aGk=}, as: up, texts: exact}
      - {do: POST tacl/encrypt/new, body: {plaintext: aGk=}, as: cr}
      - {do: POST tacl/encrypt/new, body: {plaintext: aGk=}, as: cr, texts: exact}
      - {do: POST tacl/decrypt/k, body: {ciphertext: "vault:v1:AAAA"}, as: up, texts: exact}

  - name: associated-data
    note: base64 text that must be given again to decrypt; AEAD types only
    steps:
      - {do: POST sys/mounts/taad, body: {type: transit}, setup: true}
      - {do: POST taad/keys/k, body: {}, setup: true}
      - {do: POST taad/encrypt/k, body: {plaintext: aGk=, associated_data: aGVhZGVy}, save: {c: data.ciphertext}}
      - {do: POST taad/decrypt/k, body: {ciphertext: "${c}", associated_data: aGVhZGVy}}
      - {do: POST taad/decrypt/k, body: {ciphertext: "${c}"}}
      - {do: POST taad/decrypt/k, body: {ciphertext: "${c}", associated_data: b3RoZXI=}}
      - {do: POST taad/encrypt/k, body: {plaintext: aGk=, associated_data: "%%"}, also: [400, 500]}

  # --- rotation
  - name: rotate-and-decrypt-old-versions
    steps:
      - {do: POST sys/mounts/trot, body: {type: transit}, setup: true}
      - {do: POST trot/keys/k, body: {}, setup: true}
      - {do: POST trot/encrypt/k, body: {plaintext: djE=}, save: {c1: data.ciphertext}}
      - {do: POST trot/keys/k/rotate, body: {}}
      - {do: POST trot/encrypt/k, body: {plaintext: djI=}, save: {c2: data.ciphertext}}
      - {do: POST trot/encrypt/k, body: {plaintext: djM=, key_version: 1}, save: {c3: data.ciphertext}}
      - {do: POST trot/decrypt/k, body: {ciphertext: "${c1}"}}
      - {do: POST trot/decrypt/k, body: {ciphertext: "${c2}"}}
      - {do: POST trot/decrypt/k, body: {ciphertext: "${c3}"}}
      - {do: POST trot/keys/none/rotate, body: {}, texts: exact}

  - name: min-decryption-version
    note: older versions vanish from `keys` in the response but come back when the minimum is lowered again
    steps:
      - {do: POST sys/mounts/tmdv, body: {type: transit}, setup: true}
      - {do: POST tmdv/keys/k, body: {}, setup: true}
      - {do: POST tmdv/encrypt/k, body: {plaintext: djE=}, save: {c1: data.ciphertext}, setup: true}
      - {do: POST tmdv/keys/k/rotate, body: {}, setup: true}
      - {do: POST tmdv/keys/k/rotate, body: {}, setup: true}
      - {do: POST tmdv/keys/k/config, body: {min_decryption_version: 2}}
      - GET tmdv/keys/k
      - {do: POST tmdv/decrypt/k, body: {ciphertext: "${c1}"}}
      - {do: POST tmdv/rewrap/k, body: {ciphertext: "${c1}"}}
      - {do: POST tmdv/keys/k/config, body: {min_decryption_version: 1}, only: [data.min_decryption_version, data.keys]}
      - {do: POST tmdv/decrypt/k, body: {ciphertext: "${c1}"}}
      - {do: POST tmdv/keys/k/config, body: {min_decryption_version: 4}, texts: exact}
      - {do: POST tmdv/keys/k/config, body: {min_decryption_version: -1}, texts: exact}
      - {do: POST tmdv/keys/k/config, body: {min_decryption_version: 0}, only: [data.min_decryption_version], note: 0 becomes 1 with a warning}

  - name: min-encryption-version
    note: 0 means the latest only by default and any version on request; N forbids versions below N
    steps:
      - {do: POST sys/mounts/tmev, body: {type: transit}, setup: true}
      - {do: POST tmev/keys/k, body: {}, setup: true}
      - {do: POST tmev/keys/k/rotate, body: {}, setup: true}
      - {do: POST tmev/keys/k/rotate, body: {}, setup: true}
      - {do: POST tmev/keys/k/config, body: {min_encryption_version: 2}}
      - {do: POST tmev/encrypt/k, body: {plaintext: aGk=}}
      - {do: POST tmev/encrypt/k, body: {plaintext: aGk=, key_version: 2}}
      - {do: POST tmev/encrypt/k, body: {plaintext: aGk=, key_version: 1}}
      - {do: POST tmev/hmac/k, body: {input: aGk=, key_version: 1}}
      - {do: POST tmev/datakey/wrapped/k, body: {key_version: 1}, note: key_version is honoured here as well, also: [200]}
      - {do: POST tmev/keys/k/config, body: {min_decryption_version: 3}, texts: exact}
      - {do: POST tmev/keys/k/config, body: {min_encryption_version: 4}, texts: exact}
      - {do: POST tmev/keys/k/config, body: {min_encryption_version: -1}, texts: exact}
      - {do: POST tmev/keys/k/config, body: {min_encryption_version: 0}, only: [data.min_encryption_version]}

  - name: rewrap-to-the-latest
    steps:
      - {do: POST sys/mounts/trew, body: {type: transit}, setup: true}
      - {do: POST trew/keys/k, body: {}, setup: true}
      - {do: POST trew/encrypt/k, body: {plaintext: aGVsbG8=}, save: {c1: data.ciphertext}}
      - {do: POST trew/keys/k/rotate, body: {}, setup: true}
      - {do: POST trew/rewrap/k, body: {ciphertext: "${c1}"}, save: {c2: data.ciphertext}}
      - {do: POST trew/decrypt/k, body: {ciphertext: "${c2}"}}
      - {do: POST trew/rewrap/k, body: {ciphertext: "${c2}", key_version: 1}, save: {c3: data.ciphertext}}
      - {do: POST trew/decrypt/k, body: {ciphertext: "${c3}"}}
      - {do: POST trew/rewrap/k, body: {}, texts: exact}
      - {do: POST trew/rewrap/none, body: {ciphertext: "${c2}"}, texts: exact}
      - {do: POST trew/rewrap/k, body: {ciphertext: "vault:v9:AAAA"}, texts: exact}

  - name: trim-old-versions
    note: needs min_encryption_version and min_decryption_version at or above; cannot be taken back
    steps:
      - {do: POST sys/mounts/ttrim, body: {type: transit}, setup: true}
      - {do: POST ttrim/keys/k, body: {}, setup: true}
      - {do: POST ttrim/keys/k/rotate, body: {}, setup: true}
      - {do: POST ttrim/keys/k/rotate, body: {}, setup: true}
      - {do: POST ttrim/keys/k/trim, body: {min_available_version: 2}, texts: exact}
      - {do: POST ttrim/keys/k/config, body: {min_encryption_version: 2, min_decryption_version: 2}, setup: true}
      - {do: POST ttrim/keys/k/trim, body: {min_available_version: 3}}
      - {do: POST ttrim/keys/k/trim, body: {}, texts: exact}
      - {do: POST ttrim/keys/k/trim, body: {min_available_version: 2}}
      - {do: POST ttrim/keys/k/trim, body: {min_available_version: 1}, texts: exact}
      - {do: POST ttrim/keys/k/config, body: {min_decryption_version: 1}}
      - {do: GET ttrim/keys/k, only: [data.min_available_version, data.latest_version, data.min_decryption_version]}
      - {do: POST ttrim/keys/none/trim, body: {min_available_version: 1}, texts: exact}

  # --- batches
  - name: batch-encrypt-and-decrypt
    note: order is kept; every result has `reference` (empty if not given)
    steps:
      - {do: POST sys/mounts/tbat, body: {type: transit}, setup: true}
      - {do: POST tbat/keys/k, body: {}, setup: true}
      - {do: POST tbat/encrypt/k, body: {batch_input: [{plaintext: b25l, reference: first}, {plaintext: dHdv}, {plaintext: ""}]}, save: {a: data.batch_results.0.ciphertext, b: data.batch_results.1.ciphertext, c: data.batch_results.2.ciphertext}}
      - {do: POST tbat/decrypt/k, body: {batch_input: [{ciphertext: "${b}", reference: r}, {ciphertext: "${a}"}, {ciphertext: "${c}"}]}}
      - {do: POST tbat/encrypt/k, body: {batch_input: []}, texts: exact}
      - {do: POST tbat/encrypt/k, body: {batch_input: text}, also: [400, 500]}
      - {do: POST tbat/encrypt/k, body: {batch_input: [{}]}, also: [400, 500]}
      - {do: POST tbat/encrypt/k, body: {plaintext: aWdub3JlZA==, batch_input: [{plaintext: b25l}]}, note: batch_input wins}

  - name: batch-with-failures
    note: >-
      one bad item makes the status 400, but the body has data.batch_results with an `error` in the bad items and
      results in the others (no `errors` key); partial_failure_response_code changes the status if some item
      succeeded
    steps:
      - {do: POST sys/mounts/tbatf, body: {type: transit}, setup: true}
      - {do: POST tbatf/keys/k, body: {}, setup: true}
      - {do: POST tbatf/encrypt/k, body: {batch_input: [{plaintext: b25l}, {plaintext: "!!"}]}, save: {a: data.batch_results.0.ciphertext}, anytext: [data.batch_results.1.error]}
      - {do: POST tbatf/encrypt/k, body: {partial_failure_response_code: 207, batch_input: [{plaintext: b25l}, {plaintext: "!!"}]}, anytext: [data.batch_results.1.error]}
      - {do: POST tbatf/encrypt/k, body: {partial_failure_response_code: 207, batch_input: [{plaintext: "!!"}]}, anytext: [data.batch_results.0.error]}
      - {do: POST tbatf/decrypt/k, body: {batch_input: [{ciphertext: "${a}", reference: x}, {ciphertext: "vault:v1:AAAA", reference: y}]}, anytext: [data.batch_results.1.error]}
      - {do: POST tbatf/decrypt/k, body: {partial_failure_response_code: 200, batch_input: [{ciphertext: "${a}"}, {ciphertext: ""}]}, anytext: [data.batch_results.1.error]}
      - {do: POST tbatf/decrypt/k, body: {batch_input: [{ciphertext: nonsense}, {ciphertext: ""}]}, anytext: [data.batch_results.0.error, data.batch_results.1.error]}

  - name: batch-with-contexts
    note: all items must have a context or none may
    steps:
      - {do: POST sys/mounts/tbatc, body: {type: transit}, setup: true}
      - {do: POST tbatc/keys/d, body: {derived: true}, setup: true}
      - {do: POST tbatc/encrypt/d, body: {batch_input: [{plaintext: b25l, context: YQ==}, {plaintext: dHdv, context: Yg==}]}, save: {a: data.batch_results.0.ciphertext, b: data.batch_results.1.ciphertext}}
      - {do: POST tbatc/decrypt/d, body: {batch_input: [{ciphertext: "${a}", context: YQ==}, {ciphertext: "${b}", context: Yg==}]}}
      - {do: POST tbatc/decrypt/d, body: {batch_input: [{ciphertext: "${a}", context: Yg==}, {ciphertext: "${b}", context: Yg==}]}, anytext: [data.batch_results.0.error]}
      - {do: POST tbatc/encrypt/d, body: {batch_input: [{plaintext: b25l, context: YQ==}, {plaintext: dHdv}]}, texts: exact}
      - {do: POST tbatc/encrypt/d, body: {batch_input: [{plaintext: b25l}]}, anytext: [data.batch_results.0.error]}

  - name: batch-sign-and-verify
    steps:
      - {do: POST sys/mounts/tbats, body: {type: transit}, setup: true}
      - {do: POST tbats/keys/k, body: {type: ed25519}, setup: true}
      - {do: POST tbats/sign/k, body: {batch_input: [{input: b25l, reference: r1}, {input: dHdv}]}, save: {a: data.batch_results.0.signature, b: data.batch_results.1.signature}}
      - {do: POST tbats/verify/k, body: {batch_input: [{input: b25l, signature: "${a}", reference: x}, {input: dHdv, signature: "${a}"}, {input: dHdv, signature: "${b}"}]}}
      - {do: POST tbats/sign/k, body: {batch_input: [{input: b25l}, {input: "%%"}, {}]}, also: [400], anytext: [data.batch_results.1.error, data.batch_results.2.error], note: 200 with errors in the items}
      - {do: POST tbats/verify/k, body: {batch_input: [{input: b25l, signature: "${a}"}, {input: b25l, signature: nonsense}]}, also: [400], anytext: [data.batch_results.1.error]}
      - {do: POST tbats/verify/k, body: {batch_input: [{input: b25l, signature: "${a}"}, {input: b25l}]}, texts: exact}
      - {do: POST tbats/verify/k, body: {batch_input: [{input: b25l, signature: "${a}"}, {input: b25l, hmac: x}]}, texts: exact}
      - {do: POST tbats/verify/k, body: {batch_input: [{input: b25l}]}, texts: exact}

  # --- derivation
  - name: derived-key
    note: a context is needed for every use; another context cannot decrypt
    steps:
      - {do: POST sys/mounts/tder, body: {type: transit}, setup: true}
      - {do: POST tder/keys/k, body: {derived: true}}
      - {do: POST tder/encrypt/k, body: {plaintext: aGk=}}
      - {do: POST tder/encrypt/k, body: {plaintext: aGk=, context: YQ==}, save: {c: data.ciphertext}}
      - {do: POST tder/encrypt/k, body: {plaintext: aGk=, context: YQ==}, differs: {data.ciphertext: "${c}"}}
      - {do: POST tder/decrypt/k, body: {ciphertext: "${c}", context: YQ==}}
      - {do: POST tder/decrypt/k, body: {ciphertext: "${c}", context: Yg==}}
      - {do: POST tder/decrypt/k, body: {ciphertext: "${c}"}}
      - {do: POST tder/keys/k/rotate, body: {}, setup: true}
      - {do: POST tder/rewrap/k, body: {ciphertext: "${c}", context: YQ==}, save: {c2: data.ciphertext}}
      - {do: POST tder/decrypt/k, body: {ciphertext: "${c2}", context: YQ==}}
      - {do: POST tder/datakey/plaintext/k, body: {context: YQ==}, save: {d: data.ciphertext, p: data.plaintext}}
      - {do: POST tder/decrypt/k, body: {ciphertext: "${d}", context: YQ==}, same: {data.plaintext: "${p}"}}

  - name: convergent-encryption
    note: same key version, context and plaintext give the same ciphertext
    steps:
      - {do: POST sys/mounts/tcon, body: {type: transit}, setup: true}
      - {do: POST tcon/keys/k, body: {derived: true, convergent_encryption: true}}
      - {do: POST tcon/encrypt/k, body: {plaintext: aGk=, context: YQ==}, save: {c: data.ciphertext}}
      - {do: POST tcon/encrypt/k, body: {plaintext: aGk=, context: YQ==}, same: {data.ciphertext: "${c}"}}
      - {do: POST tcon/encrypt/k, body: {plaintext: aG8=, context: YQ==}, differs: {data.ciphertext: "${c}"}}
      - {do: POST tcon/encrypt/k, body: {plaintext: aGk=, context: Yg==}, differs: {data.ciphertext: "${c}"}}
      - {do: POST tcon/decrypt/k, body: {ciphertext: "${c}", context: YQ==}}
      - {do: POST tcon/encrypt/k, body: {plaintext: aGk=}}
      - {do: POST tcon/encrypt/k, body: {batch_input: [{plaintext: aGk=, context: YQ==}, {plaintext: aGk=, context: YQ==}]}, same: {data.batch_results.0.ciphertext: "${c}", data.batch_results.1.ciphertext: "${c}"}}
      - {do: POST tcon/keys/k/rotate, body: {}, setup: true}
      - {do: POST tcon/encrypt/k, body: {plaintext: aGk=, context: YQ==}, differs: {data.ciphertext: "${c}"}}
      - {do: POST tcon/encrypt/k, body: {plaintext: aGk=, context: YQ==, key_version: 1}, same: {data.ciphertext: "${c}"}}

  - name: derived-ed25519
    note: >-
      sign returns the context's public_key too; the key itself shows an empty public key unless requested with a
      context
    steps:
      - {do: POST sys/mounts/tded, body: {type: transit}, setup: true}
      - {do: POST tded/keys/k, body: {type: ed25519, derived: true}}
      - {do: POST tded/sign/k, body: {input: aGk=, context: YQ==}, save: {s: data.signature, p: data.public_key}}
      - {do: POST tded/verify/k, body: {input: aGk=, context: YQ==, signature: "${s}"}}
      - {do: POST tded/verify/k, body: {input: aGk=, context: Yg==, signature: "${s}"}}
      - {do: "GET tded/keys/k?context=YQ%3D%3D", same: {data.keys.1.public_key: "${p}"}}
      - {do: GET tded/keys/k}
      - {do: POST tded/sign/k, body: {input: aGk=}, also: [400, 500]}

  # --- data keys
  - name: datakey
    note: plaintext returns the key as well; bits 128, 256 (default) or 512
    steps:
      - {do: POST sys/mounts/tdk, body: {type: transit}, setup: true}
      - {do: POST tdk/keys/k, body: {}, setup: true}
      - {do: POST tdk/datakey/plaintext/k, body: {}, save: {c: data.ciphertext, p: data.plaintext}}
      - {do: POST tdk/decrypt/k, body: {ciphertext: "${c}"}, same: {data.plaintext: "${p}"}}
      - {do: POST tdk/datakey/wrapped/k, body: {bits: 512}}
      - {do: POST tdk/datakey/plaintext/k, body: {bits: 128}, save: {c: data.ciphertext, p: data.plaintext}}
      - {do: POST tdk/decrypt/k, body: {ciphertext: "${c}"}, same: {data.plaintext: "${p}"}}
      - {do: POST tdk/datakey/plaintext/k, body: {bits: 192}, texts: exact}
      - {do: POST tdk/datakey/both/k, body: {}, texts: exact}
      - {do: POST tdk/datakey/plaintext/none, body: {}, texts: exact}

  # --- signatures
  - name: sign-hash-algorithms
    note: >-
      the algorithm may stand in the URL or the body (hash_algorithm; `algorithm` is the old name); the URL wins
    steps:
      - {do: POST sys/mounts/tsh, body: {type: transit}, setup: true}
      - {do: POST tsh/keys/k, body: {type: ecdsa-p256}, setup: true}
      - {do: POST tsh/sign/k/sha2-512, body: {input: aGk=}, save: {s: data.signature}}
      - {do: POST tsh/verify/k/sha2-512, body: {input: aGk=, signature: "${s}"}}
      - {do: POST tsh/verify/k, body: {input: aGk=, signature: "${s}", hash_algorithm: sha2-512}}
      - {do: POST tsh/verify/k, body: {input: aGk=, signature: "${s}"}}
      - {do: POST tsh/verify/k/sha2-512, body: {input: aGk=, signature: "${s}", hash_algorithm: sha2-256}}
      - {do: POST tsh/sign/k, body: {input: aGk=, hash_algorithm: sha1}, save: {s: data.signature}}
      - {do: POST tsh/verify/k/sha1, body: {input: aGk=, signature: "${s}"}}
      - {do: POST tsh/sign/k, body: {input: aGk=, hash_algorithm: sha3-256}, save: {s: data.signature}}
      - {do: POST tsh/verify/k/sha3-256, body: {input: aGk=, signature: "${s}"}}
      - {do: POST tsh/sign/k, body: {input: aGk=, hash_algorithm: md5}, texts: exact}
      - {do: POST tsh/sign/k/md5, body: {input: aGk=}, texts: exact}

  - name: sign-prehashed
    note: prehashed input is taken as the digest
    steps:
      - {do: POST sys/mounts/tpre, body: {type: transit}, setup: true}
      - {do: POST tpre/keys/e, body: {type: ecdsa-p256}, setup: true}
      - {do: POST tpre/keys/r, body: {type: rsa-2048}, setup: true}
      - {do: POST tpre/hash/sha2-256, body: {input: aGVsbG8=, format: base64}, save: {d: data.sum}}
      - {do: POST tpre/sign/e, body: {input: "${d}", prehashed: true}, save: {s: data.signature}}
      - {do: POST tpre/verify/e, body: {input: aGVsbG8=, signature: "${s}"}}
      - {do: POST tpre/verify/e, body: {input: "${d}", prehashed: true, signature: "${s}"}}
      - {do: POST tpre/sign/r, body: {input: "${d}", prehashed: true, signature_algorithm: pkcs1v15}, save: {s: data.signature}}
      - {do: POST tpre/verify/r, body: {input: aGVsbG8=, signature: "${s}", signature_algorithm: pkcs1v15}}
      - {do: POST tpre/sign/r, body: {input: aGVsbG8=, signature_algorithm: pkcs1v15}, same: {data.signature: "${s}"}}
      - {do: POST tpre/sign/r, body: {input: c2hvcnQ=, prehashed: true, signature_algorithm: pkcs1v15}, also: [400, 500], note: wrong digest length}

  - name: sign-marshaling-jws
    note: raw r||s in unpadded base64url after the usual prefix
    steps:
      - {do: POST sys/mounts/tjws, body: {type: transit}, setup: true}
      - {do: POST tjws/keys/k, body: {type: ecdsa-p256}, setup: true}
      - {do: POST tjws/sign/k, body: {input: aGVsbG8=, marshaling_algorithm: jws}, save: {s: data.signature}}
      - {do: POST tjws/verify/k, body: {input: aGVsbG8=, marshaling_algorithm: jws, signature: "${s}"}}
      - {do: POST tjws/verify/k, body: {input: aGVsbG8=, signature: "${s}"}, also: [400]}
      - {do: POST tjws/sign/k, body: {input: aGVsbG8=, marshaling_algorithm: asn1}, save: {s: data.signature}}
      - {do: POST tjws/verify/k, body: {input: aGVsbG8=, signature: "${s}"}}
      - {do: POST tjws/sign/k, body: {input: aGVsbG8=, marshaling_algorithm: xml}, texts: exact}

  - name: sign-rsa-algorithms-and-salt-lengths
    note: pss (default, salt as long as possible) or pkcs1v15 (deterministic); salt_length auto, hash or a number
    steps:
      - {do: POST sys/mounts/tsalt, body: {type: transit}, setup: true}
      - {do: POST tsalt/keys/k, body: {type: rsa-2048}, setup: true}
      - {do: POST tsalt/sign/k, body: {input: aGVsbG8=, signature_algorithm: pkcs1v15}, save: {s: data.signature}}
      - {do: POST tsalt/sign/k, body: {input: aGVsbG8=, signature_algorithm: pkcs1v15}, same: {data.signature: "${s}"}}
      - {do: POST tsalt/verify/k, body: {input: aGVsbG8=, signature_algorithm: pkcs1v15, signature: "${s}"}}
      - {do: POST tsalt/sign/k, body: {input: aGVsbG8=, salt_length: hash}, save: {s: data.signature}}
      - {do: POST tsalt/verify/k, body: {input: aGVsbG8=, signature: "${s}"}, note: auto accepts every salt length}
      - {do: POST tsalt/verify/k, body: {input: aGVsbG8=, salt_length: hash, signature: "${s}"}}
      - {do: POST tsalt/verify/k, body: {input: aGVsbG8=, salt_length: "20", signature: "${s}"}}
      - {do: POST tsalt/sign/k, body: {input: aGVsbG8=, salt_length: "20"}, save: {s: data.signature}}
      - {do: POST tsalt/verify/k, body: {input: aGVsbG8=, salt_length: "20", signature: "${s}"}}
      - {do: POST tsalt/sign/k, body: {input: aGVsbG8=, salt_length: "9999"}, also: [400, 500]}
      - {do: POST tsalt/sign/k, body: {input: aGVsbG8=, salt_length: long}}
      - {do: POST tsalt/sign/k, body: {input: aGVsbG8=, signature_algorithm: rot13}, also: [400, 500]}

  - name: sign-and-verify-errors
    steps:
      - {do: POST sys/mounts/tserr, body: {type: transit}, setup: true}
      - {do: POST tserr/keys/k, body: {type: ed25519}, setup: true}
      - {do: POST tserr/keys/a, body: {}, setup: true}
      - {do: POST tserr/sign/k, body: {input: "%%"}}
      - {do: POST tserr/sign/none, body: {input: aGk=}, texts: exact}
      - {do: POST tserr/sign/a, body: {input: aGk=}, texts: exact}
      - {do: POST tserr/verify/k, body: {input: aGk=}, texts: exact}
      - {do: POST tserr/verify/k, body: {input: aGk=, signature: AAAA}, texts: exact}
      - {do: POST tserr/verify/k, body: {input: aGk=, signature: "vault:v1:%%"}, texts: exact}
      - {do: POST tserr/verify/k, body: {input: aGk=, signature: "vault:v1:AAAA"}, note: wrong length is just not valid}
      - {do: POST tserr/verify/none, body: {input: aGk=, signature: "vault:v1:AAAA"}, texts: exact}
      - {do: POST tserr/sign/k, body: {}, note: no input signs the empty text}

  # --- hmac, hash, random
  - name: hmac-and-verify
    note: every key type has an HMAC key per version
    steps:
      - {do: POST sys/mounts/tmac, body: {type: transit}, setup: true}
      - {do: POST tmac/keys/k, body: {}, setup: true}
      - {do: POST tmac/keys/e, body: {type: ed25519}, setup: true}
      - {do: POST tmac/hmac/k, body: {input: aGk=}, save: {h: data.hmac}}
      - {do: POST tmac/hmac/k, body: {input: aGk=}, same: {data.hmac: "${h}"}}
      - {do: POST tmac/hmac/k/sha2-256, body: {input: aGk=}, same: {data.hmac: "${h}"}, note: sha2-256 is the default}
      - {do: POST tmac/verify/k, body: {input: aGk=, hmac: "${h}"}}
      - {do: POST tmac/verify/k, body: {input: aG8=, hmac: "${h}"}}
      - {do: POST tmac/hmac/k/sha2-512, body: {input: aGk=}, save: {h5: data.hmac}, differs: {data.hmac: "${h}"}}
      - {do: POST tmac/verify/k/sha2-512, body: {input: aGk=, hmac: "${h5}"}}
      - {do: POST tmac/verify/k, body: {input: aGk=, hmac: "${h5}", hash_algorithm: sha2-512}}
      - {do: POST tmac/hmac/e, body: {input: aGk=, algorithm: sha3-256}}
      - {do: POST tmac/keys/k/rotate, body: {}, setup: true}
      - {do: POST tmac/hmac/k, body: {input: aGk=}, differs: {data.hmac: "${h}"}}
      - {do: POST tmac/hmac/k, body: {input: aGk=, key_version: 1}, same: {data.hmac: "${h}"}}
      - {do: POST tmac/verify/k, body: {input: aGk=, hmac: "${h}"}}

  - name: hash
    note: hex by default; unlike sign, `algorithm` is the body's name
    steps:
      - {do: POST sys/mounts/thash, body: {type: transit}, setup: true}
      - POST thash/hash: {input: aGVsbG8=}
      - POST thash/hash/sha2-224: {input: aGVsbG8=}
      - POST thash/hash/sha2-384: {input: aGVsbG8=}
      - POST thash/hash/sha2-512: {input: aGVsbG8=, format: base64}
      - POST thash/hash: {input: aGVsbG8=, algorithm: sha3-256}
      - POST thash/hash/sha3-512: {input: ""}
      - {do: POST thash/hash/md5, body: {input: aGVsbG8=}, texts: exact}
      - {do: POST thash/hash, body: {input: aGVsbG8=, format: binary}, texts: exact}
      - {do: POST thash/hash, body: {input: "%%"}}

  - name: random-bytes
    note: base64 (default) or hex; 32 bytes by default
    steps:
      - {do: POST sys/mounts/trandom, body: {type: transit}, setup: true}
      - {do: POST trandom/random, body: {}, save: {r: data.random_bytes}}
      - {do: POST trandom/hash, body: {input: "${r}"}, note: it is base64}
      - {do: POST trandom/random/16, body: {format: hex}, save: {r: data.random_bytes}}
      - {do: POST trandom/random/16, body: {format: hex}, differs: {data.random_bytes: "${r}"}}
      - {do: POST trandom/random, body: {bytes: 64}}
      - {do: POST trandom/random/platform/8, body: {}}
      - {do: POST trandom/random/0, body: {}}
      - {do: POST trandom/random, body: {format: text}}
      - {do: POST trandom/random/nowhere/8, body: {}, also: [404]}

  # --- export, backup, import
  - name: export-keys
    note: >-
      exportable must have been set; symmetric keys are base64 of the bytes, ed25519 signing keys base64 of 64 bytes
      (seed and public key), RSA PKCS#1 and ECDSA SEC1 PEM without a final newline
    steps:
      - {do: POST sys/mounts/texp, body: {type: transit}, setup: true}
      - {do: POST texp/keys/a, body: {exportable: true}, setup: true}
      - {do: POST texp/keys/e, body: {type: ed25519, exportable: true}, setup: true}
      - {do: POST texp/keys/r, body: {type: rsa-2048, exportable: true}, setup: true}
      - {do: POST texp/keys/p, body: {type: ecdsa-p256, exportable: true}, setup: true}
      - {do: POST texp/keys/no, body: {}, setup: true}
      - GET texp/export/encryption-key/a
      - GET texp/export/hmac-key/a
      - GET texp/export/signing-key/e
      - GET texp/export/signing-key/r
      - GET texp/export/encryption-key/r
      - GET texp/export/signing-key/p
      - GET texp/export/public-key/p
      - {do: GET texp/export/encryption-key/no, texts: exact}
      - {do: GET texp/export/signing-key/a, texts: exact}
      - {do: GET texp/export/encryption-key/p, texts: exact}
      - {do: GET texp/export/other/a, texts: exact}
      - {do: GET texp/export/encryption-key/none, texts: exact}

  - name: backup-and-restore
    note: needs exportable and allow_plaintext_backup; restore rejects an existing name unless force
    steps:
      - {do: POST sys/mounts/tbak, body: {type: transit}, setup: true}
      - {do: POST tbak/keys/k, body: {exportable: true, allow_plaintext_backup: true}, setup: true}
      - {do: POST tbak/keys/no, body: {}, setup: true}
      - {do: POST tbak/encrypt/k, body: {plaintext: djE=}, save: {c1: data.ciphertext}, setup: true}
      - {do: POST tbak/keys/k/rotate, body: {}, setup: true}
      - {do: POST tbak/encrypt/k, body: {plaintext: djI=}, save: {c2: data.ciphertext}, setup: true}
      - {do: GET tbak/backup/k, save: {b: data.backup}}
      - {do: GET tbak/backup/no, also: [400, 500]}
      - {do: GET tbak/backup/none, also: [400, 404, 500], status_only: true}
      - {do: POST tbak/restore/copy, body: {backup: "${b}"}}
      - {do: GET tbak/keys/copy, only: [data.name, data.type, data.latest_version, data.exportable]}
      - {do: POST tbak/decrypt/copy, body: {ciphertext: "${c1}"}}
      - {do: POST tbak/decrypt/copy, body: {ciphertext: "${c2}"}}
      - {do: POST tbak/restore, body: {backup: "${b}"}, also: [400, 500], note: the name is taken}
      - {do: POST tbak/restore, body: {backup: "${b}", force: true}}
      - {do: POST tbak/restore/x, body: {backup: nonsense}, also: [400, 500]}
      - {do: POST tbak/restore/x, body: {}, texts: exact}

  - name: wrapping-key-and-import-errors
    note: the wrapping key is an RSA-4096 public key in PEM, made once per mount
    steps:
      - {do: POST sys/mounts/timp, body: {type: transit}, setup: true}
      - {do: GET timp/wrapping_key, save: {w: data.public_key}}
      - {do: GET timp/wrapping_key, same: {data.public_key: "${w}"}}
      - {do: POST timp/keys/k/import, body: {}, also: [400, 500]}
      - {do: POST timp/keys/k/import, body: {ciphertext: AAAA}, also: [400, 500]}
      - {do: POST timp/keys/k/import, body: {ciphertext: AAAA, type: des}, also: [400]}
      - {do: POST timp/keys/k/import_version, body: {ciphertext: AAAA}, also: [400, 500]}
      - {do: POST timp/keys/own, body: {}, setup: true}
      - {do: POST timp/keys/own/import, body: {ciphertext: AAAA}, also: [400, 500]}
      - {do: POST timp/keys/own/import_version, body: {ciphertext: AAAA}, also: [400, 500]}
      - {do: GET timp/keys/k, texts: exact}

  - name: import-by-byok-export
    note: >-
      a key wrapped for another mount's wrapping key (RSA-OAEP of an AES key, then AES-KWP of the key) is imported
      there: the way to move keys between servers
    steps:
      - {do: POST sys/mounts/tbya, body: {type: transit}, setup: true}
      - {do: POST sys/mounts/tbyb, body: {type: transit}, setup: true}
      - {do: GET tbyb/wrapping_key, save: {w: data.public_key}, setup: true}
      - {do: POST tbya/keys/dest/import, body: {type: rsa-4096, public_key: "${w}"}}
      - {do: POST tbya/keys/src, body: {exportable: true}, setup: true}
      - {do: POST tbya/encrypt/src, body: {plaintext: aGVsbG8=}, save: {c: data.ciphertext}, setup: true}
      - {do: GET tbya/byok-export/dest/src, save: {wrapped: data.keys.1}}
      - {do: POST tbyb/keys/copy/import, body: {ciphertext: "${wrapped}", type: aes256-gcm96}}
      - GET tbyb/keys/copy
      - {do: POST tbyb/decrypt/copy, body: {ciphertext: "${c}"}}
      - {do: POST tbyb/keys/copy/rotate, body: {}, also: [400, 500], note: imported keys rotate only with allow_rotation}
      - {do: POST tbyb/keys/copy/import_version, body: {ciphertext: "${wrapped}"}}
      - {do: GET tbyb/keys/copy, only: [data.latest_version, data.imported_key]}
      - {do: POST tbyb/keys/copy/import, body: {ciphertext: "${wrapped}"}, also: [400, 500]}
      - {do: POST tbyb/keys/wrongtype/import, body: {ciphertext: "${wrapped}", type: aes128-gcm96}, also: [400, 500]}

  - name: certificate-requests-and-certificates
    note: csr returns a PEM request signed by the key; a certificate must be for the key's public half
    steps:
      - {do: POST sys/mounts/tcsr, body: {type: transit}, setup: true}
      - {do: POST tcsr/keys/p, body: {type: ecdsa-p256}, setup: true}
      - {do: POST tcsr/keys/r, body: {type: rsa-2048}, setup: true}
      - {do: POST tcsr/keys/a, body: {}, setup: true}
      - {do: POST tcsr/keys/p/csr, body: {}}
      - {do: POST tcsr/keys/r/csr, body: {version: 1}}
      - {do: POST tcsr/keys/a/csr, body: {}, also: [400, 500]}
      - {do: POST tcsr/keys/none/csr, body: {}, also: [400, 404, 500], status_only: true}
      - {do: POST tcsr/keys/p/set-certificate, body: {certificate_chain: nonsense}, also: [400, 500]}
      - {do: POST tcsr/keys/p/set-certificate, body: {}, also: [400, 500]}

  - name: cache-config
    note: 0 means no limit; sizes 1 to 9 are rejected
    steps:
      - {do: POST sys/mounts/tcache, body: {type: transit}, setup: true}
      - GET tcache/cache-config
      - {do: POST tcache/cache-config, body: {size: 500}, status_only: true, also: [204]}
      - GET tcache/cache-config
      - {do: POST tcache/cache-config, body: {size: 5}}
