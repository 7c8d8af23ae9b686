"""The lock in Consul, against an agent that keeps the contract of its documents."""

import asyncio
import time
from itertools import product

import pytest
from support.fakes.consul import FakeConsul
from support.fakes.vault import running_fake

from strongroom_node.registration import lock
from strongroom_node.registration.agent import ConsulAgent
from strongroom_node.registration.lock import ConsulLock, should_release_lock

KEY = "vault/core/lock"


class Contender:
    """A node that leads as soon as it may, unless its log is away."""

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


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.005)


async def test_one_at_a_time_and_the_next_one_at_once(consul):
    one, two = Contender(consul, "one"), Contender(consul, "two")
    one.lock.start()
    one.lock.start()
    await until(lambda: one.leads)
    two.lock.start()
    await until(lambda: len(consul.sessions) == 2 and any("index=" in asked.path for asked in consul.asked))
    assert not two.lock.is_held
    assert consul.keys[KEY].value == b'{"holder":"one"}'
    one.leads = one.can_lead = False  # as when it steps down
    await until(lambda: two.leads)
    assert not one.lock.is_held
    await two.lock.stop()
    await one.lock.stop()
    assert consul.sessions == {}


async def test_the_key_always_has_the_flags_that_vault_requires(consul):
    one = Contender(consul, "one")
    one.lock.start()
    await until(lambda: one.leads)
    assert consul.keys[KEY].flags == 3304740253564472344
    one.leads = one.can_lead = False
    await until(lambda: not consul.keys[KEY].session)
    assert consul.keys[KEY].flags == 3304740253564472344
    await one.lock.stop()


async def test_who_cannot_lead_lets_another_one_try(consul, monkeypatch):
    monkeypatch.setattr(lock, "LEADERSHIP_TIMEOUT_SECONDS", 0.05)
    cut_off, well = Contender(consul, "cut off"), Contender(consul, "well")
    cut_off.can_lead = False
    cut_off.lock.start()
    await until(lambda: cut_off.lock.is_held)
    well.lock.start()
    await until(lambda: well.leads)
    for each in (well, cut_off):
        await each.lock.stop()


async def test_a_session_that_ended_is_replaced_and_an_agent_that_is_away_asked_again(consul):
    one = Contender(consul, "one")
    one.lock.start()
    await until(lambda: one.leads)
    (before,) = consul.sessions
    consul.end(before)
    one.leads = one.can_lead = False
    await until(lambda: consul.sessions and before not in consul.sessions)
    one.can_lead = True
    await until(lambda: one.leads)
    await one.lock.stop()


def test_a_holder_gives_up_when_it_leads_no_more_or_never_could():
    for has_led, is_leading, late in product((False, True), repeat=3):
        found = should_release_lock(
            lock.LEADERSHIP_TIMEOUT_SECONDS + (0.1 if late else -0.1), has_led=has_led, is_leading=is_leading
        )
        assert found == (not is_leading and (has_led or late))


async def test_an_answer_that_is_not_consul_s_keeps_nobody_from_trying_again(consul, monkeypatch):
    pages, ask = {"session/create": [b"<html>", b"{}"], f"kv/{KEY}": [b"<html>", b"[]"]}, ConsulAgent._send_request

    async def through_a_proxy(agent, method, path, *more):
        return pages[path].pop() if pages.get(path) else await ask(agent, method, path, *more)

    monkeypatch.setattr(ConsulAgent, "_send_request", through_a_proxy)
    one, two = Contender(consul, "one"), Contender(consul, "two")
    one.lock.start()
    await until(lambda: one.leads)
    two.lock.start()
    await until(lambda: not any(pages.values()))
    one.leads = one.can_lead = False
    await until(lambda: two.leads)
    await two.lock.stop()
    await one.lock.stop()
