"""Build the text of policy rules."""

import json

CONTROL_GROUP = 'control_group { factor "f" { identity { group_names = ["g"]\n approvals = 1 } } }'


def allow(pattern, *capabilities, extra=""):
    return f'\npath "{pattern}" {{ capabilities = {json.dumps(capabilities)}\n{extra} }}'


def deny(pattern):
    return allow(pattern, "deny")
