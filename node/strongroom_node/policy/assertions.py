"""Run `policy test`: check policy files against assertions about requests. No I/O, and no server is needed."""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

import msgspec

from strongroom_node import hcl
from strongroom_node.policy.acl import ACL, ROOT_POLICY, PolicySet
from strongroom_node.policy.builtin import BUILTIN_POLICY_TEXTS, IMMUTABLE_POLICIES
from strongroom_node.policy.explain import explain
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.policy.query import Query, decide, find_named_folder
from strongroom_node.policy.rules import Policy
from strongroom_node.policy.samples import GrantCollector
from strongroom_node.policy.summary import summarize
from strongroom_node.policy.template import AliasContext, GroupContext, IdentityContext, render_rules
from strongroom_node.sdk.request import LISTS, Operation

EXPLAINED_FAILURES_MAX: Final = 100
"""The maximum number of failures that are reported with an explanation. Each explanation visits every rule."""

_OPERATIONS: Final = {
    **{name: (Operation(name),) for name in ("read", "list", "scan", "create", "update", "patch", "delete")},
    "write": (Operation.CREATE, Operation.UPDATE),
}
_OUTCOMES: Final = ("allow", "deny", "needs_approval", "needs_mfa")
_API_PREFIX: Final = re.compile(r"(https?://[^/]*/)?v1/")
_WORD: Final = re.compile(r""""([^"]*)"(?!\S)|'([^']*)'(?!\S)|(\S+)""")


class PolicyTestsInvalid(ValueError):
    """A file is neither a valid policy nor valid tests. The message names the file."""

    __test__ = False  # for pytest


class _Alias(msgspec.Struct, forbid_unknown_fields=True):
    id: str = ""
    name: str = ""
    metadata: dict[str, str] = {}
    custom_metadata: dict[str, str] = {}


class _Group(msgspec.Struct, forbid_unknown_fields=True):
    id: str = ""
    metadata: dict[str, str] = {}


class _Identity(msgspec.Struct, forbid_unknown_fields=True):
    """Aliases are keyed by mount accessor, and groups by name."""

    id: str = ""
    name: str = ""
    metadata: dict[str, str] = {}
    aliases: dict[str, _Alias] = {}
    groups: dict[str, _Group] = {}


class _TestBody(msgspec.Struct, forbid_unknown_fields=True):
    policies: list[str]
    allow: list[str] = []
    deny: list[str] = []
    identity: _Identity | None = None
    needs_approval: list[str] = []
    needs_mfa: list[str] = []

    def list_assertions(self) -> list[tuple[str, str]]:
        """Return each request with its expected outcome."""
        return [(outcome, text) for outcome in _OUTCOMES for text in getattr(self, outcome)]


class _Test(NamedTuple):
    file: str
    line: int
    name: str
    body: _TestBody

    @property
    def location(self) -> str:
        return f'{self.file}:{self.line}: test "{self.name}"'


def run_policy_tests(
    files: Mapping[str, str], now: float, *, before_assertion: Callable[[], object] = lambda: None
) -> dict[str, Any]:
    """Run the tests in `files` (contents by file name) and return the report. Raises PolicyTestsInvalid.

    `before_assertion` is called before each assertion, and may raise to abort the run.
    """
    policies, tests = _parse_files(files)
    if not tests:
        raise PolicyTestsInvalid(
            'no tests found; expected a block such as test "name" { policies = ["app"] allow = ["read a/b"] }'
        )
    failures: list[dict[str, Any]] = []
    assertion_count, policy_set = 0, PolicySet(())
    for test in tests:
        test_policies = _select_policies(test, policies)
        policy_set = policy_set if policy_set.policies == test_policies else PolicySet(test_policies)
        identity = _build_identity(test.body.identity)
        acl = policy_set.compile_acl(identity, now)
        for expected, text in test.body.list_assertions():
            before_assertion()
            assertion_count += 1
            request = _parse_request(test, text)
            query = _find_violating_query(acl, request, expected)
            if query is not None:
                is_explained = len(failures) < EXPLAINED_FAILURES_MAX
                summary = summarize(explain(test_policies, query, identity, now, acl)) if is_explained else ""
                test_location = {"file": test.file, "line": test.line, "test": test.name}
                failures.append({**test_location, "expected": expected, "request": text, "summary": summary})
            elif expected != "allow":
                for sample in _iter_queries_below(test_policies, identity, acl, request):
                    before_assertion()
                    if _find_violating_query(acl, sample, "deny") and _find_violating_query(acl, sample, expected):
                        raise PolicyTestsInvalid(
                            f'{test.location}: "{text}" must name one exact path. A folder or a pattern is taken '
                            "literally, and the policies allow other paths of that folder"
                        )
    report = {"tests": len(tests), "assertions": assertion_count, "failures": failures}
    warnings = _list_api_prefix_warnings(tests, policies)
    return {**report, "warnings": warnings} if warnings else report


def _list_api_prefix_warnings(tests: list[_Test], policies: Mapping[str, Policy]) -> list[str]:
    """Return a warning for each path that was copied from a URL, unless a policy has rules for a mount named `v1/`."""
    if any(rule.path.startswith("v1/") for policy in policies.values() for rule in policy.rules):
        return []
    return [
        f'{test.location}: "{text}" includes the API prefix /v1/, which is not part of policy paths. Remove it.'
        for test in tests
        for _, text in test.body.list_assertions()
        if _API_PREFIX.match(_parse_request(test, text).path)
    ]


def _iter_queries_below(
    policies: tuple[Policy, ...], identity: IdentityContext | None, acl: ACL, query: Query
) -> Iterator[Query]:
    """If a query names a folder or a pattern, yield the same request for each sample path of that folder."""
    if (folder := find_named_folder(query)) is None:
        return
    rules, _denials = render_rules(((each.name, rule.path, rule) for each in policies for rule in each.rules), identity)
    for sample in GrantCollector(acl, folder).iter_samples(rules, ()):
        if sample.operation in query.operations:
            yield replace(query, operations=(sample.operation,), path=sample.path)


def _find_violating_query(acl: ACL, query: Query, expected: str) -> Query | None:
    """Return the query for the first operation with an unexpected decision. A write is both create and update."""
    for operation in query.operations:
        decision = decide(acl, query, operation)
        outcomes = {
            "allow": decision.is_granted and not (decision.control_groups or decision.mfa_methods),
            "deny": not decision.is_granted,
            "needs_approval": bool(decision.control_groups),
            "needs_mfa": bool(decision.mfa_methods),
        }
        if not outcomes[expected]:
            return Query((operation,), query.path, query.parameters, needs_sudo=query.needs_sudo)
    return None


def _parse_files(files: Mapping[str, str]) -> tuple[dict[str, Policy], list[_Test]]:
    policies: dict[str, Policy] = {}
    policy_files: dict[str, str] = {}
    tests: list[_Test] = []
    for file, text in files.items():
        name = file.replace("\\", "/").rpartition("/")[2].lower().removesuffix(".hcl").removesuffix(".json")
        try:
            tree = hcl.parse(text)
            if tree.find_all("test"):
                tests += _parse_tests(file, tree)
            elif name in policies or name in IMMUTABLE_POLICIES:
                origin = f"in {policy_files[name]}" if name in policies else "as a built-in policy"
                raise PolicyTestsInvalid(f'{file}: a policy named "{name}" already exists {origin}')
            else:
                policies[name], policy_files[name] = _parse_policy_file(file, name, text, tree), file
        except (hcl.HCLError, PolicyInvalid) as error:
            raise PolicyTestsInvalid(f"{file}: {error}") from None
    return policies, tests


def _parse_policy_file(file: str, name: str, text: str, tree: hcl.ObjectValue) -> Policy:
    try:
        return parse_policy(name, text)
    except PolicyInvalid as error:
        if tree.find_all("path"):
            raise
        raise PolicyTestsInvalid(f"{file} is neither a policy nor a test: {error}") from None


def _parse_tests(file: str, tree: hcl.ObjectValue) -> Iterator[_Test]:
    for item in tree.items:
        if item.name != "test" or isinstance(item.value, hcl.Literal):
            raise PolicyTestsInvalid(f"{file}:{item.position.line}: a test file can contain only test blocks")
    for block in hcl.blocks(tree, "test"):
        test = _Test(file, block.position.line, " ".join(block.labels), _TestBody([]))
        try:
            test = test._replace(body=msgspec.convert(hcl.to_plain(block.body), _TestBody))
        except msgspec.ValidationError as error:
            raise PolicyTestsInvalid(f"{test.location}: {error}") from None
        if not test.body.list_assertions():
            raise PolicyTestsInvalid(f"{test.location} has no assertions: add allow or deny")
        yield test


def _select_policies(test: _Test, policies: Mapping[str, Policy]) -> tuple[Policy, ...]:
    selected = []
    for name in dict.fromkeys(name.lower() for name in test.body.policies):
        if name in policies:
            selected.append(policies[name])
        elif name in BUILTIN_POLICY_TEXTS:
            selected.append(Policy(name, ()) if name == ROOT_POLICY else parse_policy(name, BUILTIN_POLICY_TEXTS[name]))
        else:  # a misspelled name would make every deny assertion pass
            raise PolicyTestsInvalid(f'{test.location}: policy "{name}" not found in any file')
    return tuple(selected)


def _build_identity(identity: _Identity | None) -> IdentityContext | None:
    if identity is None:
        return None
    aliases = tuple(
        AliasContext(alias.id, alias.name, accessor, alias.metadata, alias.custom_metadata)
        for accessor, alias in identity.aliases.items()
    )
    groups = tuple(GroupContext(group.id, name, group.metadata) for name, group in identity.groups.items())
    return IdentityContext(identity.id, identity.name, identity.metadata, aliases, groups)


def _parse_request(test: _Test, text: str) -> Query:
    """Parse `[sudo] OPERATION PATH [KEY=VALUE...]`. A word with spaces is in single or double quotes."""
    words = ["".join(groups) for groups in _WORD.findall(text)]
    needs_sudo = words[:1] == ["sudo"]
    name, path, *pairs = [*words[needs_sudo:], "", ""][: max(2, len(words) - needs_sudo)]
    if name not in _OPERATIONS or not path or not all("=" in pair for pair in pairs):
        raise PolicyTestsInvalid(
            f'{test.location}: "{text}" must be "[sudo] OPERATION PATH [KEY=VALUE...]", with one of the operations '
            + ", ".join(_OPERATIONS)
            + ". Put a path with spaces in quotes"
        )
    operations, path = _OPERATIONS[name], path.removeprefix("/")
    if operations[0] in LISTS:
        path = path.removesuffix("/") + "/"
    return Query(operations, path, dict(pair.split("=", 1) for pair in pairs), needs_sudo=needs_sudo)
