"""Operation IDs of the auth methods, including `token`. See `operation_names`."""

from typing import Final

NAMES: Final = """\
auth/approle/login post=app-role-login
auth/approle/role get=app-role-list-roles
auth/approle/role/{} delete=app-role-delete-role get=app-role-read-role post=app-role-write-role
auth/approle/role/{}/bind-secret-id delete=app-role-delete-bind-secret-id get=app-role-read-bind-secret-id
  post=app-role-write-bind-secret-id
auth/approle/role/{}/bound-cidr-list delete=app-role-delete-bound-cidr-list get=app-role-read-bound-cidr-list
  post=app-role-write-bound-cidr-list
auth/approle/role/{}/custom-secret-id post=app-role-write-custom-secret-id
auth/approle/role/{}/local-secret-ids get=app-role-read-local-secret-ids
auth/approle/role/{}/period delete=app-role-delete-period get=app-role-read-period post=app-role-write-period
auth/approle/role/{}/policies delete=app-role-delete-policies get=app-role-read-policies post=app-role-write-policies
auth/approle/role/{}/role-id get=app-role-read-role-id post=app-role-write-role-id
auth/approle/role/{}/secret-id get=app-role-list-secret-ids post=app-role-write-secret-id
auth/approle/role/{}/secret-id-accessor/destroy delete=app-role-destroy-secret-id-by-accessor2
  post=app-role-destroy-secret-id-by-accessor
auth/approle/role/{}/secret-id-accessor/lookup post=app-role-look-up-secret-id-by-accessor
auth/approle/role/{}/secret-id-bound-cidrs delete=app-role-delete-secret-id-bound-cidrs
  get=app-role-read-secret-id-bound-cidrs post=app-role-write-secret-id-bound-cidrs
auth/approle/role/{}/secret-id-num-uses delete=app-role-delete-secret-id-num-uses get=app-role-read-secret-id-num-uses
  post=app-role-write-secret-id-num-uses
auth/approle/role/{}/secret-id-ttl delete=app-role-delete-secret-id-ttl get=app-role-read-secret-id-ttl
  post=app-role-write-secret-id-ttl
auth/approle/role/{}/secret-id/destroy delete=app-role-destroy-secret-id2 post=app-role-destroy-secret-id
auth/approle/role/{}/secret-id/lookup post=app-role-look-up-secret-id
auth/approle/role/{}/token-bound-cidrs delete=app-role-delete-token-bound-cidrs get=app-role-read-token-bound-cidrs
  post=app-role-write-token-bound-cidrs
auth/approle/role/{}/token-max-ttl delete=app-role-delete-token-max-ttl get=app-role-read-token-max-ttl
  post=app-role-write-token-max-ttl
auth/approle/role/{}/token-num-uses delete=app-role-delete-token-num-uses get=app-role-read-token-num-uses
  post=app-role-write-token-num-uses
auth/approle/role/{}/token-ttl delete=app-role-delete-token-ttl get=app-role-read-token-ttl
  post=app-role-write-token-ttl
auth/approle/tidy/secret-id post=app-role-tidy-secret-id
auth/aws/config/certificate/{} delete=aws-delete-certificate-configuration get=aws-read-certificate-configuration
  post=aws-configure-certificate
auth/aws/config/certificates get=aws-list-certificate-configurations
auth/aws/config/client delete=aws-delete-client-configuration get=aws-read-client-configuration
  post=aws-configure-client
auth/aws/config/identity get=aws-read-identity-integration-configuration post=aws-configure-identity-integration
auth/aws/config/sts get=aws-list-sts-role-relationships
auth/aws/config/sts/{} delete=aws-delete-sts-role get=aws-read-sts-role post=aws-write-sts-role
auth/aws/config/tidy/identity-accesslist delete=aws-delete-identity-access-list-tidy-settings
  get=aws-read-identity-access-list-tidy-settings post=aws-configure-identity-access-list-tidy-operation
auth/aws/config/tidy/identity-whitelist delete=aws-delete-identity-whitelist-tidy-settings
  get=aws-read-identity-whitelist-tidy-settings post=aws-configure-identity-whitelist-tidy-operation
auth/aws/config/tidy/roletag-blacklist delete=aws-delete-role-tag-blacklist-tidy-settings
  get=aws-read-role-tag-blacklist-tidy-settings post=aws-configure-role-tag-blacklist-tidy-operation
auth/aws/config/tidy/roletag-denylist delete=aws-delete-role-tag-deny-list-tidy-settings
  get=aws-read-role-tag-deny-list-tidy-settings post=aws-configure-role-tag-deny-list-tidy-operation
auth/aws/identity-accesslist get=aws-list-identity-access-list
auth/aws/identity-accesslist/{} delete=aws-delete-identity-access-list get=aws-read-identity-access-list
auth/aws/identity-whitelist get=aws-list-identity-whitelist
auth/aws/identity-whitelist/{} delete=aws-delete-identity-whitelist get=aws-read-identity-whitelist
auth/aws/login post=aws-login
auth/aws/role get=aws-list-auth-roles
auth/aws/role/{} delete=aws-delete-auth-role get=aws-read-auth-role post=aws-write-auth-role
auth/aws/role/{}/tag post=aws-write-role-tag
auth/aws/roles get=aws-list-auth-roles2
auth/aws/roletag-blacklist get=aws-list-role-tag-blacklists
auth/aws/roletag-blacklist/{} delete=aws-delete-role-tag-blacklist get=aws-read-role-tag-blacklist
  post=aws-write-role-tag-blacklist
auth/aws/roletag-denylist get=aws-list-role-tag-deny-lists
auth/aws/roletag-denylist/{} delete=aws-delete-role-tag-deny-list get=aws-read-role-tag-deny-list
  post=aws-write-role-tag-deny-list
auth/aws/tidy/identity-accesslist post=aws-tidy-identity-access-list
auth/aws/tidy/identity-whitelist post=aws-tidy-identity-whitelist
auth/aws/tidy/roletag-blacklist post=aws-tidy-role-tag-blacklist
auth/aws/tidy/roletag-denylist post=aws-tidy-role-tag-deny-list
auth/azure/config delete=azure-delete-auth-configuration get=azure-read-auth-configuration post=azure-configure-auth
auth/azure/login post=azure-login
auth/azure/role get=azure-list-auth-roles
auth/azure/role/{} delete=azure-delete-auth-role get=azure-read-auth-role post=azure-write-auth-role
auth/azure/rotate-root post=azure-rotate-root-credentials
auth/cert/certs get=cert-list-certificates
auth/cert/certs/{} delete=cert-delete-certificate get=cert-read-certificate post=cert-write-certificate
auth/cert/config get=cert-read-configuration post=cert-configure
auth/cert/crls get=cert-list-crls
auth/cert/crls/{} delete=cert-delete-crl get=cert-read-crl post=cert-write-crl
auth/cert/login post=cert-login
auth/gcp/config get=google-cloud-read-auth-configuration post=google-cloud-configure-auth
auth/gcp/config/rotate-root post=google-cloud-rotate-root-credentials
auth/gcp/login post=google-cloud-login
auth/gcp/role get=google-cloud-list-roles
auth/gcp/role/{} delete=google-cloud-delete-role get=google-cloud-read-role post=google-cloud-write-role
auth/gcp/role/{}/labels post=google-cloud-edit-labels-for-role
auth/gcp/role/{}/service-accounts post=google-cloud-edit-service-accounts-for-role
auth/gcp/roles get=google-cloud-list-roles2
auth/github/config get=github-read-configuration post=github-configure
auth/github/login post=github-login
auth/github/map/teams get=github-list-teams
auth/github/map/teams/{} delete=github-delete-team-mapping get=github-read-team-mapping post=github-write-team-mapping
auth/github/map/users get=github-list-users
auth/github/map/users/{} delete=github-delete-user-mapping get=github-read-user-mapping post=github-write-user-mapping
auth/jwt/config get=jwt-read-configuration post=jwt-configure
auth/jwt/login post=jwt-login
auth/jwt/oidc/auth_url post=jwt-oidc-request-authorization-url
auth/jwt/oidc/callback get=jwt-oidc-callback post=jwt-oidc-callback-form-post
auth/jwt/role get=jwt-list-roles
auth/jwt/role/{} delete=jwt-delete-role get=jwt-read-role post=jwt-write-role
auth/kubernetes/config get=kubernetes-read-auth-configuration post=kubernetes-configure-auth
auth/kubernetes/login post=kubernetes-login
auth/kubernetes/role get=kubernetes-list-auth-roles
auth/kubernetes/role/{} delete=kubernetes-delete-auth-role get=kubernetes-read-auth-role
  post=kubernetes-write-auth-role
auth/ldap/config get=ldap-read-auth-configuration post=ldap-configure-auth
auth/ldap/groups get=ldap-list-groups
auth/ldap/groups/{} delete=ldap-delete-group get=ldap-read-group post=ldap-write-group
auth/ldap/login/{} post=ldap-login
auth/ldap/users get=ldap-list-users
auth/ldap/users/{} delete=ldap-delete-user get=ldap-read-user post=ldap-write-user
auth/okta/config get=okta-read-configuration post=okta-configure
auth/okta/groups get=okta-list-groups
auth/okta/groups/{} delete=okta-delete-group get=okta-read-group post=okta-write-group
auth/okta/login/{} post=okta-login
auth/okta/users get=okta-list-users
auth/okta/users/{} delete=okta-delete-user get=okta-read-user post=okta-write-user
auth/okta/verify/{} get=okta-verify
auth/radius/config get=radius-read-configuration post=radius-configure
auth/radius/login post=radius-login
auth/radius/login/{} post=radius-login-with-username
auth/radius/users get=radius-list-users
auth/radius/users/{} delete=radius-delete-user get=radius-read-user post=radius-write-user
auth/token/accessors get=token-list-accessors
auth/token/create post=token-create
auth/token/create-orphan post=token-create-orphan
auth/token/create/{} post=token-create-against-role
auth/token/lookup get=token-look-up-2 post=token-look-up
auth/token/lookup-accessor post=token-look-up-accessor
auth/token/lookup-self get=token-look-up-self post=token-look-up-self2
auth/token/renew post=token-renew
auth/token/renew-accessor post=token-renew-accessor
auth/token/renew-self post=token-renew-self
auth/token/revoke post=token-revoke
auth/token/revoke-accessor post=token-revoke-accessor
auth/token/revoke-orphan post=token-revoke-orphan
auth/token/revoke-self post=token-revoke-self
auth/token/roles get=token-list-roles
auth/token/roles/{} delete=token-delete-role get=token-read-role post=token-write-role
auth/token/tidy post=token-tidy
auth/userpass/login/{} post=userpass-login
auth/userpass/users get=userpass-list-users
auth/userpass/users/{} delete=userpass-delete-user get=userpass-read-user post=userpass-write-user
auth/userpass/users/{}/password post=userpass-reset-password
auth/userpass/users/{}/policies post=userpass-update-policies
"""
