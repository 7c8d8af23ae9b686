"""Generate random policies and equivalent spellings of requests, and compare a real core with a slow oracle."""

import random
from contextlib import asynccontextmanager
from dataclasses import dataclass
from urllib.parse import quote

from support.harness.node import running_node
from support.suites.acl_oracle import oracle_capabilities, oracle_deciding_pattern

from strongroom_node.http.decode import split_target
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.policy.template import IdentityContext
from strongroom_node.sdk.errors import PolicyDenied
from strongroom_node.sdk.internal.named_paths import NamedPath
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

NEEDS = {Operation.READ: "read", Operation.UPDATE: "update", Operation.DELETE: "delete", Operation.LIST: "list"}
TEMPLATE = "{{identity.entity.metadata.m}}"
NAMES = ("boss", "Team-A", "myApp", "a", "x1")
CAPABILITIES = (["deny"], ["deny"], ["read", "list"], ["update"], list(NEEDS.values()), [*NEEDS.values(), "sudo"])


@dataclass(frozen=True)
class NamedRoute:
    """A mount's path that contains a name. `before` and `after` are the text around the name."""

    named: NamedPath
    before: str
    after: str
    is_rest: bool

    @property
    def allows_slash(self):
        return self.named.spelling.has_slash


def list_named_routes(core):
    """List every path whose declaration gives its name several spellings."""
    named_paths = []
    for mount in core.components.mounts.all().values():
        for named in core.components.router.get_route(mount).canonicalizable_paths.values():
            if not named.path.unauthenticated:
                marks = dict.fromkeys(named.path.captures, "x") | {named.field: "<name>"}
                before, after = (mount.path + named.build_path(marks)).split("<name>")
                named_paths.append(NamedRoute(named, before, after, f"{{{named.field}}}" not in named.path.pattern))
    return named_paths


def randomize_case(rng, text):
    """Return the text with different letter case."""
    return "".join(rng.choice((character.lower(), character.upper())) for character in text)


def spell_target(rng, named_route, name, operation):
    """Spell a target as some client might."""
    if named_route.allows_slash:
        name += "/" if operation in {Operation.READ, Operation.DELETE} and rng.random() < 0.5 else ""
    else:
        name = randomize_case(rng, name)
    path = "/v1/" + named_route.before + name + named_route.after
    path = "".join(f"%{ord(c):02x}" if c.isalnum() and rng.random() < 0.1 else quote(c, safe="/") for c in path)
    return path + "/" if operation is Operation.LIST else path


def generate_rules(rng, named_route, name):
    """Generate patterns that match the object or nearly do, with capabilities."""
    for _ in range(rng.randint(1, 5)):
        written = rng.choice(
            (name, name if named_route.allows_slash else randomize_case(rng, name), rng.choice(NAMES), TEMPLATE)
        )
        parts = (named_route.before + written + named_route.after).split("/")
        if rng.random() < 0.3:
            parts[rng.randrange(len(parts))] = "+"
        pattern = "/".join(parts)
        end = rng.random()
        if end < 0.2:
            pattern += "/"
        elif end < 0.4 and not pattern.endswith("+"):
            pattern += rng.choice(("*", "/*"))
        elif end < 0.6 and TEMPLATE not in pattern:
            pattern = pattern[: rng.randint(1, len(pattern))].rstrip("+") + "*"
        yield pattern, rng.choice(CAPABILITIES)


def oracle(named_route, written, value, path, operation):
    """Evaluate the rules slowly: normalize all spellings, then apply each rule."""
    first = named_route.before.count("/")
    last = None if named_route.is_rest else first + 1

    def one(text):
        parts = text.split("/")
        if len(parts) <= first:
            return text
        if not named_route.allows_slash:
            parts[first:last] = [part.lower() for part in parts[first:last]]
        text = "/".join(parts)
        return text + "/" if named_route.allows_slash and not text.endswith(("/", "*")) else text

    normalized_path, table = one(path), []
    for pattern, names in written:
        if TEMPLATE in pattern:
            if not value:
                continue
            filling = value
            if "/" in value:
                here = pattern.split("/").index(next(part for part in pattern.split("/") if TEMPLATE in part))
                if (
                    "deny" not in names
                    or here >= len(normalized_path.split("/"))
                    or not normalized_path.split("/")[here]
                ):
                    continue
                filling = normalized_path.split("/")[here]
            table.append((one(pattern.replace(TEMPLATE, filling)), set(names)))
        else:
            table.append((one(pattern), set(names)))
    return oracle_capabilities(table, normalized_path, is_list=operation is Operation.LIST)


def is_equivalent_denied(named_route, written, name, operation):
    """Return whether a `deny` decides a request with the same effect. Only a rule without the name can match one."""
    mount_path = named_route.before.partition("/")[0] + "/"
    rules = [(pattern, set(names)) for pattern, names in written]
    denied_patterns = {pattern for pattern, names in written if "deny" in names}
    return any(
        oracle_deciding_pattern(rules, mount_path + equivalent.path.format(path=name), False) in denied_patterns
        for equivalent in named_route.named.path.equivalents
        if equivalent.restricts(operation)
    )


class SpellingChecker:
    """Wraps a core to query only its authorization decisions."""

    def __init__(self, core):
        self.core, self.named_routes = core, list_named_routes(core)

    def is_allowed(self, acl, operation, target):
        path, _ = split_target(target)
        request = Request(operation, path.removeprefix("/v1/"), auth=TokenEntry(key="k"))
        route = self.core.components.router.find(request.path)
        self.core.pipeline._match_declaration(request, route)
        self.core.components.acl_resolver.get_acl = lambda _entry, _identity, **_: acl
        try:
            self.core.pipeline._authorize(request, route).send(None)  # waits for long policies only
        except StopIteration:
            return True
        except PolicyDenied:
            return False
        raise AssertionError("the decision waits for something")

    def check_all(self, seeds):
        """Check one random pair for each seed."""
        assert len(self.named_routes) > 40
        for seed in seeds:
            self.check(seed)

    def check(self, seed):
        """Check one random pair of policies and requests."""
        rng = random.Random(seed)
        named_route, name = rng.choice(self.named_routes), rng.choice(NAMES)
        if named_route.is_rest and rng.random() < 0.2:
            name += "/b"
        operation = rng.choice([op for op in NEEDS if op in named_route.named.path.handlers])
        written = list(generate_rules(rng, named_route, name))
        value = rng.choice((name, randomize_case(rng, name), "", "a/b")) if "/" not in name else ""
        text = "".join(
            f'path "{pattern}" {{ capabilities = [{", ".join(f"{chr(34)}{one}{chr(34)}" for one in names)}] }}\n'
            for pattern, names in written
        )
        caller = IdentityContext("e", "ann", metadata={"m": value})
        acl = compile_policies([parse_policy("p", text)], identity=caller)
        path = named_route.before + name + named_route.after + ("/" if operation is Operation.LIST else "")
        names = oracle(named_route, written, value, path, operation)
        expected = NEEDS[operation] in names and ("sudo" in names or not named_route.named.path.sudo)
        expected &= not is_equivalent_denied(named_route, written, name, operation)
        for target in (spell_target(rng, named_route, name, operation) for _ in range(2)):
            got = self.is_allowed(acl, operation, target)
            assert got == expected, f"seed {seed}: {operation} {target} with m={value!r} and\n{text}"


@asynccontextmanager
async def running_checker():
    """Run a node with a mount of every auth method."""
    async with running_node() as node:
        for method in (
            "approle",
            "aws",
            "azure",
            "cert",
            "github",
            "jwt",
            "kubernetes",
            "ldap",
            "okta",
            "radius",
            "userpass",
        ):
            await node.request("update", f"sys/auth/{method}", type=method)
        yield node
