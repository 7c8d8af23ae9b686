# hvac: client.auth.cert.*. A login needs a TLS client certificate, which a plain dev server cannot receive: roles and lists only.
pems:
  root: &root "-----BEGIN CERTIFICATE-----\nMIIBlTCCATugAwIBAgIUUnVTT9VzxxEzNcX0tf1Hi3gAtdswCgYIKoZIzj0EAwIw\nFzEVMBMGA1UEAwwMRml4dHVyZSBSb290MCAXDTI0MDEwMTAwMDAwMFoYDzIwOTQw\nMTAxMDAwMDAwWjAXMRUwEwYDVQQDDAxGaXh0dXJlIFJvb3QwWTATBgcqhkjOPQIB\nBggqhkjOPQMBBwNCAATB1qAqoaID3Dyzl7RqRos6o6GWnYD9dByl+JXr8La4HeZz\ntRi36vJPOj6gJSQa5QAQwGpN77WpACeNPENtKy8wo2MwYTAPBgNVHRMBAf8EBTAD\nAQH/MB0GA1UdDgQWBBRbT5pptSFhlf7vDZowsAtUPfmN8DAfBgNVHSMEGDAWgBRb\nT5pptSFhlf7vDZowsAtUPfmN8DAOBgNVHQ8BAf8EBAMCAQYwCgYIKoZIzj0EAwID\nSAAwRQIgSUuiJmrH9C0AJFZVDLsd5BZ1/bEE44GXCzQIIUcf2XoCIQDWG1//ZzdG\n91WDaia6VQyQj7e+wLTiwybv/ohfYsTilw==\n-----END CERTIFICATE-----\n"
  other: &other "-----BEGIN CERTIFICATE-----\nMIIBkjCCATegAwIBAgIUcKwipi2xgKalHOy0YfJrXFria3EwCgYIKoZIzj0EAwIw\nFTETMBEGA1UEAwwKT3RoZXIgUm9vdDAgFw0yNDAxMDEwMDAwMDBaGA8yMDk0MDEw\nMTAwMDAwMFowFTETMBEGA1UEAwwKT3RoZXIgUm9vdDBZMBMGByqGSM49AgEGCCqG\nSM49AwEHA0IABA8vLkXTaXPA3KoW51pL7MPJ1EeRnIp+ZFBPLuBEjgcQIlPAyoD2\n/LTRl1YAEeCEdH97u3Kc+Q9Ox+5c0vu/4gajYzBhMA8GA1UdEwEB/wQFMAMBAf8w\nHQYDVR0OBBYEFOx/FXbW4FlZstD+aW1XNokRPhWSMB8GA1UdIwQYMBaAFOx/FXbW\n4FlZstD+aW1XNokRPhWSMA4GA1UdDwEB/wQEAwIBBjAKBggqhkjOPQQDAgNJADBG\nAiEA31C3nxfc5NLQOwIqmWzbRWg5vRmZkB6cqLjUhSuCJGUCIQDsntQLfJy6QplQ\nRbA2mLQEbLG+stdLqXERjy7zpDhx/A==\n-----END CERTIFICATE-----\n"
  leaf: &leaf "-----BEGIN CERTIFICATE-----\nMIIBozCCAUmgAwIBAgIUaALwDeYNUVJ0c5CQ+i9pvevy7p8wCgYIKoZIzj0EAwIw\nFzEVMBMGA1UEAwwMRml4dHVyZSBSb290MCAXDTI0MDEwMTAwMDAwMFoYDzIwOTQw\nMTAxMDAwMDAwWjAbMRkwFwYDVQQDDBBsZWFmLmV4YW1wbGUuY29tMFkwEwYHKoZI\nzj0CAQYIKoZIzj0DAQcDQgAEXTJi9aSAJcKOMC8nwvnIT+xaxG0WtvWT+p8UhldM\nHxin5cX8Guqey3CMyTLeq84NpnIWRV6cgQ8KYglPatbO3KNtMGswDAYDVR0TAQH/\nBAIwADAdBgNVHQ4EFgQU5pmcgZhIRbug4MMyVrKauRoOGzkwHwYDVR0jBBgwFoAU\nW0+aabUhYZX+7w2aMLALVD35jfAwGwYDVR0RBBQwEoIQbGVhZi5leGFtcGxlLmNv\nbTAKBggqhkjOPQQDAgNIADBFAiEApP05C9oZfUPNoFtVYEUpnvwXx3WEg7LVoY3m\nN83fNZACIHzRl0PNgmTZBlVRR1FwIc4gwZNSblwgFN0IzCB/mviK\n-----END CERTIFICATE-----\n"
  crl: &crl "-----BEGIN X509 CRL-----\nMIHHMG8CAQEwCgYIKoZIzj0EAwIwFzEVMBMGA1UEAwwMRml4dHVyZSBSb290Fw0y\nNDAxMDEwMDAwMDBaGA8yMDk0MDEwMTAwMDAwMFowFTATAgISNBcNMjQwNjAxMDAw\nMDAwWqAOMAwwCgYDVR0UBAMCAQEwCgYIKoZIzj0EAwIDSAAwRQIgftZ1ZDf287ZV\nYBm9QZ2B7KamXg0FhSzpVXMU7hNjKT4CIQCQd8tJo/Lm3Kx2fKzTp3IC9opZL2In\nX24minEVPcK2iA==\n-----END X509 CRL-----\n"
ignore: [data.token_strictly_bind_ip, data.ocsp_max_retries, data.ocsp_this_update_max_age, data.ocsp_ca_certificates, data.ocsp_enabled, data.ocsp_fail_open, data.ocsp_query_all_servers, data.ocsp_servers_override, data.disable_binding, data.role_cache_size, data.ocsp_cache_size, data.enable_metadata_on_failures]
scenarios:
  - name: role-create-read-list-delete
    steps:
      - POST sys/auth/ce1: {type: cert}
      - {do: LIST auth/ce1/certs, texts: exact}
      - {do: GET auth/ce1/certs/web, texts: exact}
      - POST auth/ce1/certs/web: {certificate: *root, display_name: web, token_policies: [p], token_ttl: 1h, allowed_common_names: "*.example.com"}
      - GET auth/ce1/certs/web
      - LIST auth/ce1/certs
      - DELETE auth/ce1/certs/web
      - {do: GET auth/ce1/certs/web, texts: exact}
      - DELETE auth/ce1/certs/web
  - name: role-defaults
    steps:
      - POST sys/auth/ce2: {type: cert}
      - POST auth/ce2/certs/plain: {certificate: *leaf}
      - GET auth/ce2/certs/plain
  - name: role-errors
    steps:
      - POST sys/auth/ce4: {type: cert}
      - {do: POST auth/ce4/certs/web, body: {}}
      - {do: POST auth/ce4/certs/web, body: {certificate: nonsense}}
      - {do: POST auth/ce4/certs/web, body: {certificate: *root, token_ttl: 2h, token_max_ttl: 1h}}
      - {do: GET auth/ce4/certs/web, texts: exact}
  - name: revocation-lists
    steps:
      - POST sys/auth/ce5: {type: cert}
      - {do: LIST auth/ce5/crls, also: [200]}
      - POST auth/ce5/crls/one: {crl: *crl}
      - {do: GET auth/ce5/crls/one, only: [data.serials], note: "keys of serials are decimal numbers"}
      - {do: LIST auth/ce5/crls}
      - {do: POST auth/ce5/crls/two, body: {crl: nonsense}}
      - {do: POST auth/ce5/crls/two, body: {}}
      - DELETE auth/ce5/crls/one
      - {do: GET auth/ce5/crls/one}
  - name: config
    steps:
      - POST sys/auth/ce6: {type: cert}
      - POST auth/ce6/config: {disable_binding: true, enable_identity_alias_metadata: true}
      - {do: GET auth/ce6/config, only: [data.disable_binding, data.enable_identity_alias_metadata]}
      - POST auth/ce6/config: {disable_binding: false}
      - {do: GET auth/ce6/config, only: [data.disable_binding]}
  - name: login-without-a-client-certificate
    steps:
      - POST sys/auth/ce7: {type: cert}
      - POST auth/ce7/certs/web: {certificate: *root}
      - {do: POST auth/ce7/login, body: {}, as: none}
      - {do: POST auth/ce7/login, body: {name: web}, as: none}
      - {do: GET auth/ce7/certs/web, as: none}
