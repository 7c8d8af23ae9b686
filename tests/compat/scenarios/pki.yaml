# hvac: client.secrets.pki.*. Certificates are compared by their fields (`x509`), keys by their kind.
pems:
  root: &root "-----BEGIN CERTIFICATE-----\nMIIBlTCCATugAwIBAgIUUnVTT9VzxxEzNcX0tf1Hi3gAtdswCgYIKoZIzj0EAwIw\nFzEVMBMGA1UEAwwMRml4dHVyZSBSb290MCAXDTI0MDEwMTAwMDAwMFoYDzIwOTQw\nMTAxMDAwMDAwWjAXMRUwEwYDVQQDDAxGaXh0dXJlIFJvb3QwWTATBgcqhkjOPQIB\nBggqhkjOPQMBBwNCAATB1qAqoaID3Dyzl7RqRos6o6GWnYD9dByl+JXr8La4HeZz\ntRi36vJPOj6gJSQa5QAQwGpN77WpACeNPENtKy8wo2MwYTAPBgNVHRMBAf8EBTAD\nAQH/MB0GA1UdDgQWBBRbT5pptSFhlf7vDZowsAtUPfmN8DAfBgNVHSMEGDAWgBRb\nT5pptSFhlf7vDZowsAtUPfmN8DAOBgNVHQ8BAf8EBAMCAQYwCgYIKoZIzj0EAwID\nSAAwRQIgSUuiJmrH9C0AJFZVDLsd5BZ1/bEE44GXCzQIIUcf2XoCIQDWG1//ZzdG\n91WDaia6VQyQj7e+wLTiwybv/ohfYsTilw==\n-----END CERTIFICATE-----\n"
  root_key: &root_key "-----BEGIN EC PRIVATE KEY-----\nMHcCAQEEIN72mO6v8uRnJoEnZLzR+1K1dbRdn5EDVwry5mjkOUB2oAoGCCqGSM49\nAwEHoUQDQgAEwdagKqGiA9w8s5e0akaLOqOhlp2A/XQcpfiV6/C2uB3mc7UYt+ry\nTzo+oCUkGuUAEMBqTe+1qQAnjTxDbSsvMA==\n-----END EC PRIVATE KEY-----\n"
  other: &other "-----BEGIN CERTIFICATE-----\nMIIBkjCCATegAwIBAgIUcKwipi2xgKalHOy0YfJrXFria3EwCgYIKoZIzj0EAwIw\nFTETMBEGA1UEAwwKT3RoZXIgUm9vdDAgFw0yNDAxMDEwMDAwMDBaGA8yMDk0MDEw\nMTAwMDAwMFowFTETMBEGA1UEAwwKT3RoZXIgUm9vdDBZMBMGByqGSM49AgEGCCqG\nSM49AwEHA0IABA8vLkXTaXPA3KoW51pL7MPJ1EeRnIp+ZFBPLuBEjgcQIlPAyoD2\n/LTRl1YAEeCEdH97u3Kc+Q9Ox+5c0vu/4gajYzBhMA8GA1UdEwEB/wQFMAMBAf8w\nHQYDVR0OBBYEFOx/FXbW4FlZstD+aW1XNokRPhWSMB8GA1UdIwQYMBaAFOx/FXbW\n4FlZstD+aW1XNokRPhWSMA4GA1UdDwEB/wQEAwIBBjAKBggqhkjOPQQDAgNJADBG\nAiEA31C3nxfc5NLQOwIqmWzbRWg5vRmZkB6cqLjUhSuCJGUCIQDsntQLfJy6QplQ\nRbA2mLQEbLG+stdLqXERjy7zpDhx/A==\n-----END CERTIFICATE-----\n"
  leaf: &leaf "-----BEGIN CERTIFICATE-----\nMIIBozCCAUmgAwIBAgIUaALwDeYNUVJ0c5CQ+i9pvevy7p8wCgYIKoZIzj0EAwIw\nFzEVMBMGA1UEAwwMRml4dHVyZSBSb290MCAXDTI0MDEwMTAwMDAwMFoYDzIwOTQw\nMTAxMDAwMDAwWjAbMRkwFwYDVQQDDBBsZWFmLmV4YW1wbGUuY29tMFkwEwYHKoZI\nzj0CAQYIKoZIzj0DAQcDQgAEXTJi9aSAJcKOMC8nwvnIT+xaxG0WtvWT+p8UhldM\nHxin5cX8Guqey3CMyTLeq84NpnIWRV6cgQ8KYglPatbO3KNtMGswDAYDVR0TAQH/\nBAIwADAdBgNVHQ4EFgQU5pmcgZhIRbug4MMyVrKauRoOGzkwHwYDVR0jBBgwFoAU\nW0+aabUhYZX+7w2aMLALVD35jfAwGwYDVR0RBBQwEoIQbGVhZi5leGFtcGxlLmNv\nbTAKBggqhkjOPQQDAgNIADBFAiEApP05C9oZfUPNoFtVYEUpnvwXx3WEg7LVoY3m\nN83fNZACIHzRl0PNgmTZBlVRR1FwIc4gwZNSblwgFN0IzCB/mviK\n-----END CERTIFICATE-----\n"
  inter: &inter "-----BEGIN CERTIFICATE-----\nMIIBoDCCAUagAwIBAgIUWT1HvOsbe15XetKQPPPU0TUt870wCgYIKoZIzj0EAwIw\nFzEVMBMGA1UEAwwMRml4dHVyZSBSb290MCAXDTI0MDEwMTAwMDAwMFoYDzIwOTQw\nMTAxMDAwMDAwWjAfMR0wGwYDVQQDDBRGaXh0dXJlIEludGVybWVkaWF0ZTBZMBMG\nByqGSM49AgEGCCqGSM49AwEHA0IABER5GCJofZ3exi5/FvOf5LLVUDnbKBOFQ04X\nLzKG7mcXQJihSvlr7AnBB1AzqU1EeN9/aumuTBz0w0XLFd30phGjZjBkMBIGA1Ud\nEwEB/wQIMAYBAf8CAQAwHQYDVR0OBBYEFAC+4125y58IgDpMTZSZ3BtWtoOIMB8G\nA1UdIwQYMBaAFFtPmmm1IWGV/u8NmjCwC1Q9+Y3wMA4GA1UdDwEB/wQEAwIBBjAK\nBggqhkjOPQQDAgNIADBFAiEA7J7f4zrgDDc8OJc+KlTV/iYDEt6lJKtB3Sy6uWHv\niP0CIGWSdlBmqCL7k/kZsgM+GfUhQIe1Y7tJsunaFJXs0D2q\n-----END CERTIFICATE-----\n"
  inter_key: &inter_key "-----BEGIN EC PRIVATE KEY-----\nMHcCAQEEIG5XaalFuX+d5hJQoBiPTr7wXk8KBLy/OuTYCXgk9u+2oAoGCCqGSM49\nAwEHoUQDQgAERHkYImh9nd7GLn8W85/kstVQOdsoE4VDThcvMobuZxdAmKFK+Wvs\nCcEHUDOpTUR4339q6a5MHPTDRcsV3fSmEQ==\n-----END EC PRIVATE KEY-----\n"
  csr: &csr "-----BEGIN CERTIFICATE REQUEST-----\nMIIBKzCB0gIBADAsMRgwFgYDVQQDDA9jc3IuZXhhbXBsZS5jb20xEDAOBgNVBAoM\nB0NzciBPcmcwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAQ+V40WXnkHiighzAD6\nu0WXrKkptJHS2JPQsdVsZDNflIfjKWEHQZ+okY+PT9CoiojJeXzS1uu2WQKjEe9S\nR1lfoEQwQgYJKoZIhvcNAQkOMTUwMzAxBgNVHREEKjAogg9jc3IuZXhhbXBsZS5j\nb22CD2FsdC5leGFtcGxlLmNvbYcECgECAzAKBggqhkjOPQQDAgNIADBFAiEAiju0\n0i0F18RzwC8+GS/3ltJGMLEhnRYmMgKE3GIGrEICIGm2FJZ9aZwWe+C006j6WiDh\nlDjamYlai3wJ6AhH2ve5\n-----END CERTIFICATE REQUEST-----\n"
  csr_rsa: &csr_rsa "-----BEGIN CERTIFICATE REQUEST-----\nMIICcTCCAVkCAQAwLDEYMBYGA1UEAwwPY3NyLmV4YW1wbGUuY29tMRAwDgYDVQQK\nDAdDc3IgT3JnMIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEA7wMbQdmV\nJGHI0HAqlCXIZLtsZSCowKbMxCqlrF58zFfpxihzR0Z6M8pITfnq4hva9ciSOkGm\n8CzupSyVpbIeZ/8bxQgrkTBY/buIwKDl5gfvYX+iVORYVBlpFSgCUlmdpp6XesgW\ncmeuZrcGO3wKToW+3sCwfUgi2avRJj1Dfq6Qi2X1ErXXXntXXEK8VczE+Rw7DR4R\nTElw0/IO/E2Fm1wAHsaO9BcrEqBs+uO5MFpL31E6lPulu9dFAg9AwRUq9zdeaiIm\naqzJqIC+JBWItujzukyysEZQONPXrvJmLqnwPzV8JQK5uDvREQy27x7g587iXbIl\nSYNg9pUJG6YO3QIDAQABoAAwDQYJKoZIhvcNAQELBQADggEBALHo0D1qXYl8FfSt\n0rfZUxjuWd6jiVxTzNLgllNetgVuE+Ll4XPVtcRQS7rrJOziTT7MdW/o+ZPKLPO2\nkXiMKtg6FMZSaGCdTekl4zI34AAWKXmZFhTXIes8So8VC9ZRIZkn96nIRQAvevsV\nhDZ13DqbKH3Oyjv8FCAQmS7CmFL6uPwqkgLomrxeo9MqpIoPBxMFAwyiOx0Hx5kI\n2OlpayHw+i4NFZE0mdeP+6smc/+t6H6MruAezeutuhuJFt5mywv+0v3rpxNntsDR\nE+5B+X4JWaBWF57re1dyjYo0au+hHxXcNNVc3ZbJpdBYwnFCzEYN6kT1Oh4NIKRv\neemEgzE=\n-----END CERTIFICATE REQUEST-----\n"
  csr_weak: &csr_weak "-----BEGIN CERTIFICATE REQUEST-----\nMIIBbDCB1gIBADAtMRkwFwYDVQQDDBB3ZWFrLmV4YW1wbGUuY29tMRAwDgYDVQQK\nDAdDc3IgT3JnMIGfMA0GCSqGSIb3DQEBAQUAA4GNADCBiQKBgQCxdSaVLQPxtZFy\nNxjer6A5gzzDS6WzjdN6d/OGGJfRemQm6hj6Vpv/DAz69O6jSRjloE07CPqmCt5j\nE86X59NbbOuxwH76QPg/WUzpNz6dUWvgrtHm6kuiELNVfyfS86/rsl5q115JO/o4\ng7KZORRG5xOE395MZB5o9Bsm8GOs5wIDAQABoAAwDQYJKoZIhvcNAQELBQADgYEA\nQ2Mp3U+rnwI7iRhTt9xkuzdyqVXWrCP8rOLkdzmv7jV1rogtFqDJPrFW9vPYmsLz\npP0JKJ/3YaQ1Nxt9otPZmf0j5Qk3SeXtfb6vghqSh1Dc9qqyFkFdUt6q1sjnme1L\nlIrao8+K47lfYc8WY6udb1C3SHvJ9AlzgBlsrXNfq8g=\n-----END CERTIFICATE REQUEST-----\n"
  csr_evil: &csr_evil "-----BEGIN CERTIFICATE REQUEST-----\nMIIBCDCBrwIBADAmMRIwEAYDVQQDDAlldmlsLnRlc3QxEDAOBgNVBAoMB0NzciBP\ncmcwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAQtJvt2MDoIARsiKRQh1UkdgUDB\nwG28KLcTF4s5M99/45TG8q6cGhJEiZUL0NWn+S+yT7LAv1M2R/fSnNSeuPVkoCcw\nJQYJKoZIhvcNAQkOMRgwFjAUBgNVHREEDTALgglldmlsLnRlc3QwCgYIKoZIzj0E\nAwIDSAAwRQIgFw1Ep3O7vsT6elgbkG8lquDTMfpij1fM/VAy9eVzQF0CIQDbo6hN\neTAZfss5BSdUIJ/OSfRWpzQ6TTGpqDBxXmGWyg==\n-----END CERTIFICATE REQUEST-----\n"
ignore: [warnings, data.allow_globs_in_identity_templates, data.not_before, data.not_before_bound, data.not_after_bound, data.delta_crl_distribution_points, data.cross_cluster_revocation, data.unified_crl, data.unified_crl_on_existing_paths, data.cross_cluster_revoked_cert_deleted_count, data.expiration, data.revocation_time, data.max_path_length, data.not_after, data.not_after_behavior, data.allowed_ip_sans_cidr, data.revocation_signature_algorithm]
ec: &ec {key_type: ec, key_bits: 256}
scenarios:
  - name: root-generate-internal
    steps:
      - POST sys/mounts/pk1: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: GET pk1/ca/pem, as: none, status_only: true, also: [204, 400, 404], note: none yet}
      - {do: POST pk1/root/generate/internal, body: {common_name: Root One, ttl: 8760h, key_type: ec, key_bits: 256, issuer_name: first, key_name: k1}, x509: [data.certificate, data.issuing_ca], note: "no private_key in the response"}
      - {do: GET pk1/cert/ca, x509: [data.certificate], ignore: [data.issuer_id]}
      - {do: GET pk1/ca/pem, as: none, x509: [raw], type: exact, status_only: true}
      - {do: GET pk1/ca, as: none, x509: [raw], type: exact, status_only: true}
      - {do: GET pk1/ca_chain, as: none, x509: [raw], type: exact, status_only: true}
      - {do: GET pk1/cert/ca_chain, x509: [data.certificate, data.ca_chain], ignore: [data.issuer_id]}
  - name: root-generate-exported
    steps:
      - POST sys/mounts/pk2: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk2/root/generate/exported, body: {common_name: Root Two, ttl: 24h, key_type: ec, key_bits: 384}, x509: [data.certificate, data.private_key]}
      - {do: POST pk2/root/generate/exported, body: {common_name: Root Three, ttl: 24h, key_type: ec, key_bits: 256, private_key_format: pkcs8, format: pem_bundle}, x509: [data.private_key], ignore: [data.certificate], note: a second root in addition to the first}
      - {do: LIST pk2/issuers, only: [data.keys]}
      - {do: POST pk2/root/generate/exported, body: {common_name: Root Four, ttl: 24h, key_type: ec, key_bits: 256, format: der}, x509: [data.certificate, data.private_key]}
  - name: key-types
    steps:
      - POST sys/mounts/pk3: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: rsa, key_bits: 2048, ttl: 1h}, x509: [data.certificate, data.private_key], only: [data.private_key_type]}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: rsa, key_bits: 3072, signature_bits: 384, ttl: 1h}, x509: [data.certificate, data.private_key], only: [data.private_key_type]}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: ec, key_bits: 224, ttl: 1h}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: ec, key_bits: 521, ttl: 1h}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: ed25519, ttl: 1h}, x509: [data.certificate, data.private_key], only: [data.private_key_type]}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: rsa, key_bits: 2048, use_pss: true, ttl: 1h}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: rsa, key_bits: 1024, ttl: 1h}}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: ec, key_bits: 255, ttl: 1h}}
      - {do: POST pk3/root/generate/exported, body: {common_name: R, key_type: dsa, ttl: 1h}}
      - {do: POST pk3/root/generate/odd, body: {common_name: R, ttl: 1h}}
  - name: issuers-api
    steps:
      - POST sys/mounts/pk7: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk7/root/generate/internal, body: {common_name: R1, ttl: 1h, key_type: ec, key_bits: 256, issuer_name: one}, save: {a: data.issuer_id, k: data.key_id}, setup: true}
      - {do: POST pk7/issuers/generate/root/internal, body: {common_name: R2, ttl: 1h, key_type: ec, key_bits: 256, issuer_name: two}, save: {b: data.issuer_id}, x509: [data.certificate]}
      - {do: LIST pk7/issuers, has: {data.keys: ["${a}", "${b}"]}, ignore: [data.key_info]}
      - {do: GET pk7/issuer/one, same: {data.issuer_id: "${a}", data.key_id: "${k}"}, x509: [data.certificate, data.ca_chain]}
      - {do: GET pk7/issuer/default, same: {data.issuer_id: "${a}"}, only: [data.issuer_name]}
      - {do: POST pk7/issuer/one, body: {issuer_name: uno, leaf_not_after_behavior: truncate, usage: "read-only,issuing-certificates"}, only: [data.issuer_name, data.leaf_not_after_behavior, data.usage]}
      - {do: GET pk7/issuer/one, note: the old name is gone}
      - {do: POST pk7/issuer/uno, body: {issuer_name: two}, note: taken}
      - {do: POST pk7/issuer/uno, body: {issuer_name: uno, leaf_not_after_behavior: odd}}
      - {do: GET pk7/issuer/uno/pem, as: none, x509: [raw], type: exact, status_only: true}
      - {do: GET pk7/issuer/uno/der, as: none, x509: [raw], type: exact, status_only: true}
      - {do: GET pk7/issuer/uno/json, as: none, x509: [data.certificate, data.ca_chain]}
      - {do: GET pk7/issuer/nope}
      - {do: GET pk7/issuer/nope/json, as: none}
      - {do: DELETE pk7/issuer/two, status_only: true, also: [204]}
      - {do: LIST pk7/issuers, same: {data.keys.0: "${a}"}, ignore: [data.key_info]}
  - name: config-issuers-and-keys
    steps:
      - POST sys/mounts/pk8: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: GET pk8/config/issuers, also: [200], status_only: true}
      - {do: POST pk8/root/generate/internal, body: {common_name: R1, ttl: 1h, key_type: ec, key_bits: 256, issuer_name: one}, save: {a: data.issuer_id, ka: data.key_id}, setup: true}
      - {do: POST pk8/root/generate/internal, body: {common_name: R2, ttl: 1h, key_type: ec, key_bits: 256, issuer_name: two}, save: {b: data.issuer_id, kb: data.key_id}, setup: true}
      - {do: GET pk8/config/issuers, same: {data.default: "${a}"}, note: the first one stays the default}
      - {do: POST pk8/config/issuers, body: {default: two}, same: {data.default: "${b}"}, also: [204]}
      - {do: GET pk8/cert/ca, x509: [data.certificate], only: [data.revocation_time]}
      - {do: POST pk8/config/issuers, body: {default: nope}}
      - {do: POST pk8/config/issuers, body: {default_follows_latest_issuer: true, default: one}, status_only: true, also: [204]}
      - {do: GET pk8/config/issuers, same: {data.default: "${a}"}, only: [data.default_follows_latest_issuer]}
      - {do: POST pk8/root/generate/internal, body: {common_name: R3, ttl: 1h, key_type: ec, key_bits: 256}, save: {c: data.issuer_id}, setup: true}
      - {do: GET pk8/config/issuers, same: {data.default: "${c}"}, only: [data.default_follows_latest_issuer]}
      - {do: GET pk8/config/keys, same: {data.default: "${ka}"}}
      - {do: POST pk8/config/keys, body: {default: "${kb}"}, same: {data.default: "${kb}"}}
  - name: keys-api
    steps:
      - POST sys/mounts/pk9: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: LIST pk9/keys, texts: exact}
      - {do: POST pk9/keys/generate/internal, body: {key_type: ec, key_bits: 256, key_name: k-one}, save: {k: data.key_id}}
      - {do: POST pk9/keys/generate/exported, body: {key_type: ec, key_bits: 384}, x509: [data.private_key], save: {k2: data.key_id}}
      - {do: LIST pk9/keys, has: {data.keys: ["${k}", "${k2}"]}, ignore: [data.key_info]}
      - {do: GET pk9/key/k-one, same: {data.key_id: "${k}"}, ignore: [data.subject_key_id, data.managed_key_id, data.managed_key_name]}
      - {do: POST pk9/key/k-one, body: {key_name: k-uno}, same: {data.key_id: "${k}"}}
      - {do: GET pk9/key/k-one}
      - {do: POST pk9/keys/import, body: {pem_bundle: *root_key, key_name: imported}, save: {k3: data.key_id}}
      - {do: POST pk9/keys/import, body: {pem_bundle: nonsense}}
      - {do: POST pk9/root/generate/existing, body: {common_name: From Key, ttl: 1h, key_ref: k-uno}, same: {data.key_id: "${k}"}, x509: [data.certificate]}
      - {do: "DELETE pk9/key/${k2}"}
      - {do: "GET pk9/key/${k2}"}
      - {do: POST pk9/keys/generate/internal, body: {key_type: ec, key_bits: 256, key_name: k-uno}, note: taken}
  - name: import-bundle
    steps:
      - POST sys/mounts/pk10: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk10/config/ca, body: {pem_bundle: "${nothing}"}}
      - {do: POST pk10/issuers/import/cert, body: {pem_bundle: *root}, save: {i: data.imported_issuers.0}, only: [data.imported_keys]}
      - {do: POST pk10/issuers/import/bundle, body: {pem_bundle: *root_key}, only: [data.imported_issuers]}
      - {do: "GET pk10/issuer/${i}", x509: [data.certificate], only: [data.issuer_name, data.usage]}
      - {do: POST pk10/issuers/import/cert, body: {pem_bundle: *leaf}, note: not a CA}
      - {do: POST pk10/issuers/import/bundle, body: {pem_bundle: *inter}, only: [data.imported_keys], save: {j: data.imported_issuers.0}}
      - {do: POST pk10/issuers/import/bundle, body: {pem_bundle: *root}, only: [data.imported_issuers, data.imported_keys], note: a known one is not imported again}
      - {do: "GET pk10/issuer/${j}", x509: [data.ca_chain], only: [data.issuer_name], note: the chain is found}
      - {do: POST pk10/roles/r, body: {allow_any_name: true, key_type: ec, key_bits: 256, ttl: 1h}, status_only: true, also: [204]}
      - {do: "POST pk10/issuer/${i}/issue/r", body: {common_name: leaf.test}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: "POST pk10/issuer/${j}/issue/r", body: {common_name: leaf.test}, note: that one has no key}
  - name: config-urls
    steps:
      - POST sys/mounts/pk11: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: GET pk11/config/urls}
      - {do: POST pk11/config/urls, body: {issuing_certificates: "https://pki.example/ca", crl_distribution_points: ["https://pki.example/crl"], ocsp_servers: "https://pki.example/ocsp"}, also: [204], status_only: true}
      - GET pk11/config/urls
      - {do: POST pk11/root/generate/internal, body: {common_name: R, ttl: 10h, key_type: ec, key_bits: 256}, x509: [data.certificate], only: [data.issuer_name]}
      - {do: POST pk11/roles/r, body: {allow_any_name: true, key_type: ec, key_bits: 256, ttl: 1h}, status_only: true, also: [204]}
      - {do: POST pk11/issue/r, body: {common_name: a.test}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk11/config/urls, body: {issuing_certificates: "not a url"}}
      - {do: POST pk11/issuer/default, body: {issuer_name: d, issuing_certificates: "https://other.example/ca"}, only: [data.issuing_certificates, data.crl_distribution_points]}
      - {do: POST pk11/issue/r, body: {common_name: a.test}, x509: [data.certificate], only: [data.private_key_type], note: "the issuer's own urls replace all of the mount's"}
  - name: intermediate-flow
    steps:
      - POST sys/mounts/pk12r: {type: pki, config: {max_lease_ttl: 8760h}}
      - POST sys/mounts/pk12i: {type: pki, config: {max_lease_ttl: 8760h}}
      - {do: POST pk12r/root/generate/internal, body: {common_name: Root, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk12i/intermediate/generate/internal, body: {common_name: Inter, key_type: ec, key_bits: 256}, x509: [data.csr], save: {csr: data.csr}}
      - {do: POST pk12r/root/sign-intermediate, body: {csr: "${csr}", common_name: Inter, ttl: 4000h, max_path_length: 0}, x509: [data.certificate, data.issuing_ca, data.ca_chain], save: {cert: data.certificate, rootpem: data.issuing_ca}}
      - {do: POST pk12i/intermediate/set-signed, body: {certificate: "${cert}\n${rootpem}"}, only: [data.imported_keys]}
      - {do: GET pk12i/cert/ca_chain, x509: [data.ca_chain], only: [data.revocation_time]}
      - {do: POST pk12i/roles/r, body: {allowed_domains: example.com, allow_subdomains: true, key_type: ec, key_bits: 256, max_ttl: 72h}, status_only: true, also: [204]}
      - {do: POST pk12i/issue/r, body: {common_name: a.example.com, ttl: 1h}, x509: [data.certificate, data.issuing_ca, data.ca_chain, data.private_key], only: [data.private_key_type]}
      - {do: POST pk12i/intermediate/set-signed, body: {certificate: nonsense}}
      - {do: POST pk12r/root/sign-intermediate, body: {csr: nonsense, common_name: X}}
      - {do: POST pk12r/root/sign-intermediate, body: {common_name: X}, note: no csr}
  - name: role-defaults
    steps:
      - POST sys/mounts/pk14: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: LIST pk14/roles, texts: exact}
      - {do: GET pk14/roles/plain, texts: exact}
      - {do: POST pk14/roles/plain, body: {}, status_only: true, also: [204]}
      - {do: GET pk14/roles/plain, unordered: [data.key_usage]}
      - {do: POST pk14/roles/second, body: {allowed_domains: "a.com,b.com"}, status_only: true, also: [204]}
      - {do: GET pk14/roles/second, only: [data.allowed_domains]}
      - LIST pk14/roles
      - DELETE pk14/roles/plain
      - {do: GET pk14/roles/plain, texts: exact}
  - name: issue-response
    steps:
      - POST sys/mounts/pk16: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk16/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk16/roles/web, body: {allowed_domains: [example.com], allow_subdomains: true, key_type: ec, key_bits: 256, organization: Org, max_ttl: 24h, ttl: 6h}, status_only: true, also: [204]}
      - {do: POST pk16/issue/web, body: {common_name: a.example.com, alt_names: "b.example.com,c.example.com", ttl: 2h}, x509: [data.certificate, data.issuing_ca, data.private_key, data.ca_chain], save: {s: data.serial_number}}
      - {do: "GET pk16/cert/${s}", as: none, x509: [data.certificate], ignore: [data.issuer_id, data.revocation_time_rfc3339]}
      - {do: "GET pk16/cert/${s}/raw/pem", as: none, x509: [raw], type: exact, status_only: true}
      - {do: LIST pk16/certs, has: {data.keys: ["${s}"]}, ignore: [data.key_info], note: the root itself is in there too}
      - {do: POST pk16/issue/web, body: {common_name: a.example.com}, x509: [data.certificate], only: [data.private_key_type], note: the role's ttl}
      - {do: POST pk16/issue/web, body: {common_name: a.example.com, ttl: 48h}, x509: [data.certificate], only: [data.private_key_type], note: capped to the role's max_ttl}
      - {do: POST pk16/issue/web, body: {common_name: a.example.com, format: pem_bundle}, x509: [data.certificate, data.private_key], only: [data.private_key_type]}
      - {do: POST pk16/issue/web, body: {common_name: a.example.com, format: der, private_key_format: pkcs8}, x509: [data.certificate, data.private_key, data.issuing_ca], only: [data.private_key_type]}
      - {do: POST pk16/issue/web, body: {common_name: a.example.com, format: odd}}
      - {do: POST pk16/issue/none, body: {common_name: a.example.com}}
      - {do: GET pk16/cert/00:11:22, as: none}
  - name: names-allowed-domains
    steps:
      - POST sys/mounts/pk17: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk17/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk17/roles/sub, body: {allowed_domains: [example.com], allow_subdomains: true, key_type: ec, key_bits: 256}, status_only: true, also: [204]}
      - {do: POST pk17/roles/bare, body: {allowed_domains: [example.com], allow_bare_domains: true, key_type: ec, key_bits: 256}, status_only: true, also: [204]}
      - {do: POST pk17/roles/glob, body: {allowed_domains: ["web*.example.com"], allow_glob_domains: true, key_type: ec, key_bits: 256}, status_only: true, also: [204]}
      - {do: POST pk17/roles/any, body: {allow_any_name: true, enforce_hostnames: false, key_type: ec, key_bits: 256}, status_only: true, also: [204]}
      - {do: POST pk17/roles/nowild, body: {allowed_domains: [example.com], allow_subdomains: true, allow_wildcard_certificates: false, key_type: ec, key_bits: 256}, status_only: true, also: [204]}
      - {do: POST pk17/issue/sub, body: {common_name: a.example.com}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk17/issue/sub, body: {common_name: a.b.example.com}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk17/issue/sub, body: {common_name: "*.example.com"}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk17/issue/sub, body: {common_name: example.com}}
      - {do: POST pk17/issue/sub, body: {common_name: evilexample.com}}
      - {do: POST pk17/issue/sub, body: {common_name: a.example.com.evil.com}}
      - {do: POST pk17/issue/sub, body: {common_name: a.example.com, alt_names: evil.com}}
      - {do: POST pk17/issue/sub, body: {common_name: localhost}, x509: [data.certificate], only: [data.private_key_type], note: localhost is allowed unless the role says no}
      - {do: POST pk17/issue/bare, body: {common_name: example.com}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk17/issue/bare, body: {common_name: a.example.com}}
      - {do: POST pk17/issue/glob, body: {common_name: web7.example.com}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk17/issue/glob, body: {common_name: db.example.com}}
      - {do: POST pk17/issue/any, body: {common_name: "What ever it is"}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk17/issue/nowild, body: {common_name: "*.example.com"}}
      - {do: POST pk17/issue/sub, body: {}, note: a name is required}
  - name: sans
    steps:
      - POST sys/mounts/pk18: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk18/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk18/roles/all, body: {allowed_domains: [example.com], allow_subdomains: true, key_type: ec, key_bits: 256, allowed_uri_sans: ["spiffe://x/*"]}, status_only: true, also: [204]}
      - {do: POST pk18/roles/strict, body: {allowed_domains: [example.com], allow_subdomains: true, key_type: ec, key_bits: 256, allow_ip_sans: false, allow_localhost: false}, status_only: true, also: [204]}
      - {do: POST pk18/issue/all, body: {common_name: a.example.com, ip_sans: "10.0.0.1,::1", uri_sans: "spiffe://x/y"}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk18/issue/all, body: {common_name: a.example.com, uri_sans: "spiffe://evil/y"}}
      - {do: POST pk18/issue/all, body: {common_name: a.example.com, ip_sans: "not-an-ip"}}
      - {do: POST pk18/issue/strict, body: {common_name: a.example.com, ip_sans: "10.0.0.1"}}
      - {do: POST pk18/issue/strict, body: {common_name: a.example.com, uri_sans: "https://x"}}
      - {do: POST pk18/issue/strict, body: {common_name: localhost}}
  - name: key-usages-and-subject
    steps:
      - POST sys/mounts/pk19: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk19/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk19/roles/client, body: {allow_any_name: true, key_type: ec, key_bits: 256, server_flag: false, client_flag: true, key_usage: "DigitalSignature,KeyAgreement"}, status_only: true, also: [204]}
      - {do: POST pk19/issue/client, body: {common_name: a.test}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk19/roles/rsa, body: {allow_any_name: true, key_type: rsa, key_bits: 2048, signature_bits: 384, organization: [O1, O2], ou: U, country: [DE], locality: L, province: P, street_address: S, postal_code: "1"}, status_only: true, also: [204]}
      - {do: POST pk19/issue/rsa, body: {common_name: a.test}, x509: [data.certificate, data.private_key], only: [data.private_key_type]}
  - name: lifetimes
    steps:
      - POST sys/mounts/pk20: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk20/root/generate/internal, body: {common_name: R, ttl: 10h, key_type: ec, key_bits: 256, issuer_name: r}, setup: true}
      - {do: POST pk20/roles/r, body: {allow_any_name: true, key_type: ec, key_bits: 256, not_before_duration: 5m}, status_only: true, also: [204]}
      - {do: POST pk20/issue/r, body: {common_name: a.test, ttl: 1h}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk20/issue/r, body: {common_name: a.test, ttl: 20h}, note: the issuer would be outlived}
      - {do: POST pk20/issuer/r, body: {issuer_name: r, leaf_not_after_behavior: permit}, setup: true}
      - {do: POST pk20/issue/r, body: {common_name: a.test, ttl: 20h}, x509: [data.certificate], only: [data.private_key_type]}
      - {do: POST pk20/issuer/r, body: {issuer_name: r, leaf_not_after_behavior: truncate}, setup: true}
      - {do: POST pk20/issue/r, body: {common_name: a.test, ttl: 20h}, only: [data.private_key_type]}
      - {do: POST pk20/issue/r, body: {common_name: a.test, ttl: 1h, not_after: "2090-01-01T00:00:00Z"}, note: ttl and not_after together}
      - {do: POST pk20/issuer/r, body: {issuer_name: r, leaf_not_after_behavior: permit}, setup: true}
      - {do: POST pk20/issue/r, body: {common_name: a.test, not_after: "2090-01-01T00:00:00Z"}, same: {data.expiration: 3786912000}, only: [data.private_key_type]}
      - {do: POST pk20/issue/r, body: {common_name: a.test, ttl: soon}}
  - name: sign
    steps:
      - POST sys/mounts/pk21: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk21/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk21/roles/r, body: {allowed_domains: [example.com], allow_subdomains: true, key_type: any, ttl: 1h}, status_only: true, also: [204]}
      - {do: POST pk21/roles/own, body: {allowed_domains: [example.com], allow_subdomains: true, key_type: any, ttl: 1h, use_csr_common_name: false, use_csr_sans: false}, status_only: true, also: [204]}
      - {do: POST pk21/roles/rsa, body: {allowed_domains: [example.com], allow_subdomains: true, key_type: rsa, ttl: 1h}, status_only: true, also: [204]}
      - {do: POST pk21/sign/r, body: {csr: *csr}, x509: [data.certificate, data.issuing_ca], note: "no private key in the response; name and SANs of the request"}
      - {do: POST pk21/sign/r, body: {csr: *csr, common_name: other.example.com}, x509: [data.certificate], only: [data.issuer_id], note: "the request's own name wins"}
      - {do: POST pk21/sign/own, body: {csr: *csr, common_name: other.example.com, alt_names: third.example.com}, x509: [data.certificate], only: [data.issuer_id]}
      - {do: POST pk21/sign/r, body: {csr: *csr_evil}}
      - {do: POST pk21/sign/rsa, body: {csr: *csr}, note: an EC key where the role wants RSA}
      - {do: POST pk21/sign/rsa, body: {csr: *csr_rsa}, x509: [data.certificate], only: [data.issuer_id]}
      - {do: POST pk21/sign/r, body: {csr: *csr_weak}, note: an RSA key of 1024 bits}
      - {do: POST pk21/sign/r, body: {csr: nonsense}}
      - {do: POST pk21/sign/r, body: {}}
      - {do: POST pk21/sign/none, body: {csr: *csr}}
  - name: sign-verbatim
    steps:
      - POST sys/mounts/pk22: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk22/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk22/sign-verbatim, body: {csr: *csr_evil, ttl: 1h}, x509: [data.certificate], only: [data.issuer_id]}
      - {do: POST pk22/sign-verbatim, body: {csr: *csr, ttl: 2h, ext_key_usage: [ClientAuth], key_usage: [DigitalSignature]}, x509: [data.certificate], only: [data.issuer_id]}
      - {do: POST pk22/roles/r, body: {allowed_domains: [other.com], max_ttl: 30m, no_store: true}, status_only: true, also: [204]}
      - {do: POST pk22/sign-verbatim/r, body: {csr: *csr, ttl: 2h}, x509: [data.certificate], only: [data.issuer_id], note: "of the role, only its times and no_store count"}
      - {do: POST pk22/sign-verbatim, body: {csr: nonsense}}
  - name: revoke
    steps:
      - POST sys/mounts/pk23: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk23/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk23/roles/r, body: {allow_any_name: true, key_type: ec, key_bits: 256, ttl: 1h}, status_only: true, also: [204]}
      - {do: GET pk23/crl/pem, as: none, x509: [raw], type: exact, status_only: true}
      - {do: POST pk23/issue/r, body: {common_name: a.test}, save: {s: data.serial_number, c: data.certificate, k: data.private_key}, setup: true}
      - {do: POST pk23/revoke, body: {serial_number: "${s}"}}
      - {do: POST pk23/revoke, body: {serial_number: "${s}"}, note: again}
      - {do: "GET pk23/cert/${s}", has: {}, only: [data.certificate]}
      - {do: GET pk23/crl/pem, as: none, x509: [raw], status_only: true}
      - {do: GET pk23/crl, as: none, x509: [raw], type: exact, status_only: true}
      - {do: GET pk23/cert/crl, x509: [data.certificate], only: [data.revocation_time]}
      - {do: LIST pk23/certs/revoked, same: {data.keys.0: "${s}"}, ignore: [data.key_info]}
      - {do: POST pk23/revoke, body: {serial_number: "00:11:22:33"}}
      - {do: POST pk23/revoke, body: {}}
      - {do: POST pk23/issue/r, body: {common_name: b.test}, save: {s2: data.serial_number, c2: data.certificate, k2: data.private_key}, setup: true}
      - {do: POST pk23/revoke-with-key, body: {serial_number: "${s2}", private_key: "${k}"}, note: "another certificate's key"}
      - {do: POST pk23/revoke-with-key, body: {serial_number: "${s2}", private_key: "${k2}"}}
      - {do: POST pk23/issue/r, body: {common_name: c.test}, save: {c3: data.certificate}, setup: true}
      - {do: POST pk23/revoke, body: {certificate: "${c3}"}, only: [data.state]}
      - {do: GET pk23/crl/pem, as: none, x509: [raw], status_only: true}
  - name: crl-config
    steps:
      - POST sys/mounts/pk24: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: GET pk24/config/crl}
      - {do: POST pk24/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk24/config/crl, body: {expiry: 48h}, status_only: true, also: [204]}
      - {do: GET pk24/config/crl, only: [data.expiry, data.disable]}
      - {do: GET pk24/crl/rotate, only: [data.success]}
      - {do: GET pk24/crl/pem, as: none, x509: [raw], status_only: true}
      - {do: POST pk24/config/crl, body: {expiry: soon}}
      - {do: POST pk24/config/crl, body: {disable: true}, status_only: true, also: [204]}
      - {do: GET pk24/crl/pem, as: none, x509: [raw], status_only: true}
      - {do: POST pk24/config/crl, body: {disable: false, auto_rebuild: true, enable_delta: true, delta_rebuild_interval: 10m}, status_only: true, also: [204]}
      - {do: GET pk24/config/crl, only: [data.auto_rebuild, data.enable_delta, data.delta_rebuild_interval, data.auto_rebuild_grace_period]}
      - {do: POST pk24/config/crl, body: {auto_rebuild: false, enable_delta: true}, note: deltas need auto_rebuild}
      - {do: GET pk24/crl/rotate-delta, only: [data.success]}
      - {do: GET pk24/crl/delta/pem, as: none, status_only: true, type: exact}
  - name: generate-lease
    steps:
      - POST sys/mounts/pk27: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk27/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk27/roles/r, body: {allow_any_name: true, key_type: ec, key_bits: 256, ttl: 1h, generate_lease: true}, status_only: true, also: [204]}
      - {do: POST pk27/issue/r, body: {common_name: a.test}, save: {s: data.serial_number, l: lease_id}, only: [lease_id, renewable, data.private_key_type]}
      - {do: POST sys/leases/revoke, body: {lease_id: "${l}", sync: true}}
      - {do: LIST pk27/certs/revoked, same: {data.keys.0: "${s}"}, ignore: [data.key_info], note: revoking the lease revokes the certificate}
      - {do: POST pk27/roles/plain, body: {allow_any_name: true, key_type: ec, key_bits: 256, ttl: 1h}, status_only: true, also: [204]}
      - {do: POST pk27/issue/plain, body: {common_name: a.test}, only: [lease_id, renewable, lease_duration]}
  - name: ocsp
    steps:
      - POST sys/mounts/pk28: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk28/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk28/ocsp, raw: "nonsense", as: none, headers: {Content-Type: application/ocsp-request}, status_only: true, type: exact}
      - {do: GET pk28/ocsp/bm9uc2Vuc2U=, as: none, status_only: true, type: exact}
      - {do: POST pk28/config/crl, body: {ocsp_disable: true}, status_only: true, also: [204]}
      - {do: POST pk28/ocsp, raw: "nonsense", as: none, headers: {Content-Type: application/ocsp-request}, status_only: true, type: exact}
  - name: tidy
    steps:
      - POST sys/mounts/pk29: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk29/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk29/roles/r, body: {allow_any_name: true, key_type: ec, key_bits: 256}, status_only: true, also: [204]}
      - {do: POST pk29/issue/r, body: {common_name: a.test, ttl: 2s}, save: {s: data.serial_number}, setup: true}
      - {do: POST pk29/issue/r, body: {common_name: b.test, ttl: 1h}, save: {s2: data.serial_number}, setup: true}
      - {do: GET pk29/tidy-status, only: [data.state, data.cert_store_deleted_count]}
      - {do: POST pk29/tidy, body: {tidy_cert_store: true, tidy_revoked_certs: true, safety_buffer: 1s}, wait: 4, status_only: true}
      - {do: GET pk29/tidy-status, wait: 2, only: [data.state, data.cert_store_deleted_count, data.revoked_cert_deleted_count, data.tidy_cert_store, data.safety_buffer]}
      - {do: LIST pk29/certs, lacks: {data.keys: ["${s}"]}, has: {data.keys: ["${s2}"]}, ignore: [data.key_info]}
      - {do: GET pk29/config/auto-tidy, only: [data.enabled, data.interval_duration, data.safety_buffer, data.tidy_cert_store]}
      - {do: POST pk29/config/auto-tidy, body: {enabled: true, tidy_cert_store: true, interval_duration: 24h}, only: [data.enabled, data.interval_duration], also: [204]}
      - {do: POST pk29/config/auto-tidy, body: {enabled: true, tidy_cert_store: false}, status_only: true}
      - {do: POST pk29/tidy-cancel, status_only: true}
  - name: acme-is-off-by-default
    steps:
      - POST sys/mounts/pk30: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: GET pk30/config/acme, only: [data.enabled, data.eab_policy, data.default_directory_policy]}
      - {do: GET pk30/acme/directory, as: none, status_only: true}
      - {do: GET pk30/config/cluster, only: [data.path, data.aia_path]}
      - {do: POST pk30/config/cluster, body: {path: "https://pki.example/v1/pk30", aia_path: "http://pki.example"}, status_only: true, also: [204]}
      - {do: GET pk30/config/cluster, only: [data.path, data.aia_path]}
  - name: what-needs-a-token
    steps:
      - POST sys/mounts/pk31: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk31/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256, issuer_name: r}, setup: true}
      - {do: GET pk31/cert/ca, as: none, status_only: true}
      - {do: GET pk31/cert/crl, as: none, status_only: true}
      - {do: GET pk31/issuer/r/json, as: none, status_only: true}
      - {do: LIST pk31/issuers, as: none, status_only: true, note: issuers are listed openly}
      - {do: GET pk31/issuer/r, as: none, texts: exact}
      - {do: LIST pk31/certs, as: none, texts: exact}
      - {do: GET pk31/config/urls, as: none, texts: exact}
      - {do: POST pk31/issue/r, body: {common_name: x}, as: none, texts: exact}
      - {do: LIST pk31/keys, as: none, texts: exact}
  - name: sign-self-issued-and-cross
    steps:
      - POST sys/mounts/pk32: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk32/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk32/root/sign-self-issued, body: {certificate: *other}, x509: [data.certificate, data.issuing_ca]}
      - {do: POST pk32/root/sign-self-issued, body: {certificate: *leaf}, note: not self-issued}
      - {do: POST pk32/root/sign-self-issued, body: {certificate: nonsense}}
      - {do: POST pk32/root/sign-self-issued, body: {}}
  - name: acme-enabled
    steps:
      - POST sys/mounts/pk34: {type: pki, config: {max_lease_ttl: 87600h}}
      - {do: POST pk34/root/generate/internal, body: {common_name: R, ttl: 8000h, key_type: ec, key_bits: 256}, setup: true}
      - {do: POST pk34/config/acme, body: {enabled: true}, note: needs the cluster's path first}
      - {do: POST pk34/config/cluster, body: {path: "https://pki.example/v1/pk34"}, status_only: true, also: [204]}
      - {do: POST pk34/config/acme, body: {enabled: true}, status_only: true, also: [204]}
      - {do: GET pk34/acme/directory, as: none, only: [newNonce, newAccount, newOrder, revokeCert]}
      - {do: HEAD pk34/acme/new-nonce, as: none, status_only: true}
      - {do: GET pk34/acme/new-nonce, as: none, status_only: true}
      - {do: POST pk34/acme/new-account, body: {}, as: none, status_only: true, type: exact}
      - {do: POST pk34/config/acme, body: {eab_policy: odd}}
      - {do: POST pk34/config/acme, body: {default_directory_policy: "role:none"}}
