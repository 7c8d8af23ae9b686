"""The sections of the web UI's forms for roles and certificates. A field is in the first section that matches.

`FORM_SECTIONS` maps the title of each section to space-separated glob patterns of field names.
"""

from typing import Final

FORM_SECTIONS: Final = {
    "Validity": "*ttl *not_before* *not_after* allow_backdating",
    "Key and signature": "key_type key_bits key_name *key_ref signature_bits use_pss skid",
    "Names": "*_sans* allow* *user_ids enforce_hostnames require_cn cn_validations use_csr_*",
    "Subject": "organization ou country locality province street_address postal_code serial_number*",
    "Name constraints": "permitted_* excluded_* max_path_length",
    "Usage": "*key_usage* *_flag policy_identifiers *basic_constraints*",
    "Output and storage": "*format pkcs12_* jks_* remove_roots_from_chain dry_run generate_lease no_store",
}
