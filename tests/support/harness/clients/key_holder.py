"""A key holder's commands, sent through a proxy that can lose one request or its response."""

import http.client
import json
import subprocess
from contextlib import closing, contextmanager
from urllib.parse import urlsplit

from support.fakes.vault import FakeResponse, FakeVault, running_fake
from support.servers.server import BINARY, clean_environment


class CuttingProxy(FakeVault):
    def __init__(self, upstream, tls_context):
        super().__init__()
        self._upstream = urlsplit(upstream).netloc
        self._tls_context = tls_context
        self._cut = None

    def cut(self, step, *, is_delivered, skip=0, then=lambda: None):
        """Close the connection of the next write to `step`, after `skip` others, once `then` has run."""
        self._cut = [step, is_delivered, skip, then]

    def respond(self, request):
        if self._cut is None or request.method != "PUT" or not request.path.endswith(self._cut[0]):
            return self._forward(request)
        _, is_delivered, skip, then = self._cut
        self._cut[2] -= 1
        if skip:
            return self._forward(request)
        self._cut = None
        if is_delivered:
            assert self._forward(request).status == 200
        then()
        self.disconnects = 1
        return FakeResponse()

    def _forward(self, request):
        if self._tls_context:
            connection = http.client.HTTPSConnection(self._upstream, timeout=30, context=self._tls_context)
        else:
            connection = http.client.HTTPConnection(self._upstream, timeout=30)
        with closing(connection):
            try:
                connection.request(request.method, request.target, request.body, request.headers)
                response = connection.getresponse()
                return FakeResponse(response.status, response.read(), {"Content-Type": "application/json"})
            except OSError, http.client.HTTPException:
                return FakeResponse(502)


class KeyHolder:
    def __init__(self, cluster, proxy):
        self.cluster = cluster
        self.proxy = proxy
        self.flags = ["-target=recovery"] if cluster.seal else []
        self.keys = cluster.recovery_shares or cluster.shares[: cluster.plan[1]]

    def run(self, *arguments, binary=BINARY, stdout=subprocess.PIPE, stdin="", **variables):
        variables = {"VAULT_ADDR": self.proxy.address, "VAULT_TOKEN": self.cluster.token, **variables}
        return subprocess.run(
            [binary, *arguments],
            env=clean_environment(self.cluster.folder, {"CHECKPOINT_DISABLE": "1", **variables}),
            input=stdin,
            stdout=stdout,
            stderr=subprocess.PIPE,
            text=True,
            timeout=180,
            check=False,
        )

    def rekey(self, *arguments, **options):
        return self.run("operator", "rekey", *self.flags, *arguments, **options)

    def start_rekey(self, *flags, **options):
        """Start a rekey to two of three shares, and submit all current keys but the last."""
        result = self.rekey("-init", "-key-shares=3", "-key-threshold=2", "-format=json", *flags, **options)
        assert result.returncode == 0, result.stderr
        self.nonce = json.loads(result.stdout)["nonce"]
        for key in self.keys[:-1]:
            assert self.rekey(f"-nonce={self.nonce}", key, **options).returncode == 0

    def submit_last_key(self, output_format="json", **options):
        return self.rekey(f"-format={output_format}", f"-nonce={self.nonce}", self.keys[-1], **options)

    def assert_valid(self, keys):
        """Assert that a threshold of `keys` generates a root token, and use them from now on."""
        self.keys = keys[:2]
        node = self.cluster.leader()
        nonce = self.cluster.root(node, "PUT", "sys/generate-root/attempt", {}).body["nonce"]
        for key in self.keys:
            response = self.cluster.root(node, "PUT", "sys/generate-root/update", {"key": key, "nonce": nonce})
        assert response.body["complete"]


@contextmanager
def running_key_holder(cluster, address, tls_context=None):
    with running_fake(vault=CuttingProxy(address, tls_context)) as proxy:
        yield KeyHolder(cluster, proxy)
