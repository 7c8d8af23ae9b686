"""A slow reference ACL, written from the documented rules, against which the real one is tested."""


def oracle_segments_match(pattern, path):
    is_prefix = pattern.endswith("*")
    wanted = (pattern[:-1] if is_prefix else pattern).split("/")
    path_segments = path.split("/")
    if is_prefix:
        if len(path_segments) < len(wanted):
            return False
        last = wanted.pop()
        if not path_segments[len(wanted)].startswith(last):
            return False
        path_segments = path_segments[: len(wanted)]
    return len(path_segments) == len(wanted) and all(w in ("+", g) for w, g in zip(wanted, path_segments))


def oracle_is_segment_pattern(pattern):
    return any(part.startswith("+") for part in pattern.split("/")[1:]) or pattern.split("/")[0] == "+"


def oracle_matches(pattern, path):
    if oracle_is_segment_pattern(pattern):
        return oracle_segments_match(pattern, path)
    if pattern.endswith("*"):
        return path.startswith(pattern[:-1])
    return False


def oracle_priority(pattern, is_exact):
    if is_exact:
        return (float("inf"),)
    bare = pattern.removesuffix("*")
    if oracle_is_segment_pattern(pattern):
        first, plus = pattern.index("+"), bare.split("/").count("+")
    else:
        first, plus = len(bare), 0
    return (first, not pattern.endswith("*"), -plus, len(bare), bare)


def oracle_closest(patterns, path):
    """Return the priority and pattern of the rule for one spelling of a path, or None."""
    exact = [p for p in patterns if p == path and not oracle_is_segment_pattern(p) and not p.endswith("*")]
    matches = exact or [p for p in patterns if oracle_matches(p, path)]
    return max(((oracle_priority(p, bool(exact)), p) for p in matches), default=None)


def oracle_ranked_pattern(rules, path, is_list):
    """Return the pattern that ranks highest, or None. `rules` is a list of (pattern, set of capability names)."""
    patterns, denied = [p for p, _ in rules], {p for p, names in rules if "deny" in names}
    slashed, bare = oracle_closest(patterns, path), None
    if is_list and path.endswith("/"):
        bare = oracle_closest(patterns, path[:-1])
    if slashed is None or bare is None:
        return (slashed or bare or (None, None))[1]
    if bare[1] in denied and bare[0] >= slashed[0]:
        return bare[1]
    if bare[1] not in denied and bare[0] == (float("inf"),) != slashed[0]:
        return bare[1]
    return slashed[1]


def oracle_is_inside(inner, outer):
    """Return whether `outer` matches the shortest path of `inner`, and a longer one, with names that no rule has."""
    path = "/".join("?" if part == "+" else part for part in inner.split("/"))
    examples = [path[:-1] + "?", path[:-1] + "?/?"] if inner.endswith("*") else [path]
    return all(oracle_closest([outer], each) for each in examples)


def oracle_decide(rules, path, is_list):
    """Return the deciding pattern and its capabilities. A `deny` inside the highest-ranking grant applies too."""

    def merge(wanted):
        return set().union(*[caps for p, caps in rules if p == wanted])

    pattern = oracle_ranked_pattern(rules, path, is_list)
    names = merge(pattern)
    for denial, caps in rules if names and "deny" not in names else ():
        if "deny" in caps and oracle_matches(denial, path) and oracle_is_inside(denial, pattern):
            exception = merge(oracle_closest([p for p, _ in rules if oracle_is_inside(p, denial)], path)[1])
            names &= exception
            if "deny" in exception or not names:
                return denial, {"deny"}
    return pattern, names


def oracle_deciding_pattern(rules, path, is_list):
    return oracle_decide(rules, path, is_list)[0]


def oracle_capabilities(rules, path, is_list=True):
    names = oracle_decide(rules, path, is_list)[1]
    return ["deny"] if "deny" in names or not names else sorted(names)
