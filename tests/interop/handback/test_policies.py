"""The report covers every request that the real target decides differently. `STRONGROOM_SEED` selects other policies."""

import json
import os
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest
from support.handback.policies import FOREIGN_TEXTS, PORTABLE_TEXTS, create_client, generate_policy_set
from support.handback.servers import Origin

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(900)]

SET_COUNT = 105
FIRST_SEED = int(os.environ.get("STRONGROOM_SEED", "0")) * SET_COUNT
PREFIX = "sys/policies/acl/"


def decide(server, policy_set, target):
    """Return whether each request is authorized, for each policy alone and for both."""
    first, second = policy_set.texts
    decisions = {}
    with closing(HTTPConnection("127.0.0.1", server.port)) as connection:
        for names in ((first,), (second,), (first, second)):
            headers = {"X-Vault-Token": create_client(server, *names, team="a").token}
            for number, (method, path, body) in enumerate(policy_set.requests):
                if target == "openbao" or "detailed-" not in path:
                    connection.request(method, f"/v1/{path}", json.dumps(body) if body else None, headers)
                    response = connection.getresponse()
                    response.read()
                    decisions[names, number] = response.status != 403
    return decisions


@pytest.fixture(scope="module", params=["vault", "openbao"])
def comparison(request, tmp_path_factory):
    """Yield the target, and each set with the requests that differ: the token's policies, the request, and the result."""
    target = request.param
    policy_sets = [generate_policy_set(FIRST_SEED + number) for number in range(SET_COUNT)]
    with ExitStack() as stack:
        source = Origin("strongroom_raft", tmp_path_factory.mktemp("policies"), stack)
        texts = FOREIGN_TEXTS | PORTABLE_TEXTS
        for policy_set in policy_sets:
            texts |= policy_set.texts
            for path, body in policy_set.writes.items():
                source.post(path, **body)
        for name, text in texts.items():
            source.post(PREFIX + name, policy=text)
        ours = [decide(source, policy_set, target) for policy_set in policy_sets]
        server = source.hand_back(target)
        results = []
        for policy_set, before in zip(policy_sets, ours, strict=True):
            changes = sorted(decide(server, policy_set, target).items() - before.items())
            results.append((policy_set, [(names, policy_set.requests[n], allowed) for (names, n), allowed in changes]))
        print(sum(map(len, ours)), "requests,", sum(len(changes) for _, changes in results), "decided differently")
        yield server, results


def list_expected_entries(kind, method, path):
    """Return the consents that cover a newly allowed request, and the texts of which one covers a rejected one."""
    if "detailed-" in path:
        return ["routes", "listing"], ["also denies OpenBao's other paths"]
    if kind == "parameters":
        return ["parameters", "empty-parameters"], ["may reject"]
    if kind in {"names", "mounts"}:
        consent = "case" if kind == "names" else "tune" if path.endswith("/tune") else "slash"
        is_usual = path.islower() and not path.endswith("/")
        return [consent], ["do not grant a name", *["must spell a name"] * (not is_usual)]
    if method == "LIST":
        return ["listing"], ["does not list", "such a rule denies"]
    return [], ["such a rule denies"]


def is_covered(report, kind, names, request, is_allowed):
    consents, texts = list_expected_entries(kind, *request[:2])
    if is_allowed:
        paths = {f"{PREFIX}{name}/{consent}" for name in names for consent in (*consents, "nested")}
        return any(entry["path"] in paths for entry in report["omitted"])
    paths = {PREFIX + name for name in ("", *names)}
    return any(text in entry["reason"] for entry in report["changed"] if entry["path"] in paths for text in texts)


def test_report_covers_every_request_that_is_decided_differently(comparison):
    server, results = comparison
    assert {policy_set.kind for policy_set, changes in results if changes} >= {"parameters", "names", "mounts"}
    failures = [
        f"{policy_set.texts} {uncovered[:2]}"
        for policy_set, changes in results
        if (uncovered := [change for change in changes if not is_covered(server.report, policy_set.kind, *change)])
    ]
    assert not failures, "\n".join(failures)


def test_listing_needs_consent_only_if_a_folder_becomes_listable(comparison):
    server, results = comparison
    for policy_set, changes in results:
        if policy_set.kind == "folders":
            needs_consent = any(server.list_omitted(f"{PREFIX}{name}/") for name in policy_set.texts)
            assert needs_consent == any(is_allowed for *_, is_allowed in changes), policy_set.texts


def test_target_parses_every_notation(comparison):
    server, _ = comparison
    for name, text in (FOREIGN_TEXTS | PORTABLE_TEXTS).items():
        assert create_client(server, name).status("GET", "sys/mounts") == 200, name
        assert (server.get(PREFIX + name)["policy"] == text) == (name in PORTABLE_TEXTS), name
