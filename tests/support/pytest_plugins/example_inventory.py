"""Which test runs each example of the manual, or why none does. An example is an `sh`, `console` or `python` block.

A key is a page below `docs`, without `.md`. `PAGE: FRAGMENT` selects the examples that contain the fragment, and `PAGE`
alone all others. Keys quote only code, so an edit of the prose or a heading changes nothing here.

`tests/examples/test_inventory.py` fails for an example without a key, and for a key without an example.
`pytest_plugins/examples.py` fails a test of `RUN` that has skipped one of its examples.
"""

from collections.abc import Iterable

from support.harness.manual import PROJECT, Block, read_blocks

EXAMPLE_LANGUAGES = frozenset({"console", "python", "sh"})

_KEYS_BY_FILE = {
    "compat/test_hvac_gcp.py": {
        "test_auth_method_documentation_examples_run_unmodified": ["reference/auth/gcp"],
        "test_secrets_engine_documentation_examples_run_unmodified": ["reference/engines/gcp"],
    },
    "compat/test_hvac_ldap_secrets.py": {
        "test_ldap_engine_documentation_examples_run_unmodified": ["reference/engines/ldap"],
    },
    "compat/test_import.py": {
        "TestOpenBao::test_commands_in_the_import_guide_run_unmodified": ["operations/import"],
    },
    "compat/test_openssh.py": {
        "test_documented_certificates_open_a_terminal": ["reference/engines/ssh"],
        "test_sshd_accepts_logins_throughout_the_documented_rotation": [
            "reference/engines/ssh: ssh/issuer",
            "reference/engines/ssh: default=new",
        ],
    },
    "deploy/test_install_script.py": {
        "test_manual_steps_start_the_node_without_the_script": ["reference/installation: systemd-sysusers"],
    },
    "deploy/test_new_cluster.py": {
        "test_page_leads_from_empty_hosts_to_a_finished_checklist": [
            "operations/new-cluster",
            "operations/rolling-restart: systemctl reboot",
        ],
        "test_recover_page_replaces_one_lost_host_and_then_all": ["operations/recover"],
    },
    "deploy/test_supervision.py": {
        "test_backup_timer_works_as_printed_and_retries_without_accumulating_snapshots": [
            "operations/backup-and-restore: strongroom-backup.timer"
        ],
    },
    "deploy/test_upgrade.py": {
        "test_upgrade_rollback_and_new_root_ca_lose_no_write_and_fail_no_retrying_client": [
            "operations/install: /opt/strongroom/",
            "operations/root-ca",
            "operations/upgrade",
        ],
    },
    "examples/test_auth_methods.py": {
        "test_approle_logs_in_with_the_unwrapped_secret_id": ["reference/auth/approle"],
        "test_aws_role_logs_in": ["reference/auth/aws"],
        "test_client_certificate_logs_in": ["reference/auth/cert"],
        "test_github_team_member_logs_in": ["reference/auth/github"],
        "test_ldap_group_member_logs_in_and_a_trial_login_names_the_policies": [
            "reference/auth/ldap",
            "operations/web-ui",
        ],
        "test_oidc_logs_in_with_a_browser_a_device_code_and_each_providers_configuration": ["reference/auth/jwt"],
        "test_okta_group_member_logs_in": ["reference/auth/okta"],
        "test_radius_user_logs_in": ["reference/auth/radius"],
        "test_userpass_user_logs_in": ["reference/auth/userpass"],
    },
    "examples/test_encryption.py": {
        "test_first_examples_print_their_values_with_the_policy_of_each_mode": ["developers/encryption"],
        "test_node_reads_and_writes_the_format": ["developers/encryption: transit.mjs"],
        "test_django_connects_with_each_user_that_the_agent_renders": ["developers/encryption: pg_service"],
        "test_jwts_verify_with_pyjwt_after_a_rotation": ["developers/encryption: sign_jwt"],
        "test_age_restores_a_dump_and_a_directory": [
            "developers/encryption: age-keygen",
            "developers/encryption: age -",
        ],
        "test_sops_decrypts_a_file_only_at_the_allowed_server": ["developers/encryption: sops"],
    },
    "examples/test_encrypted_columns.py": {
        "test_sqlalchemy_and_django_serve_through_a_failover_an_outage_and_the_life_of_a_key": [
            "developers/encryption: EncryptedEmail",
            "developers/encryption: vault.credentials",
            "developers/encryption: /rotate",
            "developers/encryption: rewrap_patients",
            "developers/encryption: min_decryption_version",
            "developers/encryption: soft-delete",
        ],
    },
    "examples/test_engines.py": {
        "test_aws_user_has_the_roles_policy_and_a_key_that_signs": ["reference/engines/aws"],
        "test_identity_token_verifies_and_has_the_templates_claim": ["reference/engines/identity-oidc"],
        "test_mongodb_user_reads_the_database_and_the_root_password_is_rotated": ["reference/engines/database-mongodb"],
        "test_nomad_token_has_the_roles_policy": ["reference/engines/nomad"],
        "test_oidc_provider_logs_a_user_in_to_the_client": ["reference/engines/identity-oidc: oidc/client"],
        "test_rabbitmq_user_has_the_roles_permissions_until_its_lease_is_revoked": [
            "reference/engines/rabbitmq",
            "concepts/tokens-and-leases: lease renew",
        ],
        "test_ssh_and_pki_use_the_keys_in_an_hsm": ["reference/external-keys", "reference/engines/pki: generate/kms"],
        "test_totp_validates_an_apps_code_and_generates_codes_for_an_imported_key": ["reference/engines/totp"],
        "test_transit_batch_is_rewrapped_and_a_data_key_decrypts_to_itself": [
            "reference/engines/transit: batch_input",
            "reference/engines/transit: datakey",
        ],
        "test_transit_value_of_any_length_decrypts_to_itself": ["reference/engines/transit"],
    },
    "examples/test_operations.py": {
        "test_backups_are_scheduled_and_return_a_secret_by_undo_restore_and_recovery": [
            "operations/backup-and-restore",
            "operations/disaster-recovery",
            "operations/initialize: recovery/init",
            "operations/upgrade: config.format",
        ],
        "test_restore_prints_the_report_of_the_example": ["operations/backup-and-restore: monday.snap"],
        "test_restore_after_an_intrusion_removes_the_intruders_access_and_revives_no_credential": [
            "operations/backup-and-restore: evidence.snap",
            "operations/backup-and-restore: auth disable backdoor",
            "operations/backup-and-restore: auth/token/accessors",
        ],
        "test_cluster_grows_is_verified_restarted_and_shrinks": [
            "operations/corruption",
            "operations/health",
            "operations/initialize: -recovery-shares",
            "operations/nodes",
            "operations/rolling-restart",
        ],
        "test_openbao_is_taken_over_activated_and_handed_back": ["moving", "moving-back"],
        "test_shamir_node_is_initialized_rekeyed_twice_and_unsealed_with_the_latest_keys": [
            "operations/configure",
            "operations/initialize",
            "operations/key-rotation",
            "operations/recover: operator unseal",
            "troubleshooting/compromised-node: rekey",
        ],
        "test_sites_are_relinked_switch_over_and_fail_back_after_a_disaster": [
            "operations/site-failover",
            "troubleshooting/compromised-node",
        ],
        "test_tools_for_a_mistake_name_its_author_and_print_their_plans": ["operations/recover: kv undo"],
    },
    "examples/test_reference.py": {
        "test_size_estimate_is_the_one_on_the_page": ["size"],
        "test_change_reaches_a_watch_and_a_subscription_and_a_test_event_reaches_a_webhook": [
            "reference/events",
            "reference/watch",
            "reference/webhooks",
        ],
        "test_generated_agent_configuration_and_the_proxy_deliver_a_secret": ["reference/agent", "reference/proxy"],
        "test_kv_secret_is_readable_in_a_new_mount_and_after_an_upgrade": ["reference/engines/kv"],
        "test_pki_keystore_opens_with_the_default_password": ["reference/engines/pki: pkcs12_bundle"],
        "test_pki_describes_its_api_offers_acme_and_signs_for_listeners": [
            "reference/api/README",
            "reference/engines/pki",
        ],
        "test_plugin_is_mounted_upgraded_by_a_pin_and_offered_to_a_namespace": ["reference/plugins"],
        "test_program_gets_static_secrets_and_a_database_user_that_is_then_dropped": ["operations/run"],
        "test_python_client_reads_a_secret_with_an_inline_login": ["reference/inline-auth"],
        "test_quotas_reject_a_burst_of_logins_and_of_reads": ["reference/limits"],
        "test_credentials_of_a_teams_role_are_revoked": ["reference/teams"],
        "test_scim_token_creates_a_user_and_its_role_issues_no_second_token": ["reference/scim"],
        "test_tools_find_secrets_files_accesses_and_lease_owners": [
            "operations/access-tools: audit find",
            "operations/audit-logging",
            "operations/install",
            "operations/rolling-restart: needrestart",
            "operations/secret-tools: kv find",
            "operations/secret-tools: kv import",
            "operations/usage-tools: lease owners",
        ],
    },
    "interop/terraform/test_teams_changes.py": {
        "test_existing_external_group_keeps_its_members_and_policies": ["reference/teams: terraform import"],
    },
    "interop/test_short_lived_credentials.py": {
        "test_documented_commands_keep_terraforms_state_in_minio": ["operations/short-lived-credentials"],
    },
    "interop/test_consul_engine.py": {
        "test_documented_example_runs_as_printed": ["reference/engines/consul"],
    },
    "interop/test_database_redis.py": {
        "test_the_manual_example_runs_as_printed": ["reference/engines/database-redis"],
    },
    "interop/test_kubernetes_engine.py": {
        "test_manual_examples_run_as_printed": ["reference/engines/kubernetes"],
    },
    "node/engines/azure/test_clients.py": {
        "test_documented_commands_and_hvac_work_against_a_server": ["reference/auth/azure", "reference/engines/azure"],
    },
    "node/manual/test_developer_pages.py": {
        "test_administrators_replace_the_root_token_and_a_user_gets_only_their_team": ["operations/administrators"],
        "test_application_reads_its_secret_with_curl_python_node_and_run_and_cannot_write_it": [
            "developers/any-language"
        ],
        "test_created_token_is_revoked_and_a_login_from_another_network_is_rejected": ["concepts/tokens-and-leases"],
        "test_developer_logs_in_at_the_prompt_and_the_token_is_invalid_after_logging_out": ["developers/log-in"],
        "test_files_return_unchanged_passwords_are_generated_and_the_secret_is_erased": ["developers/secrets"],
        "test_local_server_leaves_the_stored_token_and_forgets_its_data": ["developers/local-development"],
        "test_rotated_key_replaces_only_its_own_value": ["developers/rotation"],
        "test_wrapped_secret_is_unwrapped_only_once": ["concepts/tokens-and-leases: -wrap-ttl"],
    },
    "node/namespaces/test_manual.py": {
        "test_examples_in_the_namespaces_reference_page_run_successfully": ["reference/namespaces"],
    },
    "node/sync/test_clients.py": {
        "test_documented_example_runs_unchanged": ["reference/secret-sync"],
    },
    "node/system/kv_tools/test_cluster.py": {
        "test_documented_examples_run_unchanged": ["operations/secret-tools"],
    },
    "node/usage/test_manual.py": {
        "test_usage_manual_examples_run_as_printed": ["operations/access-tools", "operations/usage-tools", "policies"],
    },
    "packaging/test_plugins.py": {
        "test_plugins_of_an_installed_package_work_on_three_nodes": ["writing-an-engine"],
    },
    "packaging/test_task_pages.py": {
        "test_github_actions_job_reads_a_secret": ["operations/github-actions"],
        "test_gitlab_job_reads_a_secret_and_a_merge_request_is_rejected": ["operations/github-actions: auth/gitlab"],
        "test_leaked_secret_is_replaced_and_the_token_revoked": ["troubleshooting/leaked-secret"],
        "test_lost_administrator_logs_in_again": ["troubleshooting/lost-root-token"],
        "test_lost_nodes_are_recovered_from_a_snapshot": ["operations/recover: $BACKUP"],
        "test_nginx_serves_the_certificate_that_the_agent_renews": ["operations/agent-certificates"],
        "test_only_the_expected_service_is_accepted_with_mutual_tls": ["operations/mutual-tls"],
        "test_permission_denied_prints_the_missing_rule": ["troubleshooting/permission-denied"],
        "test_person_who_left_loses_their_tokens": ["troubleshooting/person-left"],
        "test_pod_reads_a_secret": ["operations/kubernetes"],
    },
    "packaging/test_tutorials.py": {
        "test_readme_reads_a_secret_from_the_shell_and_from_python": ["../README", "reference/python-client"],
    },
}
RUN = {f"{file}::{test}": keys for file, tests in _KEYS_BY_FILE.items() for test, keys in tests.items()} | {
    f"packaging/test_tutorials.py::test_{page.stem.replace('-', '_')}_tutorial_runs_as_printed": [
        f"tutorials/{page.stem}"
    ]
    for page in (PROJECT / "docs/tutorials").glob("*.md")
}
"""The tests that run their examples as steps of `harness/manual.py`."""

RUN_OTHERWISE = {
    "client/test_retry_after.py": ["reference/api-errors"],
    "deploy/test_incidents.py": ["operations/failover-drills"],
    "deploy/test_package.py": ["operations/install: dpkg -i", "operations/install: strongroom-unpacked"],
    "deploy/test_supervision.py": ["operations/configure: strongroom-diagnose"],
    "interop/takeover/cutover/test_catch_up.py": ["moving: -catch-up"],
    "interop/takeover/storages/test_storages.py": ["reference/takeover"],
    "jobs/test_audit.py": ["operations/audit-logging: audit verify"],
    "jobs/test_proxy_outage.py": ["reference/proxy: strongroom run"],
    "packaging/test_install.py": [
        "operations/install: pip install",
        "reference/installation: -m venv",
        "reference/installation: .whl[backup,gcp]",
    ],
    "packaging/test_plugins.py": ["writing-an-engine: import msgspec"],
}
"""The files that read their examples from the page, but run them by their own means, or not always. No plugin checks these."""

NOT_RUN = {
    "../README: make demo": "`.ci/run` calls these targets itself, and `make test` would start the tests within a test",
    "concepts/threat-model: pytest": "It would start other tests within a test",
    "operations/health: journalctl": "It only prints the state and the log of the unit, so it has no result to check",
    "operations/health: WARNING": "Sample output for faults that last up to 20 days. `deploy/test_incidents.py` causes faults",
    "operations/install: make package": "The tests build one package for all of them, with the module that this target calls",
    "operations/short-lived-credentials: plugin register": "It needs the binaries of two plugins that others publish",
    "reference/engines/database-plugins": "It needs Oracle's database and plugin, for which there is no server or fake",
    "reference/engines/pki: certbot": (
        "certbot is no dependency, and would prompt for how to prove the name."
        " `compat/test_acme_clients.py` runs it with more flags"
    ),
    "reference/upgrades: /opt/strongroom": "`pip wheel` needs the package index, which the tests' hosts cannot reach",
    "reference/upgrades: helm upgrade": "It needs a Kubernetes cluster that runs pods. The tests have only an API server",
}


def list_keys() -> list[str]:
    return [*(key for keys in (*RUN.values(), *RUN_OTHERWISE.values()) for key in keys), *NOT_RUN]


def list_assigned_examples(keys: Iterable[str]) -> list[Block]:
    """Return the examples that the keys select."""
    examples = []
    for key in keys:
        page, _, fragment = key.partition(": ")
        blocks = [block for block in read_blocks(PROJECT / f"docs/{page}.md") if block.language in EXAMPLE_LANGUAGES]
        if fragment:
            examples += [block for block in blocks if fragment in block.text]
        else:
            fragments = [other.partition(": ")[2] for other in list_keys() if other.startswith(f"{page}: ")]
            examples += [block for block in blocks if not any(other in block.text for other in fragments)]
    return examples
