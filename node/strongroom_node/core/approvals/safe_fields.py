"""The request fields whose values a third party, such as an approver, may see. Every other value is hidden.

A field is safe if it describes what a request does and gives no access by itself: a name, a policy, a TTL or a
certificate. Credentials and their IDs, connection strings, payloads, nonces and free-form maps are not. `map.key`
declares one key of a map. A name applies to every route of its engine. A test fails for a field that is neither listed
here nor recorded as hidden.
"""

from typing import Final

_TOKEN_FIELDS: Final = """
    token_bound_cidrs token_explicit_max_ttl token_max_ttl token_no_default_policy token_num_uses token_period
    token_policies token_strictly_bind_ip token_ttl token_type
"""

_NAMES_BY_TYPE: Final = {
    "auth/approle": f"""
        {_TOKEN_FIELDS} after bind_secret_id bound_cidr_list cidr_list limit local_secret_ids num_uses period policies
        secret_id_accessor secret_id_bound_cidrs secret_id_num_uses secret_id_ttl ttl
    """,
    "auth/aws": f"""
        {_TOKEN_FIELDS} after allow_instance_migration allowed_sts_header_values auth_type aws_public_cert
        bound_account_id bound_ami_id bound_cidrs bound_ec2_instance_id bound_iam_instance_profile_arn
        bound_iam_principal_arn bound_iam_role_arn bound_region bound_subnet_id bound_vpc_id disable_periodic_tidy
        disallow_reauthentication ec2_alias ec2_metadata endpoint iam_alias iam_endpoint iam_metadata
        iam_server_id_header_value inferred_aws_region inferred_entity_type instance_id limit max_retries max_ttl
        num_uses period policies resolve_aws_unique_ids role_tag safety_buffer sts_endpoint sts_region sts_role ttl type
        use_sts_region_from_client
    """,
    "auth/azure": f"""
        {_TOKEN_FIELDS} after bound_cidrs bound_group_ids bound_locations bound_resource_groups bound_scale_sets
        bound_service_principal_ids bound_subscription_ids client_id disable_automated_rotation environment limit
        max_retries max_retry_delay max_ttl num_uses period policies resource retry_delay root_password_ttl
        rotation_period rotation_schedule rotation_window tenant_id ttl
    """,
    "auth/cert": f"""
        {_TOKEN_FIELDS} after allowed_common_names allowed_dns_sans allowed_email_sans allowed_metadata_extensions
        allowed_names allowed_organizational_units allowed_organizations allowed_uri_sans bound_cidrs certificate crl
        disable_binding display_name enable_identity_alias_metadata lease limit max_ttl ocsp_ca_certificates
        ocsp_cache_size ocsp_enabled ocsp_fail_open ocsp_max_retries ocsp_query_all_servers ocsp_servers_override
        ocsp_this_update_max_age period policies required_extensions ttl url
    """,
    "auth/gcp": f"""
        {_TOKEN_FIELDS} add add_group_aliases after allow_gce_inference bound_instance_group bound_instance_groups
        bound_labels bound_projects bound_region bound_regions bound_service_accounts bound_zone bound_zones
        disable_automated_rotation gce_alias gce_metadata iam_alias iam_metadata limit max_jwt_exp max_ttl period
        policies project_id remove rotation_period rotation_schedule rotation_window service_accounts ttl type
    """,
    "auth/github": f"{_TOKEN_FIELDS} after base_url limit max_ttl organization organization_id ttl value",
    "auth/jwt": f"""
        {_TOKEN_FIELDS} after allowed_redirect_uris bound_audiences bound_cidrs bound_claims_type bound_issuer
        bound_subject callback_mode clock_skew_leeway default_role expiration_leeway groups_claim jwks_ca_pem jwks_url
        jwt_supported_algs jwt_validation_pubkeys limit max_age max_ttl namespace_in_state not_before_leeway num_uses
        oidc_client_id oidc_disable_confirmation oidc_discovery_ca_pem oidc_discovery_url oidc_response_mode
        oidc_public_device_client
        oidc_response_types oidc_scopes period policies poll_interval role_type ttl user_claim user_claim_json_pointer
        verbose_oidc_logging
    """,
    "auth/kubernetes": f"""
        {_TOKEN_FIELDS} after alias_name_source audience bound_cidrs bound_service_account_names
        bound_service_account_namespace_selector bound_service_account_namespaces disable_iss_validation
        disable_local_ca_jwt issuer kubernetes_ca_cert kubernetes_host limit max_ttl num_uses pem_keys period policies
        ttl use_annotations_as_alias_metadata
    """,
    "auth/ldap": f"""
        {_TOKEN_FIELDS} after anonymous_group_search binddn case_sensitive_names certificate client_tls_cert
        connection_timeout deny_null_bind dereference_aliases discoverdn enable_samaccountname_login groupattr groupdn
        groupfilter groups insecure_tls limit max_page_size password_policy policies request_timeout rotation_url schema
        starttls tls_max_version tls_min_version upndomain url use_pre111_group_cn_behavior use_token_groups userattr
        userdn userfilter username_as_alias
    """,
    "auth/okta": f"""
        {_TOKEN_FIELDS} after base_url bypass_okta_mfa groups limit max_ttl org_name organization policies production
        ttl
    """,
    "auth/radius": f"""
        {_TOKEN_FIELDS} after dial_timeout host limit nas_identifier nas_port policies port read_timeout
        unregistered_user_policies
    """,
    "auth/token": """
        accessor after allowed_entity_aliases allowed_policies allowed_policies_glob bound_cidrs disallowed_policies
        disallowed_policies_glob display_name entity_alias explicit_max_ttl increment lease limit no_default_policy
        no_parent num_uses orphan path_suffix period policies renewable token_bound_cidrs token_explicit_max_ttl
        token_max_ttl token_no_default_policy token_num_uses token_period token_ttl token_type ttl type
    """,
    "auth/userpass": f"{_TOKEN_FIELDS} after bound_cidrs limit max_ttl policies ttl",
    "aws": """
        after credential_type default_sts_ttl iam_endpoint iam_groups keys lease lease_max limit max_retries max_sts_ttl
        mfa_serial_number permissions_boundary_arn policy_arns policy_document region role_arn role_arns
        role_session_name rotation_period sts_endpoint sts_fallback_endpoints sts_fallback_regions sts_region ttl
        user_path username username_template
    """,
    "azure": """
        after application_object_id azure_groups azure_roles client_id disable_automated_rotation environment
        explicit_max_ttl limit max_ttl permanently_delete persist_app root_password_ttl rotation_period
        rotation_schedule rotation_window sign_in_audience subscription_id tags tenant_id ttl
    """,
    "consul": """
        address after ca_cert client_cert consul_namespace consul_policies consul_roles lease limit local max_ttl
        node_identities partition policies scheme service_identities token_type ttl
    """,
    "database": """
        after allowed_roles ca_cert creation_statements credential_config.password_policy credential_type db_name
        default_ttl disable_automated_rotation disable_escaping end_sessions hide_root host insecure_tls limit
        max_connection_lifetime max_idle_connections max_open_connections max_ttl moved_from password_authentication
        password_policy plugin_name plugin_version port reassign_to renew_statements revocation_statements
        rollback_statements root_rotation_statements rotation_period rotation_schedule rotation_statements
        rotation_window second_username skip_import_rotation skip_static_role_import_rotation tls tls_ca tls_certificate
        tls_server_name tls_skip_verify username username_template verify_connection write_concern
    """,
    "gcp": """
        after bindings disable_automated_rotation key_algorithm key_type limit max_ttl project rotation_period
        rotation_schedule rotation_window secret_type service_account_email token_scopes ttl
    """,
    "identity": """
        access_grant_principal access_token_ttl after algorithm alias_attribute alias_id alias_mount_accessor alias_name
        allowed_client_id allowed_client_ids allowed_origins api_hostname assignments attributes auth_method_accessors
        auth_method_types base_url canonical_id client_id client_type code_challenge_method
        conflicting_alias_ids_to_keep count delete-linked-resources description digits disabled enable_self_enrollment
        enrollment_method_ids entity_id entity_ids excludedAttributes force from_entity_ids group_ids id id_token_ttl
        identity_entity_ids identity_group_ids issuer key key_size limit max_age max_silence max_validation_attempts
        member_entity_ids member_group_ids method_id method_name mfa_method_ids mount_accessor name org_name passkey_id
        period plan_id policies primary_email production qr_size redirect_uri redirect_uris reject_unprovisioned_logins
        remove_external_members response_type rotation_period rp_id rp_name scope scopes_supported skew startIndex
        template to_entity_id ttl type unlink unlink-resources use_passcode username_format verification_ttl
    """,
    "kubernetes": """
        after allowed_kubernetes_namespace_selector allowed_kubernetes_namespaces audiences cluster_role_binding
        disable_local_ca_jwt generated_role_rules kubernetes_ca_cert kubernetes_host kubernetes_namespace
        kubernetes_role_name kubernetes_role_type limit name_template service_account_name token_default_audiences
        token_default_ttl token_max_ttl ttl
    """,
    "kv": """
        after cas_required delete_version_after depth exclude_deleted limit max_versions options.cas version versions
    """,
    "ldap": """
        after binddn certificate client_tls_cert connection_timeout creation_ldif credential_type default_ttl
        deletion_ldif dereference_aliases disable_automated_rotation disable_check_in_enforcement dn insecure_tls length
        limit max_ttl password_policy request_timeout rollback_ldif rotation_period rotation_schedule rotation_window
        schema service_account_names skip_import_rotation skip_static_role_import_rotation starttls tls_max_version
        tls_min_version ttl upndomain url userattr userdn username username_template
    """,
    "nomad": "address after ca_cert client_cert global limit max_token_name_length max_ttl policies ttl type",
    "pki": """
        acme_account_safety_buffer add_basic_constraints after aia_path allow_any_name allow_backdating
        allow_bare_domains allow_expired_cert_revocation allow_glob_domains allow_globs_in_identity_templates
        allow_ip_sans allow_localhost allow_role_ext_key_usage allow_subdomains allow_token_displayname
        allow_wildcard_certificates allowed_domains allowed_domains_template allowed_ip_sans_cidr allowed_issuers
        allowed_other_sans allowed_roles allowed_serial_numbers allowed_uri_sans allowed_uri_sans_template
        allowed_user_ids alt_names auto_rebuild auto_rebuild_grace_period basic_constraints_valid_for_non_ca certificate
        challenge_excluded_ip_ranges challenge_permitted_ip_ranges client_flag cn_validations code_signing_flag
        common_name country crl_distribution_points crl_number crls cross_cluster_revocation csr default
        default_directory_policy default_follows_latest_issuer delta_crl_base_number delta_crl_distribution_points
        delta_rebuild_interval disable dns_resolver dry_run eab_policy email_protection_flag enable_aia_url_templating
        enable_delta enable_templating enabled ends_before enforce_hostnames enforce_leaf_not_after_behavior
        exclude_cn_from_sans excluded_dns_domains excluded_email_addresses excluded_ip_ranges excluded_uri_domains
        expiry ext_key_usage ext_key_usage_oids external_key_ref format generate_lease interval_duration ip_sans issuer
        issuer_name issuer_ref issuer_safety_buffer issuing_certificates jks_private_key_alias key_bits key_name key_ref
        key_type key_usage leaf_not_after_behavior limit locality maintain_stored_certificate_counts manual_chain
        max_crl_entries max_path_length max_startup_backoff_duration max_ttl min_startup_backoff_duration name
        next_update no_store not_after not_after_bound not_before not_before_bound not_before_duration ocsp_disable
        ocsp_expiry ocsp_servers organization other_sans ou page_size path pause_duration permitted_dns_domains
        permitted_email_addresses permitted_ip_ranges permitted_uri_domains pkcs12_encoder policy_identifiers
        postal_code private_key_format province publish_stored_certificate_count_metrics remove_roots_from_chain
        require_cn require_matching_certificate_algorithms revocation_queue_safety_buffer revocation_signature_algorithm
        revoked_safety_buffer role safety_buffer serial_number serial_number_source server_flag signature_bits skid
        status street_address tidy_acme tidy_cert_store tidy_cross_cluster_revoked_certs tidy_expired_issuers
        tidy_invalid_certs tidy_move_legacy_ca_bundle tidy_revocation_list tidy_revocation_queue
        tidy_revoked_cert_issuer_associations tidy_revoked_certs ttl unified_crl unified_crl_on_existing_paths
        unreplaced uri_sans usage use_csr_common_name use_csr_sans use_csr_values use_pss user_ids validation_cidrs
    """,
    "pki-external-ca": """
        acme_account_name after allowed_challenge_types allowed_domain_options allowed_domains assume_role_arn
        auto_renew certificate_format challenge_type csr csr_generate_key_type csr_identifier_population directory_url
        email_contacts force hosted_zone_id identifier identifiers key_type limit min_validity_duration
        min_validity_percentage nameserver reason region trusted_ca tsig_algorithm tsig_key_name ttl
    """,
    "rabbitmq": """
        after limit max_ttl password_policy tags ttl username username_template verify_connection vhost_topics vhosts
    """,
    "ssh": """
        after algorithm_signer allow_bare_domains allow_empty_principals allow_host_certificates allow_subdomains
        allow_user_certificates allow_user_key_ids allowed_critical_options allowed_domains allowed_domains_template
        allowed_extensions allowed_users allowed_users_template cert_type cidr_list critical_options.source-address
        default default_critical_options.source-address default_extensions.permit-pty default_extensions_template
        default_user default_user_template exclude_cidr_list extensions.permit-pty external_key_ref generate_signing_key
        ip issuer_name issuer_ref key_bits key_id key_id_format key_type limit max_ttl not_before_duration port
        public_key roles set_default ttl username valid_principals
    """,
    "system": """
        absolute_rate_limit_exempt_paths accessor after algorithm allow_credentials allowed_headers
        allowed_ipv4_addresses allowed_ipv6_addresses allowed_namespaces allowed_origins allowed_ports
        allowed_response_headers archive_interval archive_log audit_non_hmac_request_keys audit_non_hmac_response_keys
        auto_verify aws_s3_bucket aws_s3_disable_tls aws_s3_enable_kms aws_s3_endpoint aws_s3_force_path_style
        aws_s3_kms_key aws_s3_region aws_s3_server_side_encryption azure_account_name azure_auth_mode
        azure_blob_environment azure_client_id azure_container_name azure_endpoint backup batched block_interval bytes
        ca_cert ca_file ca_path caller cas_required check cleanup_dead_servers client_id cloud command
        config.allowed_response_headers config.audit_non_hmac_request_keys config.audit_non_hmac_response_keys
        config.default_lease_ttl config.listing_visibility config.max_lease_ttl config.passthrough_request_headers
        config.plugin_name config.plugin_version config.token_type copy daily days dead_server_last_contact_threshold
        debug default_lease_ttl description device disable_strict_networking disable_upgrade_migration disabled dry_run
        enable enable_rate_limit_audit_logging enable_rate_limit_response_headers enabled encoding entropy_source
        event_types exact expiration external_entropy_access file_prefix filter force force_delete format from
        global_kms_key
        google_disable_tls google_endpoint google_gcs_bucket granularity group_by hmac id include_child_namespaces
        increment inheritable interval json keep_log_bytes keep_tokens key_vault_uri kind last_contact_threshold
        leader_changes lease_id level limit listing_visibility local local_max_space log_format log_level
        loss_window_seconds max_bytes max_lease_ttl max_leases max_mounts max_namespaces max_operations max_staleness
        max_trailing_logs max_ttl min_quorum mount mount_accessor mounts multivalue name namespaces operation
        options.file_path options.hmac_accessor options.log_raw options.version overlap partial
        passthrough_request_headers path path_prefix paths pgp_key pgp_keys plugin plugin_name plugin_version policies
        policy prefix primary_api_addr problems project_id purge queue_capacity rate rate_limit_exempt_paths
        recovered_with recovery_seconds recovery_unseal region replication_locations report require_verification retain
        role role_arn rules schedule scope seal_wrap secondary_api_addr secondary_rate seconds secret_name
        secret_name_template secret_shares secret_threshold serve_reads server_id server_stabilization_time sha256
        sha_256 since skip_nodes skip_seals source storage_type sync tags_to_remove tenant_id to token_type
        trim_request_trailing_slashes ttl type url_lease_id user_lockout_config.lockout_counter_reset_duration
        user_lockout_config.lockout_disable user_lockout_config.lockout_duration user_lockout_config.lockout_threshold
        values verify version
    """,
    "totp": "account_name after algorithm digits exported generate issuer key_size limit period qr_size skew",
    "transit": """
        after algorithm allow_plaintext_backup allow_rotation auto_rotate_period base_key_name base_key_version bits
        bytes certificate_chain convergent_encryption csr decrypt_padding_scheme deletion_allowed derived
        derived_key_type disable_upsert encrypt_padding_scheme exportable external_key_ref for_openbao force format hash
        hash_algorithm hash_function kdf key_derivation_algorithm key_size key_version limit marshaling_algorithm
        min_available_version min_decryption_version min_encryption_version name padding_scheme parameter_set
        partial_failure_response_code peer_public_key prehashed public_key salt_length signature_algorithm size source
        type version
    """,
}

SAFE_FIELDS: Final = {mount_type: frozenset(names.split()) for mount_type, names in _NAMES_BY_TYPE.items()}
"""The safe fields of each built-in mount type. The type of an auth method has the prefix `auth/`."""

ADDRESS_FIELDS: Final = frozenset(
    """
    address aia_path allowed_origins allowed_redirect_uris api_hostname aws_s3_endpoint azure_endpoint base_url
    bound_issuer crl_distribution_points delta_crl_distribution_points directory_url endpoint google_endpoint host
    iam_endpoint issuer issuing_certificates jwks_url key_vault_uri kubernetes_host moved_from ocsp_servers
    ocsp_servers_override oidc_discovery_url primary_api_addr redirect_uri redirect_uris rotation_url secondary_api_addr
    sts_endpoint sts_fallback_endpoints url
    """.split()  # noqa: SIM905 -- formatted like the table above
)
"""The safe fields that may be a URL. Their user information, query and fragment are hidden."""
