"""A root and an intermediate CA whose certificates, CRLs and OCSP responses the `openssl` program verifies.

The suite works with any source of keys, and with a node in this process or with servers over HTTP.
"""

import asyncio
import itertools
import json
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from base64 import b64encode

import pytest


class NodeAPI:
    """An in-process node. Its clock is set to the real time, which OpenSSL checks."""

    def __init__(self, node):
        self.node = node
        node.time = time.time()

    async def write(self, path, /, **fields):
        response = await self.node.request("update", path, "root", fields)
        return response and response.data

    async def fetch(self, path):
        response = await self.node.request("read", path)
        return response.raw and response.raw.body


class HTTPFailed(AssertionError):
    def __init__(self, status, body):
        super().__init__(f"{status}: {body[:1000]}")
        self.status = status


class HTTPAPI:
    """The nodes of one cluster. Each request goes to the next node."""

    def __init__(self, addresses, token):
        self.addresses = itertools.cycle(addresses)
        self.token = token
        self.warnings = []

    async def write(self, path, /, **fields):
        response = json.loads(await asyncio.to_thread(self._send, path, json.dumps(fields).encode()) or "{}")
        self.warnings = response.get("warnings") or []
        return response.get("data")

    async def fetch(self, path):
        return await asyncio.to_thread(self._send, path, None)

    def _send(self, path, body):
        request = urllib.request.Request(f"{next(self.addresses)}/v1/{path}", body, {"X-Vault-Token": self.token})
        try:
            with urllib.request.urlopen(request, timeout=60) as response:
                return response.read()
        except urllib.error.HTTPError as error:
            with error:
                raise HTTPFailed(error.code, error.read()) from None


class Hierarchy:
    """The mounts `root` and `issuing`, possibly on different servers. Files for OpenSSL go to `directory`."""

    def __init__(self, api, directory, openssl="openssl", root_api=None):
        self.api = api
        self.root_api = root_api or api
        self.directory = directory
        self.program = openssl

    async def mount(self):
        await self.root_api.write("sys/mounts/root", type="pki")
        await self.api.write("sys/mounts/issuing", type="pki")

    async def create(self, source, root_key, issuing_key, leaf_key=None):
        """Create both CAs and the role `web`. `source` is `internal` or `kms`; the others are request fields."""
        root = await self.root_api.write(f"root/root/generate/{source}", common_name="Root", ttl="700h", **root_key)
        self.save("root.pem", root["certificate"])
        csr = await self.api.write(f"issuing/intermediate/generate/{source}", common_name="Issuing", **issuing_key)
        self.save("issuing.csr", csr["csr"])
        assert "verify OK" in self.openssl("req", "-in", "issuing.csr", "-verify", "-noout")
        signed = await self.root_api.write(
            "root/root/sign-intermediate", csr=csr["csr"], ttl="600h", **_select_signature_fields(root_key)
        )
        self.save("issuing.pem", signed["certificate"])
        self.issuing_serial = signed["serial_number"]
        imported = await self.api.write("issuing/intermediate/set-signed", certificate=signed["certificate"])
        assert imported["imported_issuers"]
        if issuing_key.get("use_pss"):
            await self.api.write("issuing/issuer/default", revocation_signature_algorithm="SHA256WithRSAPSS")
            await self.api.fetch("issuing/crl/rotate")
        role = {**(leaf_key or {"key_type": "ec"}), **_select_signature_fields(issuing_key)}
        await self.api.write("issuing/roles/web", allow_any_name=True, ttl="1h", key_usage="DigitalSignature", **role)

    async def create_external(self, hsm, root_kind, issuing_kind):
        """Create both CAs with keys that are generated in an HSM, which has `config` and `create_key`."""
        await self.api.write("sys/external-keys/configs/hsm", **hsm.config)
        requests = []
        for mount, kind in (("root", root_kind), ("issuing", issuing_kind)):
            await self.api.write(f"sys/external-keys/configs/hsm/keys/{mount}", **hsm.create_key(mount, kind))
            await self.api.write(f"sys/external-keys/configs/hsm/keys/{mount}/grants/{mount}")
            requests.append({"external_key_ref": f"hsm:{mount}", "use_pss": kind == "rsa-pss"})
        await self.create("kms", *requests)

    async def issue(self, name):
        issued = await self.api.write("issuing/issue/web", common_name=f"{name}.example.com")
        self.save(f"{name}.pem", issued["certificate"])
        return issued

    async def check(self):
        """Issue two certificates, revoke one and then the intermediate, and verify each step."""
        await self.issue("good")
        revoked = await self.issue("revoked")
        assert await self.verify("revoked") == "OK"
        await self.api.write("issuing/revoke", serial_number=revoked["serial_number"])
        assert (await self.verify("good"), await self.verify("revoked")) == ("OK", "certificate revoked")
        assert (await self.query_ocsp("good"), await self.query_ocsp("revoked")) == ("good", "revoked")
        await self.root_api.write("root/revoke", serial_number=self.issuing_serial)
        assert await self.verify("good") == "certificate revoked"

    async def verify(self, name):
        """Verify a chain against the current CRLs of both CAs. Return `OK` or OpenSSL's first reason."""
        crls = await self.root_api.fetch("root/crl/pem"), await self.api.fetch("issuing/crl/pem")
        self.save("crls.pem", b"\n".join(crls).decode())
        trust = "-CAfile", "root.pem", "-untrusted", "issuing.pem", "-CRLfile", "crls.pem"
        output = self.openssl("verify", "-check_ss_sig", "-crl_check_all", *trust, f"{name}.pem")
        return next(line for line in output.splitlines() if ": " in line).rpartition(": ")[2]

    async def query_ocsp(self, name):
        """Return the status in a response whose signature and nonce OpenSSL has verified."""
        subject = "-issuer", "issuing.pem", "-cert", f"{name}.pem"
        self.openssl("ocsp", *subject, "-reqout", "request.der")
        request = b64encode((self.directory / "request.der").read_bytes()).decode()
        (self.directory / "response.der").write_bytes(await self.api.fetch(f"issuing/ocsp/{request}"))
        trust = "-CAfile", "root.pem", "-verify_other", "issuing.pem"
        output = self.openssl("ocsp", "-reqin", "request.der", "-respin", "response.der", *trust)
        assert output.strip() == "Response verify OK", output
        output = self.openssl("ocsp", *subject, "-no_nonce", "-respin", "response.der", *trust)
        return output.partition(f"{name}.pem: ")[2].split()[0]

    def save(self, name, text):
        (self.directory / name).write_text(text + "\n")

    def openssl(self, *arguments):
        command = [self.program, *arguments]
        process = subprocess.run(command, cwd=self.directory, capture_output=True, text=True, check=False)
        return process.stdout + process.stderr


def _select_signature_fields(fields):
    return {name: value for name, value in fields.items() if name in {"use_pss", "signature_bits"}}


class ExternalCASuite:
    """A part of `ExternalKeySuite`, whose fixtures it uses."""

    @pytest.mark.integration
    @pytest.mark.skipif(shutil.which("openssl") is None, reason="NO OPENSSL: no other program verified the signatures")
    @pytest.mark.parametrize("kinds", [("rsa", "p256"), ("p384", "rsa-pss")], ids="-".join)
    async def test_openssl_verifies_a_root_and_an_intermediate_ca(self, node, hsm, tmp_path, kinds):
        hierarchy = Hierarchy(NodeAPI(node), tmp_path)
        await hierarchy.mount()
        await hierarchy.create_external(hsm, *kinds)
        await hierarchy.check()
