"""The cases, in one module for each area. A module has three names:

- `CASES`: the paths to compare.
- `EXPECTED`: the deliberate differences, as patterns of `path field probe key`, each with its reason. Each of the four
  words is a glob, or several with `|` between them.
- `NOT_COMPARED`: globs of the paths that need no case, each with its reason.
"""

import pkgutil
import re
from fnmatch import fnmatchcase
from importlib import import_module

NAMES = sorted(module.name for module in pkgutil.iter_modules(__path__))
_CONFIGURATION = re.compile(r".*/config(/(?!rotate-root|reload).*)?")


KEPT = "An update keeps the fields that it omits. Vault resets this one, so an unrelated change loses it."
LENIENT = "Vault rejects this empty value. Our releases accept it, and it grants nothing."
ENTERPRISE = "Only Vault Enterprise uses this field. We return a warning or an error, and do not store it."
NO_EFFECT = "The field has no effect here. We return a warning, and do not store it."
AS_WRITTEN = "A read returns what was written. Vault sorts, deduplicates or lower-cases it."

EXPECTED_EVERYWHERE = {
    "auth/*/role/*|auth/cert/*|auth/userpass/* policies untidy *policies": AS_WRITTEN,
    "* alias_metadata omitted alias_metadata.*": KEPT,
    "auth/* token_type null|create-null *": "Vault panics, or rejects the request. We leave the type unchanged.",
    "* token_bound_cidrs omitted token_bound_cidrs": "Vault corrupts a stored IPv6 block to `::/0` in some updates.",
}
"""Like `EXPECTED`, for the fields that several areas share."""


def load_area(name):
    return import_module(f"{__name__}.{name}")


def is_match(name, pattern):
    """Return whether the name of a difference matches a pattern of `EXPECTED`."""
    words = zip(name.split(" ", 3), pattern.split(" ", 3), strict=True)
    return all(any(fnmatchcase(word, glob) for glob in globs.split("|")) for word, globs in words)


def list_coverage_problems(name, operations):
    """Report the paths without a case or a reason in any area, and this area's reasons that apply to no path.

    A path needs one if both servers can write it, and it is readable or has a `config` segment.
    """
    paths = {
        path
        for path, verbs in operations.items()
        if "post" in verbs and ("get" in verbs or _CONFIGURATION.fullmatch(path))
    }
    modules = [load_area(each) for each in NAMES]
    uncovered = paths - {case.template for module in modules for case in module.CASES if not case.probes}
    globs = [glob for module in modules for glob in module.NOT_COMPARED]
    problems = [f"{path}: has no case" for path in uncovered if not any(fnmatchcase(path, glob) for glob in globs)]
    for glob in load_area(name).NOT_COMPARED:
        if not any(fnmatchcase(path, glob) for path in uncovered):
            problems.append(f"{glob}: matches no path without a case")
    return sorted(problems)
