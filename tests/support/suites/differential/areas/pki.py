"""The `pki` engine."""

from support.suites.differential.areas import KEPT, LENIENT
from support.suites.differential.case import Case, Step, With
from support.suites.differential.values import URL

_ROOT = Step(
    "pki/root/generate/internal",
    {"common_name": "Root", "key_type": "ec", "issuer_name": "root", "key_name": "key"},
    {"issuer": "issuer_id", "key": "key_id"},
    "pki/issuer/$issuer",
)
_URLS = [URL, " http://A.test/ca", URL]
_AIA = dict.fromkeys(
    ("crl_distribution_points", "delta_crl_distribution_points", "issuing_certificates", "ocsp_servers"), _URLS
)

CASES = (
    Case(
        "pki/config/acme",
        {"enabled": True},
        {
            "allowed_issuers": ["root", "root"],
            "allowed_roles": With(["web", "web"], default_directory_policy="forbid"),
            "default_directory_policy": "role:web",
            "dns_resolver": "127.0.0.1:53",
            "eab_policy": "always-required",
        },
        (_ROOT, Step("pki/config/cluster", {"path": URL}), Step("pki/roles/web")),
    ),
    Case("pki/config/auto-tidy", {"enabled": True, "tidy_cert_store": True}, {"pause_duration": "1500ms"}),
    Case("pki/config/cluster", values={"path": URL, "aia_path": URL}),
    Case(
        "pki/config/crl",
        values={
            "expiry": "4320m",
            "ocsp_expiry": "90m",
            "auto_rebuild_grace_period": "90m",
            "delta_rebuild_interval": "90s",
            "enable_delta": With("1", auto_rebuild=True),
        },
    ),
    Case("pki/config/issuers", {"default": "root"}, setup=(_ROOT,)),
    Case("pki/config/keys", {"default": "key"}, setup=(_ROOT,)),
    Case("pki/config/urls", values=_AIA),
    Case(
        "pki/issuer/$issuer",
        values={
            **_AIA,
            "leaf_not_after_behavior": "truncate",
            "manual_chain": ["self"],
            "revocation_signature_algorithm": "ecdsawithsha384",
            "usage": "issuing-certificates, read-only,crl-signing",
        },
        setup=(_ROOT,),
        volatile=("certificate", "ca_chain"),
    ),
    Case("pki/key/$key", setup=(_ROOT,), volatile=("subject_key_id",)),
    Case(
        "pki/roles/$name",
        values={
            "allowed_other_sans": ["1.2.3;UTF8:*", "1.2.2;utf-8:A"],
            "cn_validations": ["Hostname", "email"],
            "country": ["United States", "de"],
            "ext_key_usage": ["serverAuth", "CodeSigning"],
            "ext_key_usage_oids": ["1.2.3", "1.2.2", "1.2.3"],
            "key_bits": "3072",
            "key_type": "ec",
            "key_usage": ["keyEncipherment", "DigitalSignature"],
            "not_after": "2040-01-01T00:00:00Z",
            "policy_identifiers": ["1.2.3", "1.2.2"],
            "serial_number_source": "json",
            "signature_bits": "384",
        },
    ),
)

NOT_COMPARED = {
    "/pki/acme/mgmt/*": "manages accounts that ACME clients create",
    "/pki/config/ca": "imports a CA, which `test_vault_pki.py` compares",
}

EXPECTED = {
    "pki/config/acme allowed_issuers|allowed_roles|max_ttl *null|*empty status": LENIENT,
    "pki/config/auto-tidy *safety_buffer|*_backoff_duration *empty status": LENIENT,
    "pki/config/auto-tidy interval_duration *empty interval_duration": "A read shows the effective interval.",
    "pki/config/auto-tidy tidy_revocation_list untidy *": "Vault ignores this former name of `tidy_revoked_certs` here.",
    "pki/config/cluster *path *null|*empty status": LENIENT,
    "pki/config/crl delta_rebuild_interval null|empty *": "A read shows the effective interval.",
    "pki/config/issuers default create-* status": LENIENT,
    "pki/issuer/* enable_aia_url_templating untidy *": "Vault drops the setting while the issuer has no URLs.",
    "pki/issuer/* issuer_name|manual_chain *null|*empty status": LENIENT,
    "pki/key/* -|key_name base|omitted key_name": KEPT,
    "pki/roles/* key_type|signature_bits * signature_bits": "Vault returns 256 whatever was written.",
}
