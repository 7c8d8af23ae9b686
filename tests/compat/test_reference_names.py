"""Each CLI flag, configuration key and policy key of Vault 1.19 and OpenBao 2.7 works, or has a recorded decision.

Keys are compared by name, without their block. `tests/interop/test_cli_flags.py` checks the recordings of the binaries.
"""

import dataclasses

from support.suites.reference_names import HCL_KEYS, REFERENCES, list_commands, load_recording

from strongroom_node.agent.config import connections, methods, templates
from strongroom_node.agent.config import schema as agent_schema
from strongroom_node.cli.flags import BOOLEAN_KINDS
from strongroom_node.config import audit, availability, listener, load, plugins, schema, seal, storage, telemetry
from strongroom_node.config.decode import build_dataclass_readers
from strongroom_node.config.initialize.stanza import FIELD_TYPES
from strongroom_node.policy import conditions, parse

FLAGS_WITHOUT_EFFECT = {
    "Vault Enterprise only.": "disable-upgrade-migration",
    "Nodes are not discovered through Consul.": "consul-auto consul-service",
    "`debug` collects profiles, and `operator migrate` logs nothing.": "pprof-dump-dir log-level",
    "A namespace has no seal of its own.": "key-shares key-threshold pgp-keys seal",
    "Plugins are not downloaded.": "oci",
}
"""Flags that are rejected by name or cause a warning, by reason."""

KEYS_WITHOUT_EFFECT = {
    "It tunes or debugs a component that we lack, and does not decide who may read or write.": """
        cache_size detect_deadlocks disable_cache disable_indexing disable_printable_check disable_request_limiter
        disable_sealwrap disable_sentinel_trace enable_post_unseal_trace experiments imprecise_lease_role_tracking
        license_path log_requests_level post_unseal_trace_directory purpose""",
    "It grants access, so ignoring it only denies.": """
        administrative_namespace_path allow_unauthenticated_workflows introspection_endpoint
        unsafe_cross_namespace_identity unsafe_relative_paths
        x_forwarded_for_client_cert_keep_not_forwarded x_forwarded_for_client_cert_keep_unauthorized""",
    "It avoids stale reads, and a standby's reads are always current.": """
        consistency_fallback_behavior consistency_max_index_wait consistency_missing_header_forward
        disable_performance_standby disable_standby_reads""",
    "The cluster port is required, and always uses mutual TLS 1.3.": "cluster_cipher_suites disable_clustering",
    "Plugins are not downloaded.": """
        binary_name image plugin_auto_download plugin_download_behavior plugin_download_max_size""",
    "A listener uses only HTTP-01, and one CA.": """
        tls_acme_alpn_challenge_port tls_acme_disable_alpn_challenge tls_acme_test_ca_directory""",
}
"""Server settings that cause a warning with their name, by reason. The ignored `telemetry` sinks need no decision."""

OTHER_KEYS = {
    "The CLI's own configuration file, which `config/token_helper.py` reads.": "token_helper",
    "The agent's internal list of its `template` blocks.": "templates",
    "The inputs of OpenBao's workflows, which are not implemented.": "allowed_values default deprecated query required",
    "Nomad's API client, which is linked into Vault.": """
        access_mode attachment_mode capability capacity_max capacity_min clone_id context create_index create_time
        disabled_task_drivers enabled_task_drivers external_id fail_on_error items modify_index modify_time
        mount_options parameters plugin_id preferred priority secrets segments snapshot_id topology_request""",
    "Vault's `cloud` stanza links it to HashiCorp's service. It causes the warning for an unknown key.": """
        client_id client_secret cloud enable_api_capability enable_passthrough_capability resource_id""",
}
"""Keys that no table of settings declares, by reason."""

STORAGE_PARAMETERS = {
    "file": "path",
    "raft": """
        auto_join auto_join_port auto_join_scheme autopilot_reconcile_interval autopilot_redundancy_zone
        autopilot_update_interval autopilot_upgrade_version leader_api_addr leader_ca_cert leader_ca_cert_file
        leader_client_cert leader_client_cert_file leader_client_key leader_client_key_file leader_tls_servername
        max_entry_size max_mount_and_namespace_table_entry_size max_transaction_size node_id path performance_multiplier
        raft_log_verification_interval raft_log_verifier_enabled raft_wal retry_join retry_join_as_non_voter
        snapshot_interval snapshot_threshold trailing_logs""",
    "postgresql": """
        connection_url ha_enabled ha_table max_connect_retries max_idle_connections max_parallel skip_create_table table
        transaction_max_parallel""",
    "mysql": """
        address database ha_enabled lock_table max_connection_lifetime max_idle_connections max_parallel password
        plaintext_connection_allowed plaintext_credentials_transmission table tls_ca_file username""",
    "consul": """
        address check_timeout consistency_mode disable_registration lock_wait_time max_parallel path scheme service
        service_address service_meta service_tags session_ttl tls_ca_file tls_cert_file tls_key_file tls_min_version
        tls_skip_verify token""",
}
COMMON_SEAL_PARAMETERS = """
    disabled health_check_enabled health_check_interval health_check_interval_unhealthy health_check_timeout"""
SEAL_PARAMETERS = {
    "awskms": """
        access_key endpoint kms_key_id region role_arn role_session_name secret_key session_token shared_creds_filename
        shared_creds_profile web_identity_token_file""",
    "azurekeyvault": "client_id client_secret environment key_name resource tenant_id vault_name",
    "gcpckms": "credentials crypto_key key_ring project region",
    "pkcs11": """
        default_hmac_key_label default_key_label disable_software_encryption force_rw_session generate_key hmac_key_id
        hmac_key_label hmac_mechanism key_id key_label lib max_parallel mechanism pin rsa_encrypt_local rsa_oaep_hash
        slot token_label""",
    "static": "current_key current_key_id previous_key previous_key_id",
    "transit": """
        address disable_renewal key_id_prefix key_name mount_path namespace tls_ca_cert tls_client_cert tls_client_key
        tls_server_name tls_skip_verify token""",
}
"""The references read storages and seals from string maps, which the recordings of the binaries do not show.

Sources: the manual of Vault 1.19, and the manual and source of OpenBao's main branch after 2.6.2.
"""

STANZA_PARAMETERS_WITHOUT_EFFECT = {
    "Fixed limits apply, and the warning states them.": """
        max_mount_and_namespace_table_entry_size max_transaction_size""",
    "It tunes a component that we lack, and does not decide who may read or write.": """
        autopilot_reconcile_interval lock_wait_time max_connection_lifetime max_idle_connections max_parallel
        raft_log_verification_interval raft_log_verifier_enabled raft_wal snapshot_interval transaction_max_parallel""",
    "Vault Enterprise only.": "autopilot_redundancy_zone autopilot_upgrade_version",
    "The lock has a table of our own.": "ha_table lock_table",
    "Consul holds only the lock and the service, and no data.": "consistency_mode",
    "One revision of the manual has this name for `plaintext_connection_allowed`, which only silences a warning.": """
        plaintext_credentials_transmission""",
    "It tunes OpenBao's periodic check of the seal.": """
        health_check_enabled health_check_interval health_check_interval_unhealthy health_check_timeout""",
}
"""Parameters that cause a warning with their name, by reason. The PKCS#11 seal has its own reasons in its settings."""

NESTED_BLOCKS = {"api_proxy", "auto_auth", "cache", "options", "persist", "retry", "sinks", "template_config", "vault"}
"""Blocks that a decoder names itself, instead of listing them in a table."""


def list_decided(decisions):
    return {name for names in decisions.values() for name in names.split()}


def list_declared_keys():
    """Return the keys that the server, the agent and policies accept."""
    agent_classes = [value for value in vars(agent_schema).values() if dataclasses.is_dataclass(value)]
    classes = [listener.ListenerConfig, *listener._NESTED_BLOCKS.values(), telemetry.TelemetryConfig, *agent_classes]
    return NESTED_BLOCKS.union(
        *map(build_dataclass_readers, classes),
        *(schema.SCALARS, load._BLOCK_NAMES, load._LOCKOUT_PARAMETERS, listener._NESTED_BLOCKS),
        *methods.METHODS.values(),
        *(audit.READERS, plugins.PARAMETERS, FIELD_TYPES),
        *(connections._API_BLOCKS, connections._API_BLOCK_PARAMETERS, connections._RETRY_PARAMETERS),
        *(templates._TEMPLATE_READERS, templates._WAIT_PARAMETERS),
        *(
            parse._TOP_KEYS,
            parse._PATH_KEYS,
            conditions._GROUP_KEYS,
            conditions._FACTOR_KEYS,
            conditions._IDENTITY_KEYS,
        ),
    )


def list_reference_keys():
    return {key for reference in REFERENCES for key in load_recording(reference)[HCL_KEYS]}


def test_every_key_of_the_references_is_declared_or_has_a_decision():
    assert len(list_reference_keys()) > 250
    assert list_reference_keys() - list_declared_keys() - list_decided(OTHER_KEYS) == set()
    assert list_decided(OTHER_KEYS) <= list_reference_keys()


def test_every_setting_without_effect_has_a_decision():
    ignored = {
        *availability.IGNORED_SETTINGS,
        *(key for key in listener._READERS if key.startswith(availability.IGNORED_LISTENER_PREFIXES)),
        *(key for key, parameter in plugins.PARAMETERS.items() if parameter.description is None),
    }
    assert ignored & list_reference_keys() == list_decided(KEYS_WITHOUT_EFFECT)


def list_effective_storage_parameters(kind):
    if kind == "raft":
        fields = (*dataclasses.fields(storage.RaftConfig), *dataclasses.fields(storage.RetryJoin))
        return {field.name for field in fields if not field.name.startswith(availability.IGNORED_RAFT_PREFIXES)}
    return {name for name, parameter in storage._PARAMETERS[kind].items() if parameter.description is not None}


def test_every_parameter_of_a_storage_or_seal_is_declared_or_has_a_decision():
    assert SEAL_PARAMETERS.keys() == availability.SEAL_TYPES - {"shamir"}
    assert STORAGE_PARAMETERS.keys() == {"raft", *storage._PARAMETERS} - {"inmem"}
    missing = set()
    for kind, names in STORAGE_PARAMETERS.items():
        missing |= set(names.split()) - list_effective_storage_parameters(kind)
    for kind, names in SEAL_PARAMETERS.items():
        declared = {*seal._SETTING_NAMES[kind].split(), *seal._COMMON_PARAMETERS}
        missing |= {*names.split(), *COMMON_SEAL_PARAMETERS.split()} - declared
    assert missing == list_decided(STANZA_PARAMETERS_WITHOUT_EFFECT)


def test_every_flag_of_the_references_is_declared_and_works_or_has_a_decision():
    ours = {
        (" ".join(words), name + "=" * (flag.kind not in BOOLEAN_KINDS)): flag
        for words, command in list_commands()
        for flag in command.list_flags()
        for name in (flag.name, *flag.aliases)
    }
    theirs = {
        (command, flag)
        for reference in REFERENCES
        for command, flags in load_recording(reference).items()
        if command != HCL_KEYS
        for flag in flags
    }
    assert len(theirs) > 1500
    assert theirs - ours.keys() == set()
    assert {ours[key].name for key in theirs if ours[key].compatibility} == list_decided(FLAGS_WITHOUT_EFFECT)
