ignore: [data.issuer_id, data.issuer_name, data.issuer_ref, data.allow_empty_principals, data.allow_commas_in_identity_templates, "data.key_info.*.issuer_ref"]  # OpenBao only, or newer than Vault 1.15
scenarios:
  # --- certificate authority
  - name: generate-a-ca
    note: without a body the mount makes an RSA-4096 key pair; the private key is never shown
    steps:
      - POST sys/mounts/sca: {type: ssh}
      - {do: POST sca/config/ca, body: {generate_signing_key: true}, save: {p: data.public_key}}
      - {do: GET sca/config/ca, same: {data.public_key: "${p}"}}
      - {do: GET sca/public_key, note: plain text and no token needed, as: none, type: exact}
      - {do: DELETE sca/config/ca, also: [204], ignore: [warnings]}
      - {do: GET sca/config/ca}

  - name: generate-a-ca-of-a-chosen-type
    steps:
      - {do: POST sys/mounts/scak, body: {type: ssh}, setup: true}
      - {do: POST scak/config/ca, body: {generate_signing_key: true, key_type: ed25519}}
      - {do: DELETE scak/config/ca, setup: true}
      - {do: POST scak/config/ca, body: {generate_signing_key: true, key_type: ec, key_bits: 384}}
      - {do: DELETE scak/config/ca, setup: true}
      - {do: POST scak/config/ca, body: {generate_signing_key: true, key_type: ssh-rsa, key_bits: 2048}}
      - {do: DELETE scak/config/ca, setup: true}
      - {do: POST scak/config/ca, body: {generate_signing_key: true, key_type: rot13}, also: [400, 500]}
      - {do: POST scak/config/ca, body: {generate_signing_key: true, key_type: ssh-rsa, key_bits: 1024}, also: [400, 500]}

  - name: import-a-ca
    note: both halves must be given with generate_signing_key false; Vault CE returns 204, OpenBao 200 with the key
    steps:
      - {do: POST sys/mounts/scai, body: {type: ssh}, setup: true}
      - {do: POST scai/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, also: [204]}
      - GET scai/config/ca
      - {do: DELETE scai/config/ca, setup: true}
      - {do: POST scai/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n"}, also: [400]}
      - {do: POST scai/config/ca, body: {generate_signing_key: false}, also: [400]}
      - {do: POST scai/config/ca, body: {generate_signing_key: true, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, also: [400]}
      - {do: POST scai/config/ca, body: {generate_signing_key: false, private_key: nonsense, public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, also: [400]}
      - {do: POST scai/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: nonsense}, also: [400]}

  # --- roles
  - name: ca-role-defaults
    note: every field comes back with its default; durations in seconds
    steps:
      - {do: POST sys/mounts/srole, body: {type: ssh}, setup: true}
      - POST srole/roles/r: {key_type: ca, allow_user_certificates: true}
      - GET srole/roles/r
      - LIST srole/roles
      - LIST srole/roles/
      - DELETE srole/roles/r
      - {do: GET srole/roles/r, texts: exact}
      - {do: LIST srole/roles, texts: exact}
      - DELETE srole/roles/never

  - name: role-errors
    steps:
      - {do: POST sys/mounts/srerr, body: {type: ssh}, setup: true}
      - {do: POST srerr/roles/r, body: {}, texts: exact}
      - {do: POST srerr/roles/r, body: {key_type: magic}, texts: exact}
      - {do: POST srerr/roles/r, body: {key_type: ca}, texts: exact}
      - {do: POST srerr/roles/r, body: {key_type: ca, allow_user_certificates: true, ttl: 2h, max_ttl: 1h}, texts: exact}
      - {do: POST srerr/roles/r, body: {key_type: otp}, texts: exact}
      - {do: POST srerr/roles/r, body: {key_type: otp, default_user: u, cidr_list: nonsense}, also: [400, 500]}
      - {do: POST srerr/roles/r, body: {key_type: dynamic, default_user: u}}
      - {do: GET srerr/roles/r, texts: exact}

  # --- signing
  - name: sign-a-user-key
    note: >-
      not_before_duration (30 s) comes on top of the ttl in the certificate's lifetime; default_extensions apply
      if the request names none; key_id is vault-<display name>-<hex SHA-256 of the public key>
    steps:
      - {do: POST sys/mounts/ssign, body: {type: ssh}, setup: true}
      - {do: POST ssign/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST ssign/roles/r, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: ubuntu, ttl: 30m, default_extensions: {permit-pty: "", permit-port-forwarding: ""}}, setup: true}
      - {do: POST ssign/sign/r, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, sshcert: data.signed_key}
      - {do: POST ssign/sign/r, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt me@host", valid_principals: "alice,bob"}, sshcert: data.signed_key, note: a comment on the key is fine}
      - {do: POST ssign/sign/r, body: {public_key: "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABBBC97U9ywTEwOMLPWvWH2UR6AZl1YpvK4wjfOKpYmATjmwZIxTHKjsqNgA6fZQLIs38Oi27CwIN4nsqb1M0qfDJg=", ttl: 5m}, sshcert: data.signed_key}
      - {do: PUT ssign/sign/r, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: "x"}, sshcert: data.signed_key}

  - name: sign-a-host-key
    note: principals must be one of the domains (allow_bare_domains) or below one (allow_subdomains)
    steps:
      - {do: POST sys/mounts/shost, body: {type: ssh}, setup: true}
      - {do: POST shost/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST shost/roles/h, body: {key_type: ca, allow_host_certificates: true, allowed_domains: "example.com,localdomain", allow_subdomains: true, ttl: 1h}, setup: true}
      - {do: POST shost/sign/h, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt", cert_type: host, valid_principals: "a.example.com,b.c.localdomain"}, sshcert: data.signed_key}
      - {do: POST shost/sign/h, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt", cert_type: host, valid_principals: "example.com"}}
      - {do: POST shost/sign/h, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt", cert_type: host, valid_principals: "evilexample.com"}}
      - {do: POST shost/sign/h, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt", cert_type: user, valid_principals: "a.example.com"}, texts: exact}
      - {do: POST shost/sign/h, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt", cert_type: other, valid_principals: "a.example.com"}, texts: exact}
      - {do: POST shost/roles/bare, body: {key_type: ca, allow_host_certificates: true, allowed_domains: "example.com", allow_bare_domains: true, ttl: 1h}, setup: true}
      - {do: POST shost/sign/bare, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt", cert_type: host, valid_principals: "example.com"}, sshcert: data.signed_key}
      - {do: POST shost/sign/bare, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt", cert_type: host, valid_principals: "a.example.com"}}

  - name: principals-allowed-to-users
    note: allowed_users is a list or "*"; without it no principal may be requested; default_user is not added to it
    steps:
      - {do: POST sys/mounts/sprin, body: {type: ssh}, setup: true}
      - {do: POST sprin/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST sprin/roles/some, body: {key_type: ca, allow_user_certificates: true, allowed_users: "alice,bob", default_user: alice}, setup: true}
      - {do: POST sprin/roles/none, body: {key_type: ca, allow_user_certificates: true}, setup: true}
      - {do: POST sprin/sign/some, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, sshcert: data.signed_key}
      - {do: POST sprin/sign/some, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: "bob,alice,bob"}, sshcert: data.signed_key}
      - {do: POST sprin/sign/some, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: "bob,mallory"}, texts: exact}
      - {do: POST sprin/sign/none, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: "bob"}, texts: exact}
      - {do: POST sprin/sign/none, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, note: a certificate for everybody is rejected (Vault 1.17 and later too)}

  - name: extensions-and-critical-options
    note: an empty allowed_extensions allows none to be requested; an empty allowed_critical_options allows any
    steps:
      - {do: POST sys/mounts/sext, body: {type: ssh}, setup: true}
      - {do: POST sext/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST sext/roles/any, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", allowed_extensions: "*", default_extensions: {permit-pty: ""}}, setup: true}
      - {do: POST sext/roles/some, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", allowed_extensions: "permit-pty,permit-x11-forwarding", allowed_critical_options: "force-command", default_critical_options: {source-address: 10.0.0.0/8}}, setup: true}
      - {do: POST sext/roles/none, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*"}, setup: true}
      - {do: POST sext/sign/any, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: u, extensions: {permit-agent-forwarding: "", "custom@example.com": value}}, sshcert: data.signed_key}
      - {do: POST sext/sign/any, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: u}, sshcert: data.signed_key}
      - {do: POST sext/sign/some, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: u, extensions: {permit-pty: ""}}, sshcert: data.signed_key}
      - {do: POST sext/sign/some, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: u, extensions: {permit-port-forwarding: ""}}}
      - {do: POST sext/sign/some, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: u, critical_options: {force-command: /bin/date}}, sshcert: data.signed_key}
      - {do: POST sext/sign/some, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: u, critical_options: {source-address: 0.0.0.0/0}}}
      - {do: POST sext/sign/none, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: u, extensions: {permit-pty: ""}}}
      - {do: POST sext/sign/none, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", valid_principals: u, critical_options: {force-command: x}}, sshcert: data.signed_key}

  - name: ttl-of-certificates
    note: a ttl above max_ttl is an error, a role's ttl above it is cut; the default is the mount's lease TTL
    steps:
      - {do: POST sys/mounts/sttl, body: {type: ssh, config: {default_lease_ttl: 2h, max_lease_ttl: 10h}}, setup: true}
      - {do: POST sttl/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST sttl/roles/plain, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: u}, setup: true}
      - {do: POST sttl/roles/max, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: u, max_ttl: 30m, not_before_duration: 5m}, setup: true}
      - {do: POST sttl/sign/plain, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, sshcert: data.signed_key}
      - {do: POST sttl/sign/plain, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", ttl: 10h}, sshcert: data.signed_key}
      - {do: POST sttl/sign/plain, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", ttl: 11h}, texts: exact}
      - {do: POST sttl/sign/max, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, sshcert: data.signed_key}
      - {do: POST sttl/sign/max, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", ttl: 31m}, texts: exact}
      - {do: POST sttl/sign/max, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", ttl: "60"}, sshcert: data.signed_key}

  - name: key-id
    note: key_id in a request needs allow_user_key_ids; key_id_format may use role_name, token_display_name, public_key_hash
    steps:
      - {do: POST sys/mounts/skid, body: {type: ssh}, setup: true}
      - {do: POST skid/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST skid/roles/no, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: u}, setup: true}
      - {do: POST skid/roles/yes, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: u, allow_user_key_ids: true, key_id_format: "id-{{role_name}}-{{token_display_name}}-{{public_key_hash}}"}, setup: true}
      - {do: POST skid/sign/no, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", key_id: mine}, texts: exact}
      - {do: POST skid/sign/yes, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm", key_id: mine}, sshcert: data.signed_key}
      - {do: POST skid/sign/yes, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, sshcert: data.signed_key}

  - name: sign-errors
    steps:
      - {do: POST sys/mounts/sserr, body: {type: ssh}, setup: true}
      - {do: POST sserr/roles/r, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: u}, setup: true}
      - {do: POST sserr/sign/r, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, note: no CA yet, also: [400, 500]}
      - {do: POST sserr/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST sserr/sign/r, body: {}, texts: exact}
      - {do: POST sserr/sign/r, body: {public_key: nonsense}}
      - {do: POST sserr/sign/none, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, texts: exact}
      - {do: POST sserr/roles/o, body: {key_type: otp, default_user: u, cidr_list: 0.0.0.0/0}, setup: true}
      - {do: POST sserr/sign/o, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, also: [400, 500]}

  - name: allowed-key-lengths
    note: with allowed_user_key_lengths only the named types and sizes may be signed (a number or a list, 0 for ed25519)
    steps:
      - {do: POST sys/mounts/slen, body: {type: ssh}, setup: true}
      - {do: POST slen/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST slen/roles/r, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: u, allowed_user_key_lengths: {rsa: [2048, 3072]}}, setup: true}
      - {do: POST slen/sign/r, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt"}, only: [lease_id]}
      - {do: POST slen/sign/r, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAAAgQCysyMqXxzm7CKMekn8MVYXXN2gg6tpI4AwSEHkMiK/kgPPNi1G6oicg1XPZMe1v6CcPYObVLdH93VkK2NB7OYewLY36SImqEiIhexBuGmyAnIbb+geRkrli8HKD82EvO3uWZCtdRue44eNxvF5CpZ3ea/hw/hg7u/GqVLcbyH3/w=="}, texts: exact}
      - {do: POST slen/sign/r, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, texts: exact}
      - {do: POST slen/roles/r, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: u, allowed_user_key_lengths: {ed25519: 0, ec: 256}}, setup: true}
      - {do: POST slen/sign/r, body: {public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHM93X3Xd4fwewDN//hIGHwT73M2jh8tScq9P3HQC6dm"}, only: [lease_id]}
      - {do: POST slen/sign/r, body: {public_key: "ecdsa-sha2-nistp256 AAAAE2VjZHNhLXNoYTItbmlzdHAyNTYAAAAIbmlzdHAyNTYAAABBBC97U9ywTEwOMLPWvWH2UR6AZl1YpvK4wjfOKpYmATjmwZIxTHKjsqNgA6fZQLIs38Oi27CwIN4nsqb1M0qfDJg="}, only: [lease_id]}
      - {do: POST slen/sign/r, body: {public_key: "ecdsa-sha2-nistp384 AAAAE2VjZHNhLXNoYTItbmlzdHAzODQAAAAIbmlzdHAzODQAAABhBH3wwtaTDa9kBecTizKYGSVW4/+/fdh0QlW69i1Zok8LQ2zNmHP3cPBFdzI6yRSxI5Rn44SswISqDAGWrTujJW7mTSczf442IdPt92hOkAjEtdEc9c0ghNczMkPs0P6ufg=="}, texts: exact}
      - {do: POST slen/sign/r, body: {public_key: "ssh-rsa AAAAB3NzaC1yc2EAAAADAQABAAABAQCjkmK6AKpsVkVuAvzUolS/1Ygh83WsKngkUbc+lcy5kQ9Wnb39r3BYBGVz/+Qknxeq9E77ot4WkrpJzLNYdQmqTqe9inCyTUiLjtuLT4yDZoZyTRi7/nj9c1wcc/scZKUivgNsOifEqc0iwBZc2/tiLSkIFi/97TGsf8+UjwEqLvikphB9mphkSV6JvzpkvlgRfdNMSMPqGXtFXEOxjAQAOqbV+ogOXj+wL2DynlKsrWmXLB6cjCz7DfvzMlXnUBfJFPprIj+iir8dclGBUa/BUyb9eqN45SJd3qJjHdL4g6kImI3oB64FwNigvGYgV5hJJGyfoy+wYLoJ+nTxA9nt"}, texts: exact}

  - name: issue-makes-the-key-pair
    steps:
      - {do: POST sys/mounts/siss, body: {type: ssh}, setup: true}
      - {do: POST siss/config/ca, body: {generate_signing_key: false, private_key: "-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz\nc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUIPwZ99ECNYsXwPyBumAAA\nAIjFrobqxa6G6gAAAAtzc2gtZWQyNTUxOQAAACAiTTEq4MLsyF9gRBOQT/pXdeUI\nPwZ99ECNYsXwPyBumAAAAEDpzabSOwNU0OiSV22wcwSybdjVRsEOWLTlDMv+wYYA\nTyJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6YAAAAAAECAwQF\n-----END OPENSSH PRIVATE KEY-----\n", public_key: "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAICJNMSrgwuzIX2BEE5BP+ld15Qg/Bn30QI1ixfA/IG6Y"}, setup: true}
      - {do: POST siss/roles/r, body: {key_type: ca, allow_user_certificates: true, allowed_users: "*", default_user: u, ttl: 1h}, setup: true}
      - {do: POST siss/issue/r, body: {key_type: ed25519}, sshcert: data.signed_key, ignore: [cert.key_id], anytext: [data.private_key]}
      - {do: POST siss/issue/r, body: {key_type: ec, key_bits: 256, valid_principals: root}, sshcert: data.signed_key, ignore: [cert.key_id]}
      - {do: POST siss/issue/r, body: {key_type: rsa, key_bits: 2048}, sshcert: data.signed_key, ignore: [cert.key_id]}
      - {do: POST siss/issue/r, body: {key_type: dsa}, also: [400]}
      - {do: POST siss/issue/none, body: {}}

  # --- one-time passwords
  - name: otp-credentials
    note: >-
      a one-time password is a UUID with a lease; verify works once, needs no token and returns user and address;
      afterwards 400
    steps:
      - {do: POST sys/mounts/sotp, body: {type: ssh}, setup: true}
      - POST sotp/roles/otp: {key_type: otp, default_user: ubuntu, cidr_list: "10.0.0.0/8,127.0.0.0/8"}
      - GET sotp/roles/otp
      - {do: POST sotp/creds/otp, body: {ip: 127.0.0.1}, save: {k: data.key}}
      - {do: POST sotp/verify, as: none, body: {otp: "${k}"}}
      - {do: POST sotp/verify, as: none, body: {otp: "${k}"}, texts: exact}
      - {do: POST sotp/verify, as: none, body: {otp: verify-echo-request}, note: the helper's connection test}
      - {do: POST sotp/creds/otp, body: {ip: 10.1.2.3, username: ubuntu}, save: {k: data.key, l: lease_id}}
      - {do: PUT sys/leases/revoke, body: {lease_id: "${l}"}}
      - {do: POST sotp/verify, as: none, body: {otp: "${k}"}, note: revoking the lease takes the password back, texts: exact}

  - name: otp-errors
    steps:
      - {do: POST sys/mounts/sotpe, body: {type: ssh}, setup: true}
      - {do: POST sotpe/roles/otp, body: {key_type: otp, default_user: ubuntu, cidr_list: 10.0.0.0/8, exclude_cidr_list: 10.9.0.0/16, allowed_users: "root, admin"}}
      - {do: POST sotpe/creds/otp, body: {}, texts: exact}
      - {do: POST sotpe/creds/otp, body: {ip: nonsense}, texts: exact}
      - {do: POST sotpe/creds/otp, body: {ip: 192.168.0.1}, texts: exact}
      - {do: POST sotpe/creds/otp, body: {ip: 10.9.1.1}, texts: exact}
      - {do: POST sotpe/creds/otp, body: {ip: 10.1.1.1, username: admin}, only: [data.username, data.ip, data.port, data.key_type]}
      - {do: POST sotpe/creds/otp, body: {ip: 10.1.1.1, username: mallory}, texts: exact}
      - {do: POST sotpe/creds/none, body: {ip: 10.1.1.1}, texts: exact}
      - {do: POST sotpe/verify, body: {otp: 2f7e25a2-24c9-4b7b-0d35-27d5e5203a5c}, texts: exact}

  - name: lookup-by-address
    note: names of the roles whose networks have the address, and of the zero-address roles
    steps:
      - {do: POST sys/mounts/slook, body: {type: ssh}, setup: true}
      - {do: POST slook/roles/ten, body: {key_type: otp, default_user: u, cidr_list: 10.0.0.0/8}, setup: true}
      - {do: POST slook/roles/narrow, body: {key_type: otp, default_user: u, cidr_list: 10.1.0.0/16}, setup: true}
      - {do: POST slook/lookup, body: {ip: 10.1.0.5}, unordered: [data.roles]}
      - {do: POST slook/lookup, body: {ip: 10.2.0.5}}
      - {do: POST slook/lookup, body: {ip: 11.0.0.1}}
      - {do: POST slook/lookup, body: {}, texts: exact}
      - {do: POST slook/lookup, body: {ip: nonsense}}
