"""The fake CA on a thread of its own, for tests of real servers. It accepts every challenge."""

import asyncio
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

from support.fakes.public_ca.ca import FakeCA
from support.harness.polling import wait_for


@contextmanager
def running_fake_ca(now: Callable[[], float] = time.time) -> Iterator[FakeCA]:
    ca = FakeCA(now)
    with closing(asyncio.new_event_loop()) as loop:
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        try:
            asyncio.run_coroutine_threadsafe(ca.open(), loop).result()
            yield ca
        finally:
            asyncio.run_coroutine_threadsafe(ca.close(), loop).result()
            loop.call_soon_threadsafe(loop.stop)
            thread.join()


def obtain_certificate(send: Callable[..., dict], role_path: str, name: str) -> dict:
    """Order a certificate with a manual challenge, and return the order's status.

    `send(path, body)` writes, `send(path)` reads, and both return the response's data.
    """
    order_path = f"{role_path}/order/{send(f'{role_path}/new-order', {'identifiers': [name]})['order_id']}"

    def wait_for_status(status: str) -> None:
        wait_for(lambda: send(f"{order_path}/status")["order_status"] == status, lambda: send(f"{order_path}/status"))

    wait_for_status("awaiting-challenge-fulfillment")
    send(f"{order_path}/fulfilled-challenge", {"identifier": name, "challenge_type": "http-01"})
    wait_for_status("completed")
    return send(f"{order_path}/status")
