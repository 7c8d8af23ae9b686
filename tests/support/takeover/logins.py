"""What the estates of all auth methods share."""

TOKEN_FIELDS = {
    "token_bound_cidrs": ["127.0.0.1", "10.1.0.0/16"],
    "token_explicit_max_ttl": 9000,
    "token_max_ttl": 7200,
    "token_no_default_policy": True,
    "token_num_uses": 50,
    "token_period": 1800,
    "token_policies": ["b", "a"],
    "token_ttl": 3600,
    "token_type": "service",
}


def build_token_fields(source):
    """Return a value for every token parameter that the source has."""
    if source.name == "vault_file":  # 1.19 has no alias_metadata
        return TOKEN_FIELDS
    if source.product == "vault":
        return TOKEN_FIELDS | {"alias_metadata": {"team": "a"}}
    return TOKEN_FIELDS | {"token_strictly_bind_ip": True, "token_bound_cidrs": []}  # they exclude each other


def write_all(source, mount, bodies):
    """Write bodies by path below a mount, and return what a read of each returns."""
    for path, body in bodies.items():
        source.post(f"{mount}/{path}", **body)
    return {f"{mount}/{path}": source.get(f"{mount}/{path}") for path in bodies}


def assert_converted(server, reads, *different):
    """Assert that nothing was omitted, and that each field reads as before. Empty values are all equal."""
    for path, before in reads.items():
        assert server.list_omitted("/".join(path.split("/")[:2]) + "/") == {}
        after = server.get(path)
        for name in before.keys() - set(different):
            assert (after.get(name) or None) == (before[name] or None), (path, name)


def log_in(server, path, **body):
    return server.with_token("").post(path, **body)["auth"]


def try_login(server, path, **body):
    return server.with_token("").status("POST", path, **body)


def renew(server, auth):
    """Return the status of a token's renewal."""
    return server.status("POST", "auth/token/renew", token=auth["client_token"])
