"""An hvac application that runs during a cutover."""

import threading
import time
from contextlib import closing

import hvac
import psycopg2
import requests
from support.harness.polling import wait_for
from support.servers.databases.base import DATABASE

ROUND_INTERVAL_SECONDS = 1.0


def can_log_in(postgres, username, password):
    try:
        with closing(
            psycopg2.connect(host="127.0.0.1", port=postgres.port, dbname=DATABASE, user=username, password=password)
        ):
            return True
    except psycopg2.OperationalError:
        return False


class HvacApplication:
    """Logs in once, and then repeats its tasks with one client. It tolerates an outage, but no other error."""

    def __init__(self, address, ca_file, postgres, role_id, secret_id):
        self._client = hvac.Client(address, token="", verify=str(ca_file))
        self._client.auth.approle.login(role_id, secret_id)
        self._postgres = postgres
        self._lease = self._client.secrets.database.generate_credentials("app")
        self._ciphertext = self._client.secrets.transit.encrypt_data("app", "b2xk")["data"]["ciphertext"]
        self._tasks = (self.renew_token, self.decrypt, self.renew_lease, self.use_new_credentials)
        self._success_times = {task.__name__: 0.0 for task in self._tasks}
        self.errors = []
        self._is_stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def renew_token(self):
        assert self._client.auth.token.renew_self()["auth"]["client_token"] == self._client.token

    def decrypt(self):
        assert self._client.secrets.transit.decrypt_data("app", self._ciphertext)["data"]["plaintext"] == "b2xk"

    def renew_lease(self):
        assert can_log_in(self._postgres, **self._lease["data"])
        assert self._client.sys.renew_lease(self._lease["lease_id"])["lease_duration"] > 0

    def use_new_credentials(self):
        lease = self._client.secrets.database.generate_credentials("app")
        assert can_log_in(self._postgres, **lease["data"])
        self._client.sys.revoke_lease(lease["lease_id"])

    def _run(self):
        while not self._is_stopping.wait(ROUND_INTERVAL_SECONDS):
            for task in self._tasks:
                start_time = time.monotonic()
                try:
                    task()
                    self._success_times[task.__name__] = start_time
                except requests.ConnectionError, requests.Timeout, hvac.exceptions.VaultDown:
                    pass
                except Exception as error:
                    self.errors.append(f"{task.__name__}: {error!r}")

    def wait_for_tasks(self, *names):
        """Wait until a new run of each named task, by default of every task, has succeeded."""
        now, times = time.monotonic(), self._success_times
        wait_for(lambda: self.errors or all(times[name] > now for name in names or times), lambda: (now, times))
        assert self.errors == []

    def close(self):
        self._is_stopping.set()
        self._thread.join()
        self._client.adapter.close()
