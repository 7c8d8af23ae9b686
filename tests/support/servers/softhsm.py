"""SoftHSM with one token, labeled `seal`."""

import secrets
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pkcs11
from support.servers.debian import package

from strongroom_node.seals.registry import create_seal

PIN = "marked-pin"


@dataclass
class SoftHSM:
    library: str
    home: Path

    def open(self):
        return pkcs11.lib(self.library).get_token(token_label="seal").open(rw=True, user_pin=PIN)

    def add_key(self, mechanism="aes", **options):
        label = secrets.token_hex(4)
        with self.open() as session:
            if "OAEP" in mechanism:
                session.generate_keypair(pkcs11.KeyType.RSA, 2048, label=label, store=True, **options)
            else:
                session.generate_key(pkcs11.KeyType.AES, 256, label=label, store=True, **options)
        return label

    def create_seal(self, **settings):
        defaults = {"lib": self.library, "token_label": "seal", "pin": PIN, "rsa_oaep_hash": "sha1"}
        return create_seal("pkcs11", defaults | settings)


@contextmanager
def running_softhsm(tmp_path, monkeypatch):
    unpacked = package("softhsm2")
    library = str(unpacked.path("/usr/lib/softhsm/libsofthsm2.so"))
    (tmp_path / "tokens").mkdir()
    (tmp_path / "softhsm2.conf").write_text(f"directories.tokendir = {tmp_path}/tokens\nlog.level = ERROR\n")
    monkeypatch.setenv("SOFTHSM2_CONF", str(tmp_path / "softhsm2.conf"))
    command = [unpacked.program, "--module", library, "--init-token", "--free", "--label", "seal"]
    subprocess.run([*command, "--pin", PIN, "--so-pin", "officer"], check=True, capture_output=True)
    try:
        yield SoftHSM(library, tmp_path)
    finally:
        pkcs11.unload(library)
