"""Operation IDs of the secrets engines, including `identity`. See `operation_names`."""

from typing import Final

NAMES: Final = """\
aws/config/lease get=aws-read-lease-configuration post=aws-configure-lease
aws/config/root get=aws-read-root-iam-credentials-configuration post=aws-configure-root-iam-credentials
aws/config/rotate-root post=aws-rotate-root-iam-credentials
aws/creds/{} get=aws-generate-credentials post=aws-generate-credentials-with-parameters
aws/roles get=aws-list-roles
aws/roles/{} delete=aws-delete-role get=aws-read-role post=aws-write-role
aws/static-creds/{} get=aws-read-static-creds-name
aws/static-roles/{} delete=aws-delete-static-roles-name get=aws-read-static-roles-name
  post=aws-write-static-roles-name
aws/sts/{} get=aws-generate-sts-credentials post=aws-generate-sts-credentials-with-parameters
azure/config delete=azure-delete-configuration get=azure-read-configuration post=azure-configure
azure/creds/{} get=azure-request-service-principal-credentials
azure/roles get=azure-list-roles
azure/roles/{} delete=azure-delete-role get=azure-read-role post=azure-write-role
azure/rotate-root post=azure-rotate-root
consul/config/access get=consul-read-access-configuration post=consul-configure-access
consul/creds/{} get=consul-generate-credentials
consul/roles get=consul-list-roles
consul/roles/{} delete=consul-delete-role get=consul-read-role post=consul-write-role
cubbyhole/{} delete=cubbyhole-delete get=cubbyhole-list post=cubbyhole-write
gcp/config get=google-cloud-read-configuration post=google-cloud-configure
gcp/config/rotate-root post=google-cloud-rotate-root-credentials
gcp/impersonated-account get=google-cloud-list-impersonated-accounts
gcp/impersonated-account/{} delete=google-cloud-delete-impersonated-account get=google-cloud-read-impersonated-account
  post=google-cloud-write-impersonated-account
gcp/impersonated-account/{}/token get=google-cloud-generate-impersonated-account-access-token
  post=google-cloud-generate-impersonated-account-access-token2
gcp/impersonated-accounts get=google-cloud-list-impersonated-accounts2
gcp/key/{} get=google-cloud-generate-roleset-key4 post=google-cloud-generate-roleset-key3
gcp/roleset get=google-cloud-list-rolesets
gcp/roleset/{} delete=google-cloud-delete-roleset get=google-cloud-read-roleset post=google-cloud-write-roleset
gcp/roleset/{}/key get=google-cloud-generate-roleset-key2 post=google-cloud-generate-roleset-key
gcp/roleset/{}/rotate post=google-cloud-rotate-roleset
gcp/roleset/{}/rotate-key post=google-cloud-rotate-roleset-key
gcp/roleset/{}/token get=google-cloud-generate-roleset-access-token2 post=google-cloud-generate-roleset-access-token
gcp/rolesets get=google-cloud-list-rolesets2
gcp/static-account get=google-cloud-list-static-accounts
gcp/static-account/{} delete=google-cloud-delete-static-account get=google-cloud-read-static-account
  post=google-cloud-write-static-account
gcp/static-account/{}/key get=google-cloud-generate-static-account-key2 post=google-cloud-generate-static-account-key
gcp/static-account/{}/rotate-key post=google-cloud-rotate-static-account-key
gcp/static-account/{}/token get=google-cloud-generate-static-account-access-token2
  post=google-cloud-generate-static-account-access-token
gcp/static-accounts get=google-cloud-list-static-accounts2
gcp/token/{} get=google-cloud-generate-roleset-access-token4 post=google-cloud-generate-roleset-access-token3
identity/alias post=alias-create
identity/alias/id get=alias-list-by-id
identity/alias/id/{} delete=alias-delete-by-id get=alias-read-by-id post=alias-update-by-id
identity/entity post=entity-create
identity/entity-alias post=entity-create-alias
identity/entity-alias/id get=entity-list-aliases-by-id
identity/entity-alias/id/{} delete=entity-delete-alias-by-id get=entity-read-alias-by-id
  post=entity-update-alias-by-id
identity/entity/batch-delete post=entity-batch-delete
identity/entity/id get=entity-list-by-id
identity/entity/id/{} delete=entity-delete-by-id get=entity-read-by-id post=entity-update-by-id
identity/entity/merge post=entity-merge
identity/entity/name get=entity-list-by-name
identity/entity/name/{} delete=entity-delete-by-name get=entity-read-by-name post=entity-update-by-name
identity/group post=group-create
identity/group-alias post=group-create-alias
identity/group-alias/id get=group-list-aliases-by-id
identity/group-alias/id/{} delete=group-delete-alias-by-id get=group-read-alias-by-id post=group-update-alias-by-id
identity/group/id get=group-list-by-id
identity/group/id/{} delete=group-delete-by-id get=group-read-by-id post=group-update-by-id
identity/group/name get=group-list-by-name
identity/group/name/{} delete=group-delete-by-name get=group-read-by-name post=group-update-by-name
identity/lookup/entity post=entity-look-up
identity/lookup/group post=group-look-up
identity/mfa/login-enforcement get=mfa-list-login-enforcements
identity/mfa/login-enforcement/{} delete=mfa-delete-login-enforcement get=mfa-read-login-enforcement
  post=mfa-write-login-enforcement
identity/mfa/method get=mfa-list-methods
identity/mfa/method/duo get=mfa-list-duo-methods post=mfa-create-duo-method
identity/mfa/method/duo/{} delete=mfa-delete-duo-method get=mfa-read-duo-method post=mfa-update-duo-method
identity/mfa/method/okta get=mfa-list-okta-methods post=mfa-create-okta-method
identity/mfa/method/okta/{} delete=mfa-delete-okta-method get=mfa-read-okta-method post=mfa-update-okta-method
identity/mfa/method/pingid get=mfa-list-ping-id-methods post=mfa-create-ping-id-method
identity/mfa/method/pingid/{} delete=mfa-delete-ping-id-method get=mfa-read-ping-id-method
  post=mfa-update-ping-id-method
identity/mfa/method/totp get=mfa-list-totp-methods post=mfa-create-totp-method
identity/mfa/method/totp/admin-destroy post=mfa-admin-destroy-totp-secret
identity/mfa/method/totp/admin-generate post=mfa-admin-generate-totp-secret
identity/mfa/method/totp/generate post=mfa-generate-totp-secret
identity/mfa/method/totp/{} delete=mfa-delete-totp-method get=mfa-read-totp-method post=mfa-update-totp-method
identity/mfa/method/{} get=mfa-read-method
identity/oidc/.well-known/keys get=oidc-read-public-keys
identity/oidc/.well-known/openid-configuration get=oidc-read-open-id-configuration
identity/oidc/assignment get=oidc-list-assignments
identity/oidc/assignment/{} delete=oidc-delete-assignment get=oidc-read-assignment post=oidc-write-assignment
identity/oidc/client get=oidc-list-clients
identity/oidc/client/{} delete=oidc-delete-client get=oidc-read-client post=oidc-write-client
identity/oidc/config get=oidc-read-configuration post=oidc-configure
identity/oidc/introspect post=oidc-introspect
identity/oidc/key get=oidc-list-keys
identity/oidc/key/{} delete=oidc-delete-key get=oidc-read-key post=oidc-write-key
identity/oidc/key/{}/rotate post=oidc-rotate-key
identity/oidc/provider get=oidc-list-providers
identity/oidc/provider/{} delete=oidc-delete-provider get=oidc-read-provider post=oidc-write-provider
identity/oidc/provider/{}/.well-known/keys get=oidc-read-provider-public-keys
identity/oidc/provider/{}/.well-known/openid-configuration get=oidc-read-provider-open-id-configuration
identity/oidc/provider/{}/authorize get=oidc-provider-authorize post=oidc-provider-authorize-with-parameters
identity/oidc/provider/{}/token post=oidc-provider-token
identity/oidc/provider/{}/userinfo get=oidc-provider-user-info post=oidc-provider-user-info2
identity/oidc/role get=oidc-list-roles
identity/oidc/role/{} delete=oidc-delete-role get=oidc-read-role post=oidc-write-role
identity/oidc/scope get=oidc-list-scopes
identity/oidc/scope/{} delete=oidc-delete-scope get=oidc-read-scope post=oidc-write-scope
identity/oidc/token/{} get=oidc-generate-token
kubernetes/check get=kubernetes-check-configuration
kubernetes/config delete=kubernetes-delete-configuration get=kubernetes-read-configuration post=kubernetes-configure
kubernetes/creds/{} post=kubernetes-generate-credentials
kubernetes/roles get=kubernetes-list-roles
kubernetes/roles/{} delete=kubernetes-delete-role get=kubernetes-read-role post=kubernetes-write-role
kv_v1/{} delete=kv-v1-delete get=kv-v1-list post=kv-v1-write
kv_v2/config get=kv-v2-read-configuration post=kv-v2-configure
kv_v2/data/{} delete=kv-v2-delete get=kv-v2-read post=kv-v2-write
kv_v2/delete/{} post=kv-v2-delete-versions
kv_v2/destroy/{} post=kv-v2-destroy-versions
kv_v2/metadata/{} delete=kv-v2-delete-metadata-and-all-versions get=kv-v2-list post=kv-v2-write-metadata
kv_v2/subkeys/{} get=kv-v2-read-subkeys
kv_v2/undelete/{} post=kv-v2-undelete-versions
ldap/config delete=ldap-delete-configuration get=ldap-read-configuration post=ldap-configure
ldap/creds/{} get=ldap-request-dynamic-role-credentials
ldap/library get=ldap-library-list
ldap/library/manage/{}/check-in post=ldap-library-force-check-in
ldap/library/{} delete=ldap-library-delete get=ldap-library-read post=ldap-library-configure
ldap/library/{}/check-in post=ldap-library-check-in
ldap/library/{}/check-out post=ldap-library-check-out
ldap/library/{}/status get=ldap-library-check-status
ldap/role get=ldap-list-dynamic-roles
ldap/role/{} delete=ldap-delete-dynamic-role get=ldap-read-dynamic-role post=ldap-write-dynamic-role
ldap/rotate-role/{} post=ldap-rotate-static-role
ldap/rotate-root post=ldap-rotate-root-credentials
ldap/static-cred/{} get=ldap-request-static-role-credentials
ldap/static-role get=ldap-list-static-roles
ldap/static-role/{} delete=ldap-delete-static-role get=ldap-read-static-role post=ldap-write-static-role
nomad/config/access delete=nomad-delete-access-configuration get=nomad-read-access-configuration
  post=nomad-configure-access
nomad/config/lease delete=nomad-delete-lease-configuration get=nomad-read-lease-configuration post=nomad-configure-lease
nomad/creds/{} get=nomad-generate-credentials
nomad/role get=nomad-list-roles
nomad/role/{} delete=nomad-delete-role get=nomad-read-role post=nomad-write-role
rabbitmq/config/connection post=rabbit-mq-configure-connection
rabbitmq/config/lease get=rabbit-mq-read-lease-configuration post=rabbit-mq-configure-lease
rabbitmq/creds/{} get=rabbit-mq-request-credentials
rabbitmq/roles get=rabbit-mq-list-roles
rabbitmq/roles/{} delete=rabbit-mq-delete-role get=rabbit-mq-read-role post=rabbit-mq-write-role
ssh/config/ca delete=ssh-delete-ca-configuration get=ssh-read-ca-configuration post=ssh-configure-ca
ssh/config/zeroaddress delete=ssh-delete-zero-address-configuration get=ssh-read-zero-address-configuration
  post=ssh-configure-zero-address
ssh/creds/{} post=ssh-generate-credentials
ssh/issue/{} post=ssh-issue-certificate
ssh/lookup post=ssh-list-roles-by-ip
ssh/public_key get=ssh-read-public-key
ssh/roles get=ssh-list-roles
ssh/roles/{} delete=ssh-delete-role get=ssh-read-role post=ssh-write-role
ssh/sign/{} post=ssh-sign-certificate
ssh/verify post=ssh-verify-otp
totp/code/{} get=totp-generate-code post=totp-validate-code
totp/keys get=totp-list-keys
totp/keys/{} delete=totp-delete-key get=totp-read-key post=totp-create-key
transit/backup/{} get=transit-back-up-key
transit/byok-export/{}/{} get=transit-byok-key
transit/byok-export/{}/{}/{} get=transit-byok-key-version
transit/cache-config get=transit-read-cache-configuration post=transit-configure-cache
transit/config/keys get=transit-read-keys-configuration post=transit-configure-keys
transit/datakey/{}/{} post=transit-generate-data-key
transit/decrypt/{} post=transit-decrypt
transit/encrypt/{} post=transit-encrypt
transit/export/{}/{} get=transit-export-key
transit/export/{}/{}/{} get=transit-export-key-version
transit/hash post=transit-hash
transit/hash/{} post=transit-hash-with-algorithm
transit/hmac/{} post=transit-generate-hmac
transit/hmac/{}/{} post=transit-generate-hmac-with-algorithm
transit/keys get=transit-list-keys
transit/keys/{} delete=transit-delete-key get=transit-read-key post=transit-create-key
transit/keys/{}/config post=transit-configure-key
transit/keys/{}/csr post=transit-generate-csr-for-key
transit/keys/{}/import post=transit-import-key
transit/keys/{}/import_version post=transit-import-key-version
transit/keys/{}/rotate post=transit-rotate-key
transit/keys/{}/set-certificate post=transit-set-certificate-for-key
transit/keys/{}/trim post=transit-trim-key
transit/random post=transit-generate-random
transit/random/{} post=transit-generate-random-with-bytes
transit/random/{}/{} post=transit-generate-random-with-source-and-bytes
transit/restore post=transit-restore-key
transit/restore/{} post=transit-restore-and-rename-key
transit/rewrap/{} post=transit-rewrap
transit/sign/{} post=transit-sign
transit/sign/{}/{} post=transit-sign-with-algorithm
transit/verify/{} post=transit-verify
transit/verify/{}/{} post=transit-verify-with-algorithm
transit/wrapping_key get=transit-read-wrapping-key
"""
