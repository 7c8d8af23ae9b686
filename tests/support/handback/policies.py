"""Policies for the tests of a handback: rules, notations that only we parse, and generated sets."""

import json
import random
from dataclasses import dataclass
from itertools import product

from strongroom_node.policy.mistakes.overlaps import list_overridden_restrictions
from strongroom_node.policy.parse import parse_policy

TEAM = "{{identity.entity.metadata.team}}"
MFA = 'mfa_methods = ["m"]'


def rule(path, capabilities, settings=""):
    return f'path "{path}" {{ capabilities = {json.dumps(capabilities.split())} {settings} }}\n'


def _json_rule(**settings):
    return json.dumps({"path": {"sys/mounts": {"capabilities": ["read"], **settings}}})


_GRANT = rule("sys/mounts", "read")
FOREIGN_TEXTS = {
    "byte-order-mark": "\ufeff" + _GRANT,
    "carriage-returns": "# comment\r" + _GRANT.strip(),
    "null-character": "#\0\n" + _GRANT,
    "reserved-character": _GRANT + rule("\ue123", "read"),
    "repeated-name": 'name = "a"\nname = "b"\n' + _GRANT,
    "repeated-capabilities": rule("sys/mounts", "list", 'capabilities = ["read"]'),
    "repeated-parameter": _GRANT + rule("a", "read", "denied_parameters = { a = [] a = [] }"),
    "parameter-in-two-cases": _GRANT + rule("a", "read", 'denied_parameters = { a = ["1"] A = ["2"] }'),
    "assigned-paths": 'path = { "sys/mounts" = { capabilities = ["read"] } }',
    "empty-path-list": "path = []\n" + _GRANT,
    "days-and-hours": _GRANT + rule("a", "read", 'max_wrapping_ttl = "1d2h"'),
    "fraction": _GRANT + rule("a", "read", 'min_wrapping_ttl = "1.5"'),
    "octal": _GRANT + rule("a", "read", "min_wrapping_ttl = 010"),
    "date": _GRANT + rule("a", "read", 'expiration = "2099-01-01"'),
    "filter-without-list": _GRANT + rule("a", "read", 'list_scan_response_keys_filter_path = "{{ .key }}"'),
    "filter-in-denial": _GRANT + rule("a", "deny", 'list_scan_response_keys_filter_path = "{{ .key }}"'),
    "invalid-value-in-denial": _GRANT + rule("a", "deny", "allowed_parameters = 1"),
    "time-template": _GRANT + rule("a/{{time.now}}", "read"),
    "json-lists": '{"path": [{"sys/mounts": [{"capabilities": ["read"]}]}]}',
    "json-without-capabilities": _json_rule()[:-2] + ', "a": {"denied_parameters": {"a": []}}}}',
    "json-escaped-slash": _json_rule().replace("/", "\\/"),
    "json-surrogates": _json_rule(comment="\U0001f600"),
    "json-boolean": _json_rule(allowed_parameters={"a": [True]}),
    "json-null": _json_rule(denied_parameters={"a": [None]}),
    "json-nested-list": _json_rule(allowed_parameters={"a": [["b"]]}),
}
"""Policies that grant `read` on `sys/mounts` here, and that Vault or OpenBao rejects or misreads."""

PORTABLE_TEXTS = {
    "comments": "# é\r\n/* b */ // c\r\n" + _GRANT + _GRANT,
    "legacy": 'name = "a"\npath "sys/mounts" { policy = "read" comment = "b" }',
    "json": _json_rule(allowed_parameters={"a": ["b", 1], "c": []}),
    "values": rule("sys/mounts", "read", 'denied_parameters { a = [true, 1, "b", ["c"]] }'),
    "durations": _GRANT + rule("a", "read", 'min_wrapping_ttl = 60 max_wrapping_ttl = "1h30m"'),
}


def create_client(server, *policies, team=None):
    """Return a client with these policies and, if `team` is given, an entity with that metadata."""
    if team is None:
        return server.with_token(server.post("auth/token/create", policies=policies)["auth"]["client_token"])
    server.post("auth/token/roles/teams", allowed_entity_aliases="*")
    auth = server.post("auth/token/create/teams", policies=policies, entity_alias=f"t{team.encode().hex()}")["auth"]
    server.post(f"identity/entity/id/{auth['entity_id']}", metadata={"team": team})
    return server.with_token(auth["client_token"])


@dataclass
class PolicySet:
    """Two policies for paths that no other set names, the writes that create those paths, and the requests to them."""

    kind: str
    texts: dict[str, str]
    writes: dict[str, dict]
    requests: list[tuple[str, str, dict]]


def generate_policy_set(seed):
    generator = random.Random(seed)
    kind = list(_GENERATORS)[seed % len(_GENERATORS)]
    name = f"g{seed}x"
    generate_rule, writes, requests = _GENERATORS[kind](name, generator)

    def generate_text():
        text = "".join(generate_rule() for _ in range(generator.randint(1, 3)))
        return generate_text() if list_overridden_restrictions(parse_policy("", text).rules) else text

    texts = {f"{name}-{each}": generate_text() for each in "ab"}
    return PolicySet(kind, texts, writes, requests)


def _generate_folders(name, generator, variables=(), settings=("",)):
    def generate_rule():
        head = generator.choices(["a", "ab", "+", *variables], k=generator.choice([0, 0, 1, 1, 2]))
        last = generator.choice(["a", "a/", "+", "+/", "*", "*", "*", "a*", *variables])
        capabilities = generator.choice(["deny", "read", "list", "read list"])
        return rule("/".join([name, *head, last]), capabilities, generator.choice(settings))

    paths = ["/".join([name, *parts]) for count in (1, 2, 3) for parts in product(["a", "ab", "z"], repeat=count)]
    requests = [(method, path, {}) for path in paths for method in ("LIST", "GET")]
    return generate_rule, {f"sys/mounts/{name}": {"type": "kv"}}, [("LIST", name, {}), *requests]


def _generate_names(name, generator):
    def generate_rule():
        last = generator.choice(["*", "*", "+", "+/policies", "ab", "Ab", "a*", "A*", "ab/*", "AB/policies", TEAM])
        return rule(f"auth/{name}/users/{last}", generator.choice(["deny", "read", "update", "read update"]))

    writes = {f"sys/auth/{name}": {"type": "userpass"}}
    paths = [f"auth/{name}/users/{user}" for user in ("a", "A", "ab", "Ab", "aB", "AB", "z")]
    requests = [each for path in paths for each in (("GET", path, {}), ("POST", f"{path}/policies", {"policies": "a"}))]
    return generate_rule, writes, requests


def _generate_mounts(name, generator):
    def generate_rule():
        last = generator.choice(["*", "*", "+", "+/", "a", "a/", "a*", "a/*", "a/+", "a/tune", "+/tune"])
        return rule(f"sys/mounts/{name}/{last}", generator.choice(["deny", "read", "read", "update"]))

    writes = {f"sys/mounts/{name}/{each}": {"type": "kv"} for each in "az"}
    return generate_rule, writes, [("GET", path + end, {}) for path in writes for end in ("", "/", "/tune", "/z/tune")]


def _generate_parameters(name, generator):
    def generate_rule():
        constraint = generator.choice(["allowed_parameters", "denied_parameters"])
        field = generator.choice(["allowed_policies", "orphan", "token_period"])
        listed = json.dumps(generator.sample(["dev*", "admin", True, "1h", 60], generator.choice([0, 0, 1, 2])))
        return rule(path, "create update", f"{constraint} = {{ {field} = {listed} }}")

    path = f"auth/token/roles/{name}"
    values = {
        "allowed_policies": ["dev-a", "dev-a,admin", "Admin", ["admin"], "", []],
        "orphan": [True, "true", 1, False],
        "token_period": ["1h", "60m", 60, "60"],
    }
    return generate_rule, {}, [("POST", path, {field: value}) for field, each in values.items() for value in each]


def _generate_routes(name, generator):
    def generate_rule():
        route = generator.choice(["metadata", "metadata", "detailed-metadata", "+"])
        last = generator.choice(["*", "*", "a/*", "a/a/*", "+/a/*", "a/", f"{TEAM}/*"])
        return rule(f"{name}/{route}/{last}", generator.choice(["deny", "read", "read list", "read list"]))

    folders = ["", "a/", "z/", "a/a/", "z/a/", "a/z/", "a/a/z/"]
    requests = [("LIST", f"{name}/{route}metadata/{each}", {}) for route in ("", "detailed-") for each in folders]
    return generate_rule, {f"sys/mounts/{name}": {"type": "kv-v2"}}, requests


_GENERATORS = {
    "folders": _generate_folders,
    "templates": lambda name, generator: _generate_folders(name, generator, (TEAM,)),
    "conditions": lambda name, generator: _generate_folders(name, generator, (TEAM,), ("", "", MFA)),
    "names": _generate_names,
    "mounts": _generate_mounts,
    "parameters": _generate_parameters,
    "routes": _generate_routes,
}
