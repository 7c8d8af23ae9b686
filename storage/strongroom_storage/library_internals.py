"""Check at import that a library still has the private names that we override or set.

Reading a renamed attribute fails by itself. Overriding or setting one would silently disable a protection.
"""


def require_internals(owner: type, *names: str) -> None:
    """Raise ImportError unless each name is an attribute of the class, or one that its constructor uses."""
    constructor = getattr(vars(owner).get("__init__"), "__code__", None)
    instance_names = () if constructor is None else constructor.co_names
    if missing := [name for name in names if not hasattr(owner, name) and name not in instance_names]:
        raise ImportError(
            f"the installed version of {owner.__module__.partition('.')[0]} is not supported: {owner.__name__} "
            f"lacks {', '.join(missing)}. Install the version in this release's constraints.txt"
        )
