# jwt/oidc methods that fetch their keys: ${upstream} has OIDC discovery at /oidc, and jwks.json at /jwks.
needs: [upstream]
tokens:
  es: &es eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.woTLGjcyiwRFiZ99KyGHID7Y05r7uXixhRIU61ANVA64o6m2eQpcu4h9e-qxMcNn7F4__aAd8YaBItsTZpUe7g
  rs_kid: &rs_kid eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCIsImtpZCI6InJzYS0xIn0.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.ivuXXXqhOhy30xY71fj_JYvto638mV4XLbLPqHNq6ibkXRmdxenFeEU6r9oyP_CRJf1pISlqPXmt9BQqzgtZTDQghKD7xIH2MMsGpXaYCIuj0K7-elfmpDx52gRi8gT_DAl-HCNsNt_D_fp1Hd9HqQkcFj6Kleu60bFTUG4hSxZOx_dhmsX97Wf76bpKa2N-DexJMM_jVwhDq1EqwBVVkTvzzyFske4fJqLo6GrTZatiSX_GFRCN9IX5ysyvPqc3ZrAOe7_W3Pwyoc_Wxd8Oy6htkIo1t1ewbQc4BTEYLT1vM7zACcFQXXic-Pr9lj_OM8GOswZilJiAI7ANT6K5-g
  es_kid: &es_kid eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCIsImtpZCI6ImVjLTEifQ.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.kKfkvGwxjZ7lYhP-AYox15vRbUEM7xM7OlRfkPqOeiXiq5LC6GP3859YtUayQpuZFg-bDL4i8zYj7GssSjL9yw
  bad_kid: &bad_kid eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCIsImtpZCI6Im5vcGUifQ.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.BIO2F6-o8UQHELXft-mpYWp5pE0xtCz13erTxGr8QLcllplU_trCRnudBOmXApM7ljncKzMVVhSnp4CPJJDM1PdLDxhwkl8ayopStjtTQqFdsrwcXT6f0v9VfnqN896-dxCnnGma1c67kgeo1PPlY1IfjDG_4alVmRtLAHWZHoS10oBN2nQuizINpJpmiqA4STP8jFKoTK2ZxVfSCIZ3uJdQj44xFIaGwAewk2OtUbQF-IT1k_hxY2t9DeDIswNsqT9kjIXC5aVX5rV8PNI0KTxQQGjWvatqtrcr101-m8oXIMI8VH7mv8kCi4_y2X-KH_oF-k0pSAOMVQ89C83yQA
  other_key: &other_key eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.Undv2SwTDIKCW2i_mSM09OT7Gae6N8oIUfjxTfobWXsj2nMgjwjidMnJDjM5I_L8qtFFMqH5W4I4SekpZoOaQQ
  alg_none: &alg_none eyJhbGciOiJub25lIiwidHlwIjoiSldUIn0.eyJpc3MiOiJodHRwczovL2lzc3Vlci5leGFtcGxlIiwic3ViIjoiYW5uIiwiYXVkIjpbInZhdWx0Iiwib3RoZXIiXSwiaWF0IjoxNzAwMDAwMDAwLCJuYmYiOjE3MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMCwiZW1haWwiOiJhbm5AZXhhbXBsZS5vcmciLCJncm91cHMiOlsiZGV2Iiwib3BzIl0sInByb2plY3QiOiJhbHBoYSIsImxldmVsIjozLCJhZG1pbiI6dHJ1ZSwib3JnIjp7InRlYW0iOiJjb3JlIiwicm9sZXMiOlsicjEiLCJyMiJdfSwidGFncyI6WyJ0MSIsInQyIl0sImh0dHBzOi8vbnMuZXhhbXBsZS94IjoibnN4In0.
ignore: [data.token_strictly_bind_ip, auth.mfa_requirement, data.callback_mode, data.poll_interval, data.oauth2_metadata, data.token_policies_template_claims, data.oidc_disable_confirmation, data.override_allowed_server_names, data.skip_jwks_validation, data.status, data.jwks_pairs, data.oidc_discovery_url, data.jwks_url, data.force_pkce]
scenarios:
  - name: jwks-url
    steps:
      - POST sys/auth/oi1: {type: jwt}
      - POST auth/oi1/config: {jwks_url: "${upstream}/jwks"}
      - {do: GET auth/oi1/config, same: {data.jwks_url: "${upstream}/jwks"}}
      - POST auth/oi1/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault]}
      - {do: POST auth/oi1/login, body: {role: dev, jwt: *rs_kid}, as: none, only: [auth.metadata]}
      - {do: POST auth/oi1/login, body: {role: dev, jwt: *es_kid}, as: none, only: [auth.metadata]}
      - {do: POST auth/oi1/login, body: {role: dev, jwt: *es}, as: none, status_only: true, also: [400], note: no kid in the token}
      - {do: POST auth/oi1/login, body: {role: dev, jwt: *bad_kid}, as: none, status_only: true, also: [200, 400]}
      - {do: POST auth/oi1/login, body: {role: dev, jwt: *other_key}, as: none}
      - {do: POST auth/oi1/login, body: {role: dev, jwt: *alg_none}, as: none}
  - name: discovery-config
    steps:
      - POST sys/auth/oi3: {type: oidc}
      - POST auth/oi3/config: {oidc_discovery_url: "${upstream}/oidc", oidc_client_id: client-1, oidc_client_secret: hush, default_role: people}
      - {do: GET auth/oi3/config, same: {data.oidc_discovery_url: "${upstream}/oidc"}, note: the client secret is never shown}
      - {do: POST auth/oi3/config, body: {oidc_discovery_url: "${upstream}/oidc/.well-known/openid-configuration"}, note: the base url alone}
      - {do: POST auth/oi3/config, body: {oidc_discovery_url: "${upstream}/nothing"}, texts: exact}
      - {do: POST auth/oi3/config, body: {oidc_discovery_url: "${upstream}/oidc", oidc_client_id: client-1}}
      - {do: POST auth/oi3/config, body: {oidc_discovery_url: "${upstream}/oidc", oidc_client_id: c, oidc_client_secret: s, oidc_response_mode: odd}}
      - {do: POST auth/oi3/config, body: {oidc_discovery_url: "${upstream}/oidc", oidc_client_id: c, oidc_client_secret: s, oidc_response_types: [odd]}}
      - {do: POST auth/oi3/config, body: {oidc_discovery_url: "${upstream}/oidc", oidc_client_id: c, oidc_client_secret: s, oidc_response_types: [id_token]}, note: id_token needs form_post}
  - name: discovery-issuer-must-match
    steps:
      - POST sys/auth/oi4: {type: jwt}
      - POST auth/oi4/config: {oidc_discovery_url: "${upstream}/oidc"}
      - POST auth/oi4/role/dev: {role_type: jwt, user_claim: sub, bound_audiences: [vault]}
      - {do: POST auth/oi4/login, body: {role: dev, jwt: *rs_kid}, as: none, status_only: true, also: [200, 400], note: keys come from discovery}
      - {do: POST auth/oi4/login, body: {role: dev, jwt: *other_key}, as: none}
      - POST auth/oi4/config: {oidc_discovery_url: "${upstream}/oidc", bound_issuer: "https://not.this.example"}
      - {do: POST auth/oi4/login, body: {role: dev, jwt: *rs_kid}, as: none}
  - name: auth-url
    steps:
      - POST sys/auth/oi5: {type: oidc}
      - POST auth/oi5/config: {oidc_discovery_url: "${upstream}/oidc", oidc_client_id: client-1, oidc_client_secret: hush, default_role: people}
      - POST auth/oi5/role/people: {user_claim: sub, allowed_redirect_uris: ["http://localhost:8250/oidc/callback", "https://vault.example/ui/vault/auth/oi5/oidc/callback"], oidc_scopes: [email, profile]}
      - GET auth/oi5/role/people
      - {do: POST auth/oi5/oidc/auth_url, body: {role: people, redirect_uri: "http://localhost:8250/oidc/callback"}, as: none, anytext: [data.auth_url], note: "an address below the provider's authorize one, with state, nonce, scope, client_id"}
      - {do: POST auth/oi5/oidc/auth_url, body: {redirect_uri: "http://localhost:8250/oidc/callback"}, as: none, anytext: [data.auth_url]}
      - {do: POST auth/oi5/oidc/auth_url, body: {role: people, redirect_uri: "https://evil.example/cb"}, as: none, status_only: true, note: an address that the role does not allow gives an empty url or an error}
      - {do: POST auth/oi5/oidc/auth_url, body: {role: none, redirect_uri: "http://localhost:8250/oidc/callback"}, as: none}
      - {do: POST auth/oi5/oidc/auth_url, body: {role: people}, as: none}
  - name: callback-errors
    steps:
      - POST sys/auth/oi6: {type: oidc}
      - {do: "GET auth/oi6/oidc/callback?state=x&code=y", as: none, status_only: true, also: [400]}
      - POST auth/oi6/config: {oidc_discovery_url: "${upstream}/oidc", oidc_client_id: client-1, oidc_client_secret: hush}
      - {do: "GET auth/oi6/oidc/callback?state=unknown&code=abc", as: none}
      - {do: GET auth/oi6/oidc/callback, as: none}
  - name: oidc-role-cannot-log-in-with-a-jwt
    steps:
      - POST sys/auth/oi7: {type: oidc}
      - POST auth/oi7/config: {oidc_discovery_url: "${upstream}/oidc", oidc_client_id: client-1, oidc_client_secret: hush}
      - POST auth/oi7/role/people: {role_type: oidc, user_claim: sub, allowed_redirect_uris: ["http://localhost:8250/oidc/callback"]}
      - {do: POST auth/oi7/login, body: {role: people, jwt: *rs_kid}, as: none, texts: exact}
