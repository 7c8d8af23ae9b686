# hvac: client.auth.kubernetes.*. The server reviews tokens at ${kubernetes}, the fake API that issued them.
needs: [kubernetes]
keys:
  rsa: &rsa_pub "-----BEGIN PUBLIC KEY-----\nMIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAxs2JB/quv0jBT4yfRp7k\nuxg5NrgWtfFQh9x30CpcK2BykD9xFfE2MhzXO8dd8Koi2iWXEB0mxw9EnFripfK6\nLQu/CRLNhmjgLcNIibbiY2w/v8EVNMUyGCNP2aBsXyTdO0bp10HZJcq+RJunlxoW\nEKMxY6RLs9d+02OQhVRWUMImsTs0c9h3++4lA93u+XToI2eD7QwV4PP1yrKiOWj9\ndCtUH27rVPzUCM8oF7EJqPibsmSXoGWccWJjDTUGwUZlULSM0nvwodTnrp31Yk8D\nDNVU5xZ9XEkhkgosdFHrux88p7zSLnWX1KyzSuKpzLPeukqX5zpeojWyf0yC2u44\nXwIDAQAB\n-----END PUBLIC KEY-----\n"
  other: &other_pub "-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEb3P5wwwKh4pDNOw4/wT3jl9CR8jq\nNyf534mvIzPPHsBeI404E7SNjD4UGOelTetpw9/vljEGHzjhn04h9N3hzA==\n-----END PUBLIC KEY-----\n"
ca: &ca "-----BEGIN CERTIFICATE-----\nMIIBfTCCASOgAwIBAgIUWk\n-----END CERTIFICATE-----"
ignore: [data.token_strictly_bind_ip, auth.mfa_requirement, data.issuer, data.disable_iss_validation, data.use_annotations_as_alias_metadata, data.bound_service_account_namespace_selector, data.kubernetes_host, data.token_reviewer_jwt_set]
scenarios:
  - name: config-write-read
    steps:
      - POST sys/auth/k1: {type: kubernetes}
      - {do: GET auth/k1/config, status_only: true}
      - POST auth/k1/config: {kubernetes_host: "https://192.0.2.1:6443", token_reviewer_jwt: reviewer-token, pem_keys: [*rsa_pub], disable_local_ca_jwt: true, kubernetes_ca_cert: "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----"}
      - {do: GET auth/k1/config, same: {data.kubernetes_host: "https://192.0.2.1:6443"}, note: the reviewer's token is never shown}
  - name: config-errors
    steps:
      - POST sys/auth/k2: {type: kubernetes}
      - {do: POST auth/k2/config, body: {}}
      - {do: POST auth/k2/config, body: {kubernetes_host: "${kubernetes}", pem_keys: [nonsense]}}
      - {do: POST auth/k2/login, body: {role: r, jwt: "${web_jwt}"}, as: none, note: no such role and no config}
  - name: role-create-read-list-delete
    steps:
      - POST sys/auth/k3: {type: kubernetes}
      - {do: LIST auth/k3/role, texts: exact}
      - POST auth/k3/role/web: {bound_service_account_names: web, bound_service_account_namespaces: "prod,stage", token_policies: [p], token_ttl: 1h, audience: vault, alias_name_source: serviceaccount_name}
      - GET auth/k3/role/web
      - POST auth/k3/role/all: {bound_service_account_names: "*", bound_service_account_namespaces: "*"}
      - GET auth/k3/role/all
      - LIST auth/k3/role
      - DELETE auth/k3/role/web
      - {do: GET auth/k3/role/web, texts: exact}
      - DELETE auth/k3/role/web
  - name: role-errors
    steps:
      - POST sys/auth/k4: {type: kubernetes}
      - {do: POST auth/k4/role/r, body: {}}
      - {do: POST auth/k4/role/r, body: {bound_service_account_names: web}}
      - {do: POST auth/k4/role/r, body: {bound_service_account_namespaces: prod}}
      - {do: POST auth/k4/role/r, body: {bound_service_account_names: [web, "*"], bound_service_account_namespaces: prod}, note: a star stands alone}
      - {do: POST auth/k4/role/r, body: {bound_service_account_names: web, bound_service_account_namespaces: prod, alias_name_source: odd}}
      - {do: POST auth/k4/role/r, body: {bound_service_account_names: web, bound_service_account_namespaces: prod, token_ttl: 2h, token_max_ttl: 1h}}
      - {do: GET auth/k4/role/r}
  - name: login-response
    steps:
      - POST sys/auth/k5: {type: kubernetes}
      - POST auth/k5/config: {kubernetes_host: "${kubernetes}", token_reviewer_jwt: reviewer-token, disable_local_ca_jwt: true, kubernetes_ca_cert: *ca}
      - POST auth/k5/role/web: {bound_service_account_names: [web], bound_service_account_namespaces: [prod], token_policies: [p1], token_ttl: 10m}
      - {do: POST auth/k5/login, body: {role: web, jwt: "${web_jwt}"}, as: none, save: {t: auth.client_token, e: auth.entity_id}}
      - {do: GET auth/token/lookup-self, as: t, ignore: [data.ttl, data.creation_time, data.accessor, data.id]}
      - {do: "GET identity/entity/id/${e}", only: [data.aliases.0.name, data.aliases.0.mount_type], note: the alias is the account's uid}
  - name: login-errors
    steps:
      - POST sys/auth/k6: {type: kubernetes}
      - POST auth/k6/config: {kubernetes_host: "${kubernetes}", token_reviewer_jwt: reviewer-token, disable_local_ca_jwt: true, kubernetes_ca_cert: *ca}
      - POST auth/k6/role/web: {bound_service_account_names: [web], bound_service_account_namespaces: [prod]}
      - {do: POST auth/k6/login, body: {jwt: "${web_jwt}"}, as: none, texts: exact}
      - {do: POST auth/k6/login, body: {role: web}, as: none, texts: exact}
      - {do: POST auth/k6/login, body: {role: none, jwt: "${web_jwt}"}, as: none, texts: exact}
      - {do: POST auth/k6/login, body: {role: web, jwt: nonsense}, as: none}
      - {do: POST auth/k6/login, body: {role: web, jwt: "${job_jwt}"}, as: none, note: another account}
      - {do: POST auth/k6/login, body: {role: web, jwt: "${unknown_jwt}"}, as: none, note: the cluster does not know it}
      - {do: POST auth/k6/login, body: {role: web, jwt: "${expired_jwt}"}, as: none}
  - name: audience
    steps:
      - POST sys/auth/k9: {type: kubernetes}
      - POST auth/k9/config: {kubernetes_host: "${kubernetes}", token_reviewer_jwt: reviewer-token, disable_local_ca_jwt: true, kubernetes_ca_cert: *ca}
      - POST auth/k9/role/web: {bound_service_account_names: [web], bound_service_account_namespaces: [prod], audience: vault}
      - {do: POST auth/k9/login, body: {role: web, jwt: "${aud_jwt}"}, as: none, only: [auth.metadata.service_account_name]}
      - {do: POST auth/k9/login, body: {role: web, jwt: "${web_jwt}"}, as: none}
  - name: public-keys-check-the-signature-first
    steps:
      - POST sys/auth/k11: {type: kubernetes}
      - POST auth/k11/config: {kubernetes_host: "${kubernetes}", token_reviewer_jwt: reviewer-token, disable_local_ca_jwt: true, kubernetes_ca_cert: *ca, pem_keys: [*other_pub]}
      - POST auth/k11/role/web: {bound_service_account_names: [web], bound_service_account_namespaces: [prod]}
      - {do: POST auth/k11/login, body: {role: web, jwt: "${web_jwt}"}, as: none}
      - POST auth/k11/config: {kubernetes_host: "${kubernetes}", token_reviewer_jwt: reviewer-token, disable_local_ca_jwt: true, kubernetes_ca_cert: *ca, pem_keys: ["${cluster_key}"]}
      - {do: POST auth/k11/login, body: {role: web, jwt: "${web_jwt}"}, as: none, only: [auth.metadata.service_account_name]}
