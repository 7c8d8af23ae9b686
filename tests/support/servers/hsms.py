"""Real services that hold the external keys of a cluster: SoftHSM, and OpenBao's transit engine."""

from contextlib import contextmanager

from pkcs11 import Attribute, KeyType
from pkcs11.util.ec import encode_named_curve_parameters
from support.servers.softhsm import PIN, running_softhsm
from support.servers.transit_server import running_transit_server


class SoftHSMKeys:
    """`cluster_options` are for `running_cluster`, and `config` is for `sys/external-keys/configs`."""

    def __init__(self, softhsm):
        self.softhsm = softhsm
        self.config = {"plugin": "pkcs11", "lib": "softhsm", "token_label": "seal", "pin": PIN}
        self.cluster_options = {
            "extra": f'pkcs11_libraries {{ softhsm = "{softhsm.library}" }}\n',
            "environment": {"SOFTHSM2_CONF": str(softhsm.home / "softhsm2.conf")},
        }

    def create_key(self, name, kind):
        """Generate a key that cannot be extracted, and return the fields that register it."""
        with self.softhsm.open() as session:
            if kind.startswith("rsa"):
                session.generate_keypair(KeyType.RSA, 2048, label=name, store=True)
            else:
                curve = {Attribute.EC_PARAMS: encode_named_curve_parameters(f"sec{kind}r1")}
                session.create_domain_parameters(KeyType.EC, curve, local=True).generate_keypair(label=name, store=True)
        return {"label": name}


class TransitKeys:
    """Has the interface of `SoftHSMKeys`."""

    def __init__(self, server):
        self.server = server
        self.config = {"plugin": "transit", "address": server.address, "token": server.token, "mount_path": "transit"}
        self.cluster_options = {}
        server.request("POST", "sys/mounts/transit", {"type": "transit"})

    def create_key(self, name, kind):
        key_type = {"rsa": "rsa-2048", "rsa-pss": "rsa-2048", "p256": "ecdsa-p256", "p384": "ecdsa-p384"}.get(
            kind, kind
        )
        self.server.request("POST", f"transit/keys/{name}", {"type": key_type})
        return {"name": name, "version": 1}


@contextmanager
def running_hsm(name, tmp_path, monkeypatch):
    """Run `softhsm` or `transit` until the block exits."""
    if name == "softhsm":
        with running_softhsm(tmp_path, monkeypatch) as softhsm:
            yield SoftHSMKeys(softhsm)
    else:
        with running_transit_server("openbao") as server:
            yield TransitKeys(server)
