"""Send the probes of a case to both servers, and collect the differences.

| Probe | Request |
|---|---|
| `unset` | Read before anything is written |
| `base` | Create with the smallest body |
| `delete` | Delete, read, and delete again |
| `early` | Create before the prerequisites |
| `orphan` | Delete the prerequisites, then read and write |
| `untidy` | Create with an untidy value in one field |
| `null`, `empty`, `omitted` | Update that object with null, with the empty value, and without the field |
| `patch-null` | The same with PATCH, where both servers have it |
| `create-null`, `create-empty` | Create with null, and with the empty value |
"""

import itertools
from dataclasses import dataclass

from support.suites.differential.case import With
from support.suites.differential.values import EMPTY_BY_TYPE, generate_value

_ABSENT = "(absent)"
_MOUNT_BODIES = {"secret": {"type": "kv", "options": {"version": "2"}}}
_numbers = itertools.count(1)


@dataclass(frozen=True)
class Difference:
    """`name` is `path field probe key`. The field is `-` for a probe of the whole object."""

    name: str
    detail: str


def _flatten(data, prefix=""):
    """Return nested maps as one, with dotted keys. Go encodes an empty list or map as null or not, as it happens."""
    flat = {}
    for key, value in data.items():
        if isinstance(value, dict) and value:
            flat |= _flatten(value, f"{prefix}{key}.")
        elif value not in (None, [], {}):
            flat[prefix + key] = value
    return flat


def _is_mismatch(theirs, ours):
    """Compare two values and their types. We may return an empty value where Vault omits the key."""
    return repr(theirs) != repr(ours) and (theirs is not _ABSENT or bool(ours))


def _describe_status(reply):
    return f"{reply.status} {' '.join(reply.error.split())[:160]}".strip()


class Walk:
    """The comparison of one case. `verbs` holds Vault's field schemas for the operations that both servers have."""

    def __init__(self, case, vault, strongroom, verbs):
        self._case = case
        self._peers = (vault, strongroom)
        self._verbs = verbs
        self._mount = ""
        self._base_mismatches = {}
        self._mismatches = {}
        self._vault_keys = set()
        self._differences = []
        self.writes = 0

    def run(self):
        """Return the differences. A key that Vault never returns is an addition of ours, and not a difference."""
        if not self._case.probes:
            self._probe_object()
        schemas = self._verbs["post"]
        for name in self._case.only or sorted(schemas.keys() | self._case.values.keys()):
            self._probe_field(name, schemas.get(name, {}))
        self._unmount()
        return [difference for key, difference in self._differences if not key or key in self._vault_keys]

    def _probe_object(self):
        case = self._case
        self._start()
        self._compare_read("- unset")
        replies = self._write("- base", case.base)
        assert replies[0].status < 300, f"Vault rejects the base of {case.path}: {replies[0].error}"
        self._base_mismatches = dict(self._mismatches)
        if "delete" in self._verbs:
            for _ in range(2):
                self._write("- delete", None, "DELETE")
        if not case.setup:
            return
        if not any(step.keep for step in case.setup):
            self._unmount()
            self._start(with_setup=False)
            self._write("- early", case.base)
        self._start()
        self._write("- base", case.base)
        for step in reversed(case.setup):
            if step.method == "GET":
                continue
            self._compare_status("- orphan delete-status", self._send("DELETE", step.delete or step.path))
            self._compare_read("- orphan")
        self._write("- orphan", case.base)
        self._unmount()

    def _probe_field(self, name, schema):
        case = self._case
        value = case.values[name] if name in case.values else generate_value(name, schema)
        base = case.base
        if isinstance(value, With):
            value, base = value.value, {**base, **value.others}
        untidy = {**base, name: value}
        empty = EMPTY_BY_TYPE[schema.get("type", "string")]
        updates = [
            ("null", "POST", {**base, name: None}),
            ("empty", "POST", {**base, name: empty}),
            ("omitted", "POST", {key: each for key, each in base.items() if key != name}),
        ]
        if "patch" in self._verbs:
            updates.append(("patch-null", "PATCH", {name: None}))
        reported = None
        for probe, method, body in self._select(updates):
            if reported != len(self._differences):  # the servers may have diverged
                self._start()
            if not self._write_untidy(name, untidy, is_first=probe == "null"):
                break
            reported = len(self._differences)
            self._write(f"{name} {probe}", body, method)
        for probe, method, body in self._select([(f"create-{probe}", *rest) for probe, *rest in updates[:2]]):
            self._start()
            self._write(f"{name} {probe}", body, method)

    def _select(self, requests):
        return [request for request in requests if not self._case.probes or request[0] in self._case.probes]

    def _write_untidy(self, name, body, *, is_first):
        """Return whether both servers accept the value. A generated value that Vault rejects is not valid."""
        vault, strongroom = replies = self._send("POST", self._case.path, body)
        if is_first and (vault.status < 300 or name in self._case.values):
            self._compare_status(f"{name} untidy status", replies)
        is_accepted = vault.status < 300 and strongroom.status < 300
        if is_accepted:
            self._compare_read(f"{name} untidy" if is_first else "")
        return is_accepted

    def _start(self, *, with_setup=True):
        """Choose a new name, or a new mount for a path without a name, and create the prerequisites."""
        case = self._case
        if case.mount and not (self._mount and "$name" in case.path):
            self._unmount()
            self._mount = f"{case.mount}-{next(_numbers)}"
            kind = case.mount.removeprefix("auth/")
            self._require(self._send("POST", self._locate_mount(), _MOUNT_BODIES.get(kind, {"type": kind})))
        name = f"item{next(_numbers)}x"
        for peer in self._peers:
            peer.variables = {"name": name, "account": "210987654321"}
        for step in case.setup if with_setup else ():
            self._require(self._send(step.method, step.path, step.body, step.keep))
        if case.mount or "$" in case.path:
            self._mismatches = {}

    def _require(self, replies):
        assert all(reply.status < 300 for reply in replies), f"the setup of {self._case.path} failed: {replies}"

    def _locate_mount(self):
        return f"sys/{self._mount}" if self._mount.startswith("auth/") else f"sys/mounts/{self._mount}"

    def _unmount(self):
        if self._mount:
            self._send("DELETE", self._locate_mount())
        self._mount = ""

    def _send(self, method, path, body=None, keep=None):
        if self._mount and path.startswith(f"{self._case.mount}/"):
            path = self._mount + path.removeprefix(self._case.mount)
        self.writes += method != "GET"
        return [peer.send(method, path, body, keep) for peer in self._peers]

    def _write(self, probe, body, method="POST"):
        replies = self._send(method, self._case.path, body)
        self._compare_status(f"{probe} status", replies)
        if (replies[0].status < 300) == (replies[1].status < 300):
            self._compare_read(probe)
        return replies

    def _compare_status(self, name, replies):
        """Compare two statuses. Vault returns 500 for many invalid writes, where we return 400 on purpose."""
        vault, strongroom = replies
        is_tolerated = not name.endswith("read-status") and vault.status in {0, 500} and strongroom.status == 400
        if vault.status != strongroom.status and not is_tolerated:
            self._report(name, "", _describe_status(vault), _describe_status(strongroom))

    def _compare_read(self, probe):
        """Report the keys that differ, unless they did so before this probe. Without a probe, only remember them."""
        if "get" not in self._verbs and not self._case.read:
            return
        replies = self._send("GET", self._case.read or self._case.path)
        if replies[0].status != replies[1].status:
            if probe:
                self._compare_status(f"{probe} read-status", replies)
            return
        self._vault_keys |= replies[0].data.keys()
        theirs, ours = (_flatten(reply.data) for reply in replies)
        pairs = {key: (theirs.get(key, _ABSENT), ours.get(key, _ABSENT)) for key in sorted({*theirs, *ours})}
        mismatches = {
            key: pair for key, pair in pairs.items() if _is_mismatch(*pair) and key not in self._case.volatile
        }
        for key, pair in mismatches.items():
            if probe and pair not in (self._mismatches.get(key), self._base_mismatches.get(key)):
                self._report(f"{probe} {key}", key.partition(".")[0], *map(repr, pair))
        self._mismatches = mismatches

    def _report(self, name, key, theirs, ours):
        difference = Difference(f"{self._case.path} {name}", f"Vault {theirs[:200]} | Strongroom {ours[:200]}")
        field, probe, subject = name.split(" ", 2)
        if not self._case.probes or (probe in self._case.probes and {"status", field} & set(subject.split("."))):
            self._differences.append((key, difference))
