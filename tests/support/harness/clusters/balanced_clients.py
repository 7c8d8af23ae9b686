"""Load on a `KVCluster` behind a load balancer, without retries."""

import http.client
import itertools
import json
import threading
import time

CLIENTS = 8
PAUSE_SECONDS = 0.02


class Clients:
    """Clients that read and write through the load balancer on keep-alive connections."""

    def __init__(self, port, nodes, count=CLIENTS):
        self.port, self.token = port, nodes.token
        self.context = nodes.create_tls_context()
        self.ends = threading.Event()
        self.failures, self.slowest, self.count = [], 0.0, 0
        self.greeted = set()
        self.threads = [threading.Thread(target=self.run, args=(number,)) for number in range(count)]

    def run(self, number):
        connection = None
        for turn in itertools.count():
            if self.ends.wait(PAUSE_SECONDS):
                if connection is not None:
                    connection.close()
                return
            began = time.monotonic()
            connection = connection or http.client.HTTPSConnection(
                "localhost", self.port, timeout=30, context=self.context
            )
            body = json.dumps({"data": {"turn": turn}}) if turn % 2 else None
            headers = {"X-Vault-Token": self.token}
            try:
                connection.request("POST" if body else "GET", f"/v1/kv/data/{number}", body, headers)
                response = connection.getresponse()
                text = response.read()
                if response.status not in {200, 404} or (response.status == 404 and turn > 1):
                    self.failures.append((turn, response.status, text[:200]))
                if response.will_close:
                    connection.close()
                    connection = None
            except (OSError, http.client.HTTPException) as error:
                self.failures.append((turn, repr(error), f"{time.monotonic() - began:.2f} s"))
                connection.close()
                connection = None
            self.count += 1
            self.greeted.add(number)
            self.slowest = max(self.slowest, time.monotonic() - began)

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ends.set()
        for thread in self.threads:
            thread.join()
