"""The HA lock in Consul, against a fake agent that follows Consul's documentation."""

import time
from itertools import product

import pytest
from support.fakes.consul import FakeConsul
from support.fakes.vault import running_fake
from support.harness.polling import wait_until

from strongroom_node.registration import lock
from strongroom_node.registration.agent import ConsulAgent
from strongroom_node.registration.lock import ConsulLock, should_release_lock
from strongroom_node.sdk.web import WebResponse

KEY = "vault/core/lock"


class Contender:
    """A node that becomes the leader once it holds the lock, if `can_lead` is set."""

    def __init__(self, fake, name):
        self.leads, self.can_lead = False, True
        self.lock = ConsulLock(ConsulAgent(fake.address), KEY, name, self.is_leading, 10.0)

    def is_leading(self):
        self.leads = self.can_lead and (self.leads or self.lock.is_held)
        return self.leads


@pytest.fixture
def consul(monkeypatch):
    monkeypatch.setattr(lock, "POLL_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(lock, "RETRY_SECONDS", 0.01)
    monkeypatch.setattr(lock, "REACQUIRE_DELAY_SECONDS", 0.3)
    fake = FakeConsul(now=time.monotonic)
    with running_fake(vault=fake):
        yield fake


async def test_lock_has_one_holder_and_moves_to_the_new_leader_after_a_step_down(consul):
    first, second = Contender(consul, "one"), Contender(consul, "two")
    first.lock.start()
    first.lock.start()
    await wait_until(lambda: first.leads)
    second.lock.start()
    await wait_until(lambda: len(consul.sessions) == 2 and any("index=" in request.path for request in consul.requests))
    assert not second.lock.is_held
    assert consul.keys[KEY].value == b'{"holder":"one"}'
    first.leads = first.can_lead = False  # as when it steps down
    await wait_until(lambda: second.leads)
    assert not first.lock.is_held
    await second.lock.stop()
    await first.lock.stop()
    assert consul.sessions == {}


async def test_consul_lock_key_has_vaults_flags_while_held_and_after_release(consul):
    first = Contender(consul, "one")
    first.lock.start()
    await wait_until(lambda: first.leads)
    assert consul.keys[KEY].flags == 3304740253564472344
    first.leads = first.can_lead = False
    await wait_until(lambda: not consul.keys[KEY].session)
    assert consul.keys[KEY].flags == 3304740253564472344
    await first.lock.stop()


async def test_lock_holder_that_cannot_become_leader_releases_the_lock(consul, monkeypatch):
    monkeypatch.setattr(lock, "LEADERSHIP_TIMEOUT_SECONDS", 0.05)
    cut_off, healthy = Contender(consul, "cut off"), Contender(consul, "well")
    cut_off.can_lead = False
    cut_off.lock.start()
    await wait_until(lambda: cut_off.lock.is_held)
    healthy.lock.start()
    await wait_until(lambda: healthy.leads)
    for contender in (healthy, cut_off):
        await contender.lock.stop()


async def test_invalidated_session_is_replaced(consul):
    first = Contender(consul, "one")
    first.lock.start()
    await wait_until(lambda: first.leads)
    (old_session,) = consul.sessions
    consul.invalidate_session(old_session)
    first.leads = first.can_lead = False
    await wait_until(lambda: consul.sessions and old_session not in consul.sessions)
    first.can_lead = True
    await wait_until(lambda: first.leads)
    await first.lock.stop()


def test_lock_is_released_after_losing_leadership_or_a_timeout():
    for has_led, is_leading, is_timed_out in product((False, True), repeat=3):
        should_release = should_release_lock(
            lock.LEADERSHIP_TIMEOUT_SECONDS + (0.1 if is_timed_out else -0.1), was_leader=has_led, is_leading=is_leading
        )
        assert should_release == (not is_leading and (has_led or is_timed_out))


async def test_malformed_consul_response_is_retried(consul, monkeypatch):
    responses, send_request = (
        {"session/create": [b"<html>", b"{}"], f"kv/{KEY}": [b"<html>", b"[]"]},
        ConsulAgent.send_request,
    )

    async def send_through_proxy(agent, method, path, *arguments):
        if responses.get(path):
            return WebResponse(200, {}, responses[path].pop())
        return await send_request(agent, method, path, *arguments)

    monkeypatch.setattr(ConsulAgent, "send_request", send_through_proxy)
    first, second = Contender(consul, "one"), Contender(consul, "two")
    first.lock.start()
    await wait_until(lambda: first.leads)
    second.lock.start()
    await wait_until(lambda: not any(responses.values()))
    first.leads = first.can_lead = False
    await wait_until(lambda: second.leads)
    await second.lock.stop()
    await first.lock.stop()
