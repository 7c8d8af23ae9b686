"""Each clause of the checks between sites, on a site without storage or a network."""

import hashlib
import math
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from strongroom_cluster.shipping.timelines import Position, Timeline
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.sites.admission import CoreSiteGate
from strongroom_node.sites.fencing import apply_peer_status, is_superseded
from strongroom_node.sites.link_server import TOKEN_USED, UNKNOWN_LINK, LinkServer
from strongroom_node.sites.messages import Activate, Announce, LinkRequest, PullResponse, SiteStatus
from strongroom_node.sites.receiver import LogReceiver
from strongroom_node.sites.roles import promote
from strongroom_node.sites.state import Link, Phase, ReplicationProgress, SiteState

NOW = 1000.0
FIRST = Timeline(1, Position("east"))
SECOND = Timeline(2, Position("west"))
LINK = Link(id="west", id_at_peer="east", private_keys=b"private", public_keys=b"public", peer_keys=b"peer")
PENDING = replace(LINK, peer_keys=b"", secret_hash=hashlib.sha256(b"secret").digest(), secret_expire_time=NOW + 1)


class MemorySiteStore:
    """A site's records, whose writes are applied at once."""

    is_applying_remote_writes = False

    def __init__(self, state):
        self.state = state
        self.progress = ReplicationProgress()
        self.on_changed = []

    def read_latest(self):
        return self.state

    def read_progress(self):
        return self.progress

    read_latest_progress = read_progress

    async def write(self, state, _records=None):
        self.state = state

    async def apply_replicated_operations(self, _operations, progress):
        self.progress = progress


def create_site(phase, link=LINK, **fields):
    """Return the context of the site `east`."""
    state = SiteState(phase=phase, timelines=(FIRST,), links={"west": link} if link else {}, upstream="west")
    return SimpleNamespace(
        store=MemorySiteStore(replace(state, **fields)),
        site_id="east",
        cluster_format=3,
        caught_up_at=-math.inf,
        now=lambda: NOW,
        get_link_status=lambda _link_id: SimpleNamespace(),
        get_keyring=lambda: None,
        count_encryptions=lambda: 0,
        build_end_position=lambda: Position("east", 9),
    )


@pytest.fixture(autouse=True)
def _no_keyring(monkeypatch):
    monkeypatch.setattr("strongroom_node.sites.receiver.hash_keyring", lambda _keyring: b"")


def build_site_status(*timelines, phase=Phase.RUNNING):
    return SiteStatus("west", phase, timelines, (), 3)


def create_gate(site, rule=OnSecondary.DEFAULT, *, has_found_newer_primary=False):
    declaration = SimpleNamespace(on_secondary=rule, on_secondary_write=None)
    router = SimpleNamespace(find_built_in_declaration=lambda _path, _operation: declaration)
    site.namespaces = SimpleNamespace(root=SimpleNamespace(components=SimpleNamespace(router=router)))
    return CoreSiteGate(site, SimpleNamespace(has_found_newer_primary=has_found_newer_primary), None)


@pytest.mark.parametrize("phase", Phase)
def test_only_a_running_or_demoted_primary_is_superseded_and_only_by_a_later_timeline(phase):
    state = create_site(phase).store.state
    assert is_superseded(state, build_site_status(FIRST, SECOND)) == (phase in {Phase.RUNNING, Phase.DEMOTED})
    assert not is_superseded(state, build_site_status(FIRST))
    assert not is_superseded(state, build_site_status())


@pytest.mark.parametrize(
    ("phase", "latest", "expected"),
    [
        (Phase.DEMOTED, SECOND, Phase.STREAMING),
        (Phase.RUNNING, SECOND, Phase.FENCED),
        (Phase.DEMOTED, Timeline(2, Position("north")), Phase.FENCED),
        (Phase.DEMOTED, replace(SECOND, is_lossless=False), Phase.FENCED),
    ],
)
async def test_former_primary_becomes_a_secondary_without_a_full_copy_only_after_a_switchover_to_that_peer(
    phase, latest, expected
):
    site = create_site(phase)
    await apply_peer_status(site, LINK, build_site_status(FIRST, latest))
    state = site.store.state
    assert state.phase is expected
    assert state.needs_snapshot == state.needs_loss_report == (expected is Phase.FENCED)


@pytest.mark.parametrize("link", [None, replace(LINK, peer_keys=b"successor")], ids=["revoked", "ID reused"])
async def test_in_flight_message_from_a_revoked_secondary_cannot_fence_the_primary(link):
    site = create_site(Phase.RUNNING, link)
    before = site.store.state
    await apply_peer_status(site, LINK, build_site_status(FIRST, SECOND))
    assert site.store.state == before


@pytest.mark.parametrize(
    ("link", "message"),
    [
        (None, UNKNOWN_LINK),
        (replace(PENDING, public_keys=b"reissued"), UNKNOWN_LINK),
        (replace(PENDING, peer_keys=b"first"), TOKEN_USED),
        (replace(PENDING, secret_expire_time=NOW), "has expired"),
    ],
)
async def test_activation_is_rejected_if_its_replication_link_changed_concurrently(link, message):
    server = LinkServer(create_site(Phase.RUNNING, link), None)
    with pytest.raises(BadRequest, match=message):
        await server._activate(PENDING, b"peer", Activate(b"secret"), build_site_status())


async def test_activation_deletes_the_activation_secret_and_keeps_the_configured_ca():
    site = create_site(Phase.RUNNING, replace(PENDING, ca_certificates="operator"))
    await LinkServer(site, None)._activate(PENDING, b"peer", Activate(b"secret", "secondary"), build_site_status())
    link = site.store.state.links["west"]
    assert (link.peer_keys, link.secret_hash, link.ca_certificates) == (b"peer", b"", "operator")


@pytest.mark.parametrize(("merged", "offered"), [("current", ""), ("earlier", "current")])
async def test_loss_report_is_resent_until_the_peer_has_merged_that_report(merged, offered):
    site = create_site(Phase.FENCED, offered_loss_report_id="current")
    await LinkServer(site, None)._dispatch(LINK, LinkRequest(b"", b"", build_site_status(), Announce(merged)))
    assert site.store.state.offered_loss_report_id == offered


async def test_replay_nonce_of_one_link_is_invalid_on_another():
    server = LinkServer(create_site(Phase.RUNNING), None)
    server._issue_replay_nonce(LINK)
    replay_nonce = server._issue_replay_nonce(replace(LINK, id="north", public_keys=b"other"))
    assert (
        await server._redeem_replay_nonce_and_dispatch(
            LINK, b"peer", LinkRequest(b"", replay_nonce, build_site_status(), Announce())
        )
    ).needs_replay_nonce


@pytest.mark.parametrize("phase", Phase)
@pytest.mark.parametrize("lag_seconds", [9.9, 10.0])
def test_secondary_serves_reads_only_while_replicating_and_within_max_staleness(phase, lag_seconds):
    site = create_site(phase, serves_reads=True, max_staleness_seconds=10.0)
    site.lag_seconds = lag_seconds
    assert create_gate(site).can_serve_reads == (phase in {Phase.STREAMING, Phase.COPYING} and lag_seconds < 10)


@pytest.mark.parametrize("is_starting", [False, True])
@pytest.mark.parametrize("has_found_newer_primary", [False, True])
def test_primary_restricts_requests_during_startup_or_once_it_learns_of_a_later_timeline(
    is_starting, has_found_newer_primary
):
    gate = create_gate(create_site(Phase.RUNNING), has_found_newer_primary=has_found_newer_primary)
    gate.set_starting(is_starting=is_starting)
    assert gate.is_restricted == (is_starting or has_found_newer_primary)


async def test_former_primary_serves_no_reads_of_its_own_records_during_its_full_copy():
    gate = create_gate(create_site(Phase.COPYING, serves_reads=True))
    gate.set_starting(is_starting=False)
    with pytest.raises(BadRequest, match="path disabled"):
        await gate.admit(Request(Operation.READ, "kv/a"))


@pytest.mark.parametrize(
    ("phase", "rule", "lag_seconds", "seconds_left", "is_valid"),
    [
        (Phase.STREAMING, OnSecondary.LOCAL, 60, 1, True),
        (Phase.STREAMING, OnSecondary.LOCAL, 60, 0, False),
        (Phase.STREAMING, OnSecondary.LOCAL, 0, 1, False),
        (Phase.STREAMING, OnSecondary.LOCAL | OnSecondary.OPERATION_TOKEN, 0, 1, True),
        (Phase.STREAMING, OnSecondary.DEFAULT, 60, 1, False),
        (Phase.RUNNING, OnSecondary.LOCAL | OnSecondary.OPERATION_TOKEN, 60, 1, False),
    ],
)
def test_operation_token_is_valid_only_for_local_paths_of_a_secondary(phase, rule, lag_seconds, seconds_left, is_valid):
    token_hash = hashlib.sha256(b"token").digest()
    site = create_site(phase, operation_token_hash=token_hash, operation_token_expire_time=NOW + seconds_left)
    site.lag_seconds = lag_seconds
    entry = create_gate(site, rule).find_operation_token_entry(Request(Operation.READ, "sys/path", token="token"))
    assert (entry is not None) == is_valid


async def test_primary_issues_no_operation_token():
    with pytest.raises(BadRequest, match="not a DR secondary"):
        await create_gate(create_site(Phase.RUNNING)).create_operation_token()


async def pull(site, pull_response, meanwhile=lambda: None):
    async def call(*_arguments):
        meanwhile()
        return pull_response, build_site_status(FIRST)

    return await LogReceiver(site, SimpleNamespace(call=call)).pull(LINK, may_wait=False)


PULL_RESPONSE = PullResponse("commands", position=Position("west", 5), is_complete=True, phase=Phase.RUNNING, time=NOW)


@pytest.mark.parametrize("is_complete", [False, True])
async def test_only_a_pull_that_reaches_the_end_of_the_log_resets_the_staleness_of_a_secondary(is_complete):
    site = create_site(Phase.STREAMING)
    await pull(site, replace(PULL_RESPONSE, is_complete=is_complete))
    assert site.store.progress == ReplicationProgress(PULL_RESPONSE.position, NOW if is_complete else 0.0)
    assert math.isfinite(site.caught_up_at) == is_complete


async def test_staleness_is_measured_from_when_the_pull_was_sent(monkeypatch):
    site, times = create_site(Phase.STREAMING), [1.0]
    monkeypatch.setattr("strongroom_node.sites.receiver.time", SimpleNamespace(monotonic=lambda: times[-1]))
    await pull(site, PULL_RESPONSE, lambda: times.append(2.0))
    assert site.caught_up_at == 1.0


@pytest.mark.parametrize(
    ("fields", "index"),
    [({"phase": Phase.RUNNING}, 0), ({"links": {"west": replace(LINK, peer_keys=b"new")}}, 0), ({}, 7)],
    ids=["promoted", "other primary", "other position"],
)
async def test_pulled_commands_and_keyring_are_discarded_if_replication_state_changed_during_the_pull(fields, index):
    site = create_site(Phase.STREAMING)
    site.adopt_keyring = lambda _keyring: pytest.fail("the keyring was adopted")

    def change():
        site.store.state = replace(site.store.state, **fields)
        site.store.progress = ReplicationProgress(Position(index=index))

    assert not (await pull(site, replace(PULL_RESPONSE, keyring=b"next"), change)).is_complete
    assert (site.store.progress.position.index, site.caught_up_at) == (index, -math.inf)


async def test_promoting_a_fenced_site_starts_a_later_timeline_and_deletes_the_operation_token():
    site = create_site(Phase.FENCED, superseded_by=5, operation_token_hash=b"hash")
    with pytest.raises(BadRequest, match="this site was the primary"):
        await promote(site, None, None, is_forced=False)
    assert not (await promote(site, None, None, is_forced=True)).is_exact
    state = site.store.state
    assert (state.timelines[-1].number, state.operation_token_hash, state.needs_resend) == (6, b"", True)
