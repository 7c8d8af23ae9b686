"""The SCRAM verifier, checked against the example in RFC 7677, section 3."""

import base64
import hmac

from strongroom_node.engines.database.plugins import scram

SALT = "W22ZaJ0SNY7soEsUEjb6gQ=="
MESSAGES = (
    "n=user,r=rOprNGfwEbeRWgbNEkqO,"
    f"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s={SALT},i=4096,"
    "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
)
SIGNATURE = "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="


def test_server_key_reproduces_the_rfc_7677_signature(monkeypatch):
    monkeypatch.setattr(scram, "random_bytes", lambda _count: base64.b64decode(SALT))
    kind, parameters, keys = scram.compute_scram_verifier("pencil").split("$")
    assert (kind, parameters) == ("SCRAM-SHA-256", f"4096:{SALT}")
    server_key = base64.b64decode(keys.partition(":")[2])
    assert hmac.digest(server_key, MESSAGES.encode(), "sha256") == base64.b64decode(SIGNATURE)
