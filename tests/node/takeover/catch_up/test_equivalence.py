"""A catch-up gives the same cluster as a fresh takeover of the same snapshot."""

import asyncio
import tempfile
from base64 import b64encode
from collections import Counter
from pathlib import Path

import msgspec
import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from hypothesis import Phase, given, settings
from hypothesis import strategies as st
from support.harness.node import START
from support.takeover.catch_up import LiveSource, convert_in_this_process, held_node
from support.takeover.pki import CA, mount_pki
from support.takeover.tokens import format_time, put_lease, put_token

from strongroom_cluster.shipping.local_keys import is_replicated_key

pytestmark = pytest.mark.integration

CHOICES = 4
"""Each change selects one of this many secrets, tokens or certificates, so that changes often meet."""

ROOT_CA, OTHER_CA = CA("root"), CA("other")
UNCOMPARED_PREFIXES = ("core/takeover/", "core/continuity/", "core/usage", "counters/", "events/")


class Estate(LiveSource):
    """Each method whose name starts with `do_` is one change. `tokens` and `leases` include the deleted ones."""

    def __init__(self):
        super().__init__()
        self.seconds = 0
        self.plain = self.mount("plain/", "kv")
        self.tenant = self.namespace("team").mount("plain/", "kv")
        self.pki = mount_pki(self, ROOT_CA)
        self.database = self.mount("db/", "database")
        self.tokens, self.leases = [self.root_token], []
        self.do_move_database(0)
        for number in range(CHOICES):
            for change in (self.do_write, self.do_create_token, self.do_create_lease, self.do_issue_certificate):
                change(number)

    def _select_token(self, number):
        return self.tokens[-1 - number % len(self.tokens)]

    def _find_keys(self, prefix, text):
        return [key for key in self.records if key.startswith(prefix) and text.encode() in self.read(key)]

    def _edit(self, key, **fields):
        self.put(key, msgspec.json.decode(self.read(key)) | fields)

    def do_write(self, number):
        self.write_secret(f"s{number}", self.raft_index)
        for mount in (self.plain, self.tenant):
            mount.put(f"s{number}", {"value": self.raft_index})

    def do_delete(self, number):
        self.delete_secret(f"s{number}")
        for mount in (self.plain, self.tenant):
            self.records.pop(f"{mount.prefix}s{number}", None)

    def do_create_token(self, number):
        parent = self._select_token(number) if number else ""
        token = put_token(self, parent=parent, expires_in=self.seconds + 1000 * (number + 1))
        self.put(f"sys/token/accessor/{len(self.tokens)}", {"token_id": token})
        self.tokens.append(token)

    def do_renew_token(self, number):
        for key in self._find_keys("sys/expire/id/auth/", self._select_token(number)):
            self._edit(key, expire_time=format_time(self.seconds + 5000))

    def do_revoke_token(self, number):
        """Delete only the token, as a snapshot in the middle of the revocation would show it."""
        if (token := self._select_token(number)) != self.root_token:
            for key in self._find_keys("sys/token/id/", f'"id": "{token}"'):
                del self.records[key]

    def do_restrict_token(self, number):
        if (token := self._select_token(number)) != self.root_token:
            for key in self._find_keys("sys/token/id/", f'"id": "{token}"'):
                self._edit(key, inline_policy="omits the token")

    def do_fill_cubbyhole(self, number):
        for key in self._find_keys("sys/token/id/", f'"id": "{self._select_token(number)}"'):
            self.cubbyholes.put(f"{msgspec.json.decode(self.read(key))['cubbyhole_id']}/a", {"value": number})

    def do_create_lease(self, number):
        internal = {"secret_type": "creds", "username": f"user{len(self.leases)}", "role": "app", "db_name": "pg"}
        expires_in = self.seconds + 700 * (number + 1)
        self.leases.append(put_lease(self, "db/creds/app", internal, self._select_token(number), expires_in=expires_in))

    def do_revoke_lease(self, number):
        self.records.pop(f"sys/expire/id/{self.leases[-1 - number]}", None)

    def do_move_database(self, number):
        details = {"connection_url": f"postgresql://vault:x@127.0.0.1:{number + 1}/app"}
        self.database.put("config/pg", {"plugin_name": "postgresql-database-plugin", "connection_details": details})

    def do_issue_certificate(self, number):
        self.pki.put(
            f"certs/{number + 2:02x}", (OTHER_CA if number % 2 else ROOT_CA).sign(number + 2).public_bytes(Encoding.DER)
        )

    def do_revoke_certificate(self, number):
        if (key := f"{self.pki.prefix}certs/{number + 2:02x}") in self.records:
            revocation = {"certificate_bytes": b64encode(self.read(key)).decode(), "revocation_time": int(START)}
            self.pki.put(f"revoked/{number + 2:02x}", revocation)

    def do_import_issuer(self, _number):
        OTHER_CA.put(self.pki, "other")

    def do_remount(self, number):
        self.change_mount((self.kv, self.plain, self.pki, self.database)[number], path=f"moved{number}/")

    def do_unmount(self, number):
        mount = (self.plain, self.plain, self.pki, self.database)[number]
        if mount.entry in self.tables["core/mounts"]:
            self.unmount(mount)

    def do_taint(self, number):
        self.change_mount((self.kv, self.plain, self.pki, self.database)[number], tainted=True)

    def do_write_policy(self, number):
        self.put(f"sys/policy/p{number}", {"Version": 2, "Raw": f'path "{self.raft_index}" {{ policy = "read" }}'})

    def do_rotate_key(self, _number):
        self.rotate_key()

    def do_wait(self, number):
        self.seconds += 400 * (number + 1)


CHANGES = sorted(name for name in vars(Estate) if name.startswith("do_"))


async def observe(node, estate):
    """Return what clients can read, the records of tokens and leases, and the number of records of each kind."""
    components = node.core.components
    await node.core.duties.stop()
    await components.expiration.run_until_idle()
    with node.store.barrier.view("counters/").transaction() as tx:
        tx.put("flush", b"")  # the writes of the stopped duties are applied before this one
    await tx.commit()
    paths = [f"sys/policies/acl/p{number}" for number in range(CHOICES)]
    for number in range(CHOICES):
        paths += [f"{estate.kv.entry['path']}{kind}/s{number}" for kind in ("data", "metadata")]
        paths += [f"{estate.plain.entry['path']}s{number}", f"team/plain/s{number}"]
        paths += [f"{estate.pki.entry['path']}cert/{number + 2:02x}"]
    reads = [(path, estate.root_token) for path in paths] + [("cubbyhole/a", token) for token in estate.tokens]
    observations = {read: await node.try_read(*read) for read in reads}
    keys = {components.tokens.compute_key(token): token for token in estate.tokens}
    for key, token in keys.items():
        entry = components.tokens.get_stored(key)
        observations[token] = entry and msgspec.structs.replace(entry, key="", parent=keys.get(entry.parent))
    for lease_id in estate.leases:
        lease = components.leases.get_stored(lease_id)
        observations[lease_id] = lease and msgspec.structs.asdict(lease) | {"token": keys.get(lease.token)}
    certificates = node.store.barrier.view(f"logical/{estate.pki.entry['uuid']}/cert/")
    observations["certificates"] = {name: certificates.get(name) for name in certificates.walk()}
    stored = (key for key in node.store.barrier.root_view.walk() if is_replicated_key(key.encode()))
    kinds = (
        key.split("/")[: 3 if key.startswith("logical/") else 2]
        for key in stored
        if not key.startswith(UNCOMPARED_PREFIXES)
    )
    observations["counts"] = Counter("/".join(kind if kind[0] != "cubbyhole" else kind[:1]) for kind in kinds)
    return observations | {"report": node.core.components.takeover_hold.read_report()}


async def compare_after_each_round(rounds, directory):
    """Return the number of records that each catch-up has reused."""
    estate, reused_counts = Estate(), []
    async with held_node(estate, estate.save_snapshot(), directory) as node:
        for changes in rounds:
            for name, number in changes:
                getattr(estate, name)(number)
            snapshot = estate.save_snapshot()
            node.time = START + estate.seconds
            await node.request("update", "auth/token/create")
            await try_renewal(node, estate.tokens[2])
            async with held_node(estate, snapshot, directory, node.time) as fresh:
                expected = await observe(fresh, estate)
            data = await node.catch_up(snapshot, [entry["path"] for entry in expected["report"]["omitted"]])
            assert data["applied"], data["unaccepted_omissions"]
            for name, observation in (await observe(node, estate)).items():
                assert observation == expected[name], name
            reused_counts.append(data["reused_records"])
    return reused_counts


async def try_renewal(node, token):
    """Change a carried token on hold, which the catch-up must undo."""
    if not isinstance(await node.try_read("auth/token/lookup-self", token), type):
        await node.request("update", "auth/token/renew-self", token=token, increment=9000)


@pytest.mark.parametrize(
    "rounds",
    [
        [
            [("do_write", 0), ("do_delete", 1), ("do_fill_cubbyhole", 0), ("do_revoke_certificate", 0), ("do_wait", 1)],
            [("do_rotate_key", 0), ("do_write", 2), ("do_remount", 0), ("do_unmount", 1), ("do_import_issuer", 0)],
        ],
        [[("do_move_database", 1)], [("do_restrict_token", 3), ("do_taint", 2)]],
    ],
    ids=["deletions-remounts-rotation", "inputs-of-reused-items"],
)
async def test_catch_up_equals_a_fresh_takeover(rounds, tmp_path, monkeypatch):
    convert_in_this_process(monkeypatch)
    assert all(await compare_after_each_round(rounds, tmp_path))


async def test_items_that_one_catch_up_converts_are_reused_by_the_next(tmp_path, monkeypatch):
    convert_in_this_process(monkeypatch)
    source = LiveSource()
    source.write_secret("a", 1)
    async with held_node(source, source.save_snapshot(), tmp_path) as node:
        source.write_secret("a", 2)
        counts = [(await node.catch_up(source.save_snapshot()))["reused_records"] for _ in range(2)]
        assert (counts, await node.read_secret("a")) == ([1, 4], 2)  # the root token; a secret with two versions


@pytest.mark.slow
@pytest.mark.timeout(900)
@settings(max_examples=25, deadline=None, phases=[Phase.generate])  # shrinking would take minutes
@given(
    st.lists(
        st.lists(st.tuples(st.sampled_from(CHANGES), st.integers(0, CHOICES - 1)), min_size=2, max_size=10),
        min_size=2,
        max_size=3,
    )
)
def test_catch_up_equals_a_fresh_takeover_after_any_changes(rounds):
    with pytest.MonkeyPatch.context() as monkeypatch, tempfile.TemporaryDirectory() as directory:
        convert_in_this_process(monkeypatch)
        asyncio.run(compare_after_each_round(rounds, Path(directory)))
