"""The fair queue: its order, its evictions, and simulated clients above and below its capacity."""

import math
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_node.sdk.concurrency.fair_queue import RECOVERY_SECONDS, FairQueue

SOURCES = st.tuples(*[st.sampled_from("abc")] * 3)
ITEMS = st.lists(st.tuples(SOURCES, st.booleans()), min_size=1, max_size=40)
FLOOD = ("mount", "flood")


def fill_queue(items):
    queue = FairQueue()
    return queue, [queue.add(n, source, 0.0, is_rejectable=flag) for n, (source, flag) in enumerate(items)]


@given(ITEMS)
def test_no_source_is_served_twice_while_a_sibling_waits(items):
    queue, tickets = fill_queue(items)
    turns = Counter()
    while tickets:
        number = queue.take()
        source = items[number][0]
        oldest = next(ticket for ticket in tickets if ticket.source == source)
        assert oldest.item == number
        for depth in range(3):
            siblings = {ticket.source[: depth + 1] for ticket in tickets if ticket.source[:depth] == source[:depth]}
            assert turns[source[: depth + 1]] == min(turns[sibling] for sibling in siblings)
            turns[source[: depth + 1]] += 1
        tickets.remove(oldest)


@given(ITEMS, st.lists(st.tuples(st.sampled_from(["add", "take", "evict", "leave"]), SOURCES), max_size=80))
def test_each_item_leaves_once_and_evictions_hit_the_largest_source(items, steps):
    queue, tickets = fill_queue(items)
    waiting = dict(enumerate(tickets))
    for number, (action, source) in enumerate(steps, len(items)):
        now = number / 2
        if action == "add" or not waiting:
            waiting[number] = queue.add(number, source, now, is_rejectable=True)
        elif action == "take":
            assert not queue.remove(waiting.pop(queue.take()))
        elif action == "leave":
            queue.record_disconnect(waiting[min(waiting)], now)
            assert queue.remove(waiting.pop(min(waiting)))
        elif candidates := [ticket for ticket in waiting.values() if ticket.is_rejectable]:
            evicted = waiting.pop(queue.evict(now).item)
            for depth, key in enumerate(evicted.source):
                sizes = Counter(ticket.source[depth] for ticket in candidates)
                assert sizes[key] == max(sizes.values())
                candidates = [ticket for ticket in candidates if ticket.source[depth] == key]
            assert evicted is candidates[0]
        assert all(waiting.pop(ticket.item).is_rejectable for ticket in queue.expire(now))
        assert len(queue) == len(waiting)
        assert queue.count_rejectable() == sum(ticket.is_rejectable for ticket in waiting.values())
        assert set(queue.list_groups()) == {ticket.source[0] for ticket in waiting.values()}


@given(ITEMS, st.floats(0, 1e6))
def test_nothing_expires_while_all_clients_wait(items, now):
    assert fill_queue(items)[0].expire(now) == []


def simulate(list_arrivals, *, sees_disconnects=True):
    """Serve five items a second for 40 s. Return the (tick, source) of each success, and the rejected sources."""
    queue = FairQueue()
    clients = {}
    successes, rejected = [], []
    running = None
    for tick in range(200):
        now = tick / 5
        for key, (ticket, deadline) in list(clients.items()):
            if now >= deadline:
                del clients[key]
                if sees_disconnects:
                    queue.record_disconnect(ticket, now)
                    queue.remove(ticket)
        if running in clients:
            successes.append((tick, clients.pop(running)[0].source))
        for number, (source, timeout) in enumerate(list_arrivals(tick)):
            clients[tick, number] = queue.add((tick, number), source, now, is_rejectable=True), now + timeout
        for ticket in queue.expire(now) + [queue.evict(now) for _ in range(len(queue) - 100)]:
            clients.pop(ticket.item, None)
            rejected.append(ticket.source)
        running = queue.take() if queue else None
    return successes, rejected


@pytest.mark.parametrize("addresses", [1, 10, 1000])
@pytest.mark.parametrize(("timeout", "sees_disconnects"), [(2, True), (5, True), (5, False)])
def test_successes_stay_near_the_capacity_at_three_times_the_load(addresses, timeout, sees_disconnects):
    successes, _ = simulate(
        lambda tick: [(("mount", str((3 * tick + n) % addresses)), timeout) for n in range(3)],
        sees_disconnects=sees_disconnects,
    )
    assert len(successes) >= (150 if sees_disconnects else 80)  # of 200; a hidden overload first fills the queue
    assert sum(tick >= 150 for tick, _ in successes) >= (40 if sees_disconnects else 25)  # of 50


@pytest.mark.parametrize("source", [("mount", "batch"), ("other", "flood")])
def test_patient_batch_completes_beside_an_overloaded_source(source):
    successes, rejected = simulate(lambda tick: [(FLOOD, 3)] * 3 if tick else [(source, math.inf)] * 50)
    assert Counter(source for _, source in successes)[source] == 50
    assert set(rejected) == {FLOOD}


@pytest.mark.parametrize(
    "list_others",
    [
        pytest.param(lambda tick: [(FLOOD, 1)] * (tick % 5 == 0), id="a few impatient clients"),
        pytest.param(lambda tick: [(FLOOD, 2)] * 20 * (tick == 1), id="an interrupted batch"),
        pytest.param(lambda _tick: [(FLOOD, 0.1)], id="immediate disconnects"),
    ],
)
def test_patient_batch_is_not_rejected_because_of_others_of_its_source(list_others):
    assert simulate(lambda tick: list_others(tick) if tick else [(FLOOD, math.inf)] * 80)[1] == []


@pytest.mark.parametrize(
    ("patient_count", "get_patient", "get_impatient"),
    [
        pytest.param(90, lambda n: ("mount", str(n)), lambda _: FLOOD, id="another address"),
        pytest.param(3, lambda n: ("mount", str(n)), lambda _: FLOOD, id="few addresses"),
        pytest.param(7, lambda _: ("mount", "batch"), lambda _: FLOOD, id="small batch"),
        pytest.param(90, lambda n: (str(n), "batch"), lambda _: FLOOD, id="another mount"),
        pytest.param(90, lambda n: ("mount", str(n)), lambda n: ("mount", f"flood{n}"), id="changing addresses"),
    ],
)
def test_six_impatient_connections_get_no_other_source_rejected(patient_count, get_patient, get_impatient):
    queue, _ = fill_queue([(get_patient(number), True) for number in range(patient_count)])
    for turn in range(20):
        now = turn * 0.51
        tickets = [queue.add("impatient", get_impatient(6 * turn + n), now, is_rejectable=True) for n in range(6)]
        assert {ticket.item for ticket in queue.expire(now + 0.1)} <= {"impatient"}
        for ticket in tickets:
            queue.record_disconnect(ticket, now + 0.5)
            queue.remove(ticket)
    assert len(queue) == patient_count


def test_small_impatient_source_is_limited_until_it_recovers():
    queue, _ = fill_queue([(("mount", str(number)), True) for number in range(20)])

    def is_limited(source, now):
        ticket = queue.add(None, source, now - 1, is_rejectable=True)
        expired_tickets = queue.expire(now)
        queue.remove(ticket)
        return expired_tickets == [ticket]

    for now in range(1, 9):
        for source in (FLOOD, ("mount", "recovered")):
            ticket = queue.add(None, source, now - 0.5, is_rejectable=True)
            queue.record_disconnect(ticket, now)
            queue.remove(ticket)
    assert all(is_limited(FLOOD, now) for now in range(9, 30))
    assert not is_limited(("mount", "recovered"), 30)


def test_new_overload_of_one_source_does_not_inherit_an_earlier_shared_limit():
    queue, tickets = fill_queue([(("mount", str(number)), True) for number in range(20)])
    for ticket in tickets[:8]:
        queue.record_disconnect(ticket, 1)
    for now in range(10, 18):
        queue.record_disconnect(tickets[0], now)
    assert queue.expire(18) == tickets[:1]


@pytest.mark.parametrize("addresses", [1, 10, 1000])
@pytest.mark.parametrize(
    "arrivals",
    [
        pytest.param({0: 98, **dict.fromkeys(range(1, 11), 5)}, id="two seconds of overflow"),
        pytest.param(dict.fromkeys(range(10), 60), id="six times the queue"),
        pytest.param({0: 110, 60: 70, 120: 70}, id="three bursts"),
    ],
)
def test_burst_of_patient_clients_loses_only_what_does_not_fit(addresses, arrivals):
    _, rejected = simulate(
        lambda tick: [(("mount", str((100 * tick + n) % addresses)), math.inf) for n in range(arrivals.get(tick, 0))]
    )
    waiting_count = excess_count = 0
    for tick in range(200):
        waiting_count += arrivals.get(tick, 0)
        excess_count += max(0, waiting_count - 100)
        waiting_count = max(0, min(waiting_count, 100) - 1)
    assert len(rejected) == excess_count > 0


def test_source_that_keeps_the_queue_full_gets_no_other_source_rejected():
    queue = FairQueue()
    for now in range(40):
        for _ in range(30):
            queue.add(None, FLOOD, now, is_rejectable=True)
        while len(queue) > 20:
            queue.evict(now)
        queue.take()
    queue.add(None, ("mount", "patient"), 40, is_rejectable=True)
    assert [ticket.source for ticket in queue.expire(43)] == [FLOOD] * 19


@pytest.mark.parametrize(("delay", "expired_count"), [(RECOVERY_SECONDS - 0.1, 10), (RECOVERY_SECONDS, 0)])
def test_waiting_limit_applies_to_rejectable_items_until_the_source_recovers(delay, expired_count):
    queue, tickets = fill_queue([(FLOOD, True), (FLOOD, False)] * 10)
    for now in range(1, 9):
        queue.record_disconnect(tickets[now], now)
    assert len(queue.expire(8 + delay)) == expired_count


def test_impatient_groups_cannot_impose_their_own_limit_on_other_groups():
    queue, _ = fill_queue([((str(number), ""), False) for number in range(8)])
    for now in range(8):
        for group in "abcd":
            ticket = queue.add(None, (group, ""), now, is_rejectable=True)
            queue.record_disconnect(ticket, now + 0.5)
            queue.remove(ticket)
    other = queue.add(None, ("other", ""), 8, is_rejectable=True)
    assert queue.expire(9.9) == []
    assert queue.expire(10.1) == [other]


@pytest.mark.parametrize("has_other_items", [False, True])
def test_emptied_source_stays_overloaded_unless_the_whole_queue_was_empty(has_other_items):
    queue, tickets = fill_queue([(FLOOD, True)] * 8 + [(("other", ""), True)] * has_other_items)
    for now, ticket in enumerate(tickets[:8], 1):
        queue.record_disconnect(ticket, now)
        queue.remove(ticket)
    ticket = queue.add(None, FLOOD, 8, is_rejectable=True)
    assert queue.expire(12) == [ticket] * has_other_items


@pytest.mark.parametrize(("delay", "is_scanned"), [(0.05, False), (0.099, True)])
def test_frequent_expiry_calls_skip_the_scan(delay, is_scanned):
    queue, tickets = fill_queue([(FLOOD, False)] * 8)
    for now, ticket in enumerate(tickets, 1):
        queue.record_disconnect(ticket, now)
    assert queue.expire(8) == []
    overdue = queue.add(None, FLOOD, 0, is_rejectable=True)
    assert queue.expire(8 + delay) == [overdue] * is_scanned
