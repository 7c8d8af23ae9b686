"""A fake of the Kubernetes API that stores pod labels."""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ACCOUNT_TOKEN = "of-the-pod"


class _Handler(BaseHTTPRequestHandler):
    def do_PATCH(self):
        assert self.headers["Authorization"] == f"Bearer {ACCOUNT_TOKEN}"
        changes = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.labels.setdefault(self.path.rpartition("/")[2], {}).update(changes["metadata"]["labels"])
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_):
        pass


def serve_pod_labels(address, pem_file, labels):
    """Start and return a server that updates `labels`, by pod name. `pem_file` has its certificate and key."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem_file)
    server = ThreadingHTTPServer(address, _Handler)
    server.labels = labels
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server
