"""Sprig's functions whose results are random, and so cannot be compared with another agent's."""

import bcrypt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from support.suites.template_values import render, render_or_fail

pytestmark = pytest.mark.integration


def test_htpasswd_entry_verifies_the_password():
    user, _, digest = render('{{ sprig_htpasswd "ann" "pässword" }}').partition(b":")
    assert (user, bcrypt.checkpw("pässword".encode(), digest)) == (b"ann", True)


@pytest.mark.parametrize("is_self_signed", [False, True])
def test_generated_certificate_has_the_requested_sans_and_matches_its_key_and_issuer(is_self_signed):
    ca = '{{ $ca := sprig_genCAWithKey "CA" 9 (sprig_genPrivateKey "ed25519") }}'
    arguments = '"web" (sprig_list "::1") (sprig_list "web.test") 2'
    call = f"sprig_genSelfSignedCert {arguments}" if is_self_signed else f"sprig_genSignedCert {arguments} $ca"
    pem = render(f"{ca}{{{{ with {call} }}}}{{{{ .Key }}}}{{{{ .Cert }}}}{{{{ end }}}}{{{{ $ca.Cert }}}}")
    leaf, root = x509.load_pem_x509_certificates(pem)
    leaf.verify_directly_issued_by(leaf if is_self_signed else root)
    names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(name.value) for name in names] == ["web.test", "::1"]
    assert leaf.public_key() == load_pem_private_key(pem, None).public_key()
    assert (leaf.not_valid_after_utc - leaf.not_valid_before_utc).days == 2
    assert [each.extensions.get_extension_for_class(x509.BasicConstraints).value.ca for each in (leaf, root)] == [
        False,
        True,
    ]


@pytest.mark.parametrize(
    ("action", "message"),
    [
        ('sprig_genPrivateKey "dsa"', "must be rsa, ecdsa or ed25519"),
        ('sprig_bcrypt (sprig_repeat 73 "a")', "exceeds 72 bytes"),
        ('sprig_genCAWithKey "CA" 1 "text"', "parsing private key"),
        ('sprig_genSelfSignedCertWithKey "a" (sprig_list 1) nil 1 (sprig_genPrivateKey "ecdsa")', "an IP address"),
        ('sprig_genSignedCert "a" nil nil 1 "CA"', "expected sprig.certificate"),
        ('sprig_encryptAES "a" "text" | sprig_decryptAES "b"', "password is wrong"),
        ('range 99999 }}{{ $_ := sprig_genPrivateKey "ed25519" }}{{ end', "1,000,000 steps"),
    ],
)
def test_crypto_function_fails_on_an_invalid_argument_or_an_exhausted_step_budget(action, message):
    assert message in str(render_or_fail(f"{{{{ {action} }}}}"))
