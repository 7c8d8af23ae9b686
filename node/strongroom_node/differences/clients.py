"""Differences in each product's own CLI and agent. They concern no stored data."""

from typing import Final

from strongroom_node.differences.row import NO_EFFECT, NOT_COMPARED, SAME, Difference

MISTYPED_FLAG: Final = Difference(
    request="An unknown flag after the path, a flag with a typographic dash, or `wrap-ttl=` without its dash",
    strongroom="Rejected. A key that starts with a dash needs `--`",
    vault="Accepted, as data",
    openbao="Accepted, as data",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
BLANK_INPUT: Final = Difference(
    request="A blank file or pipe as a value or a policy; an empty argument as the only data",
    strongroom="Rejected. `KEY=` sends an empty value",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
SPLIT_BASE64: Final = Difference(
    request="Unquoted base64 that the shell has split into two arguments",
    strongroom="Rejected",
    vault="Accepted: the second line becomes a key",
    openbao="Accepted: the second line becomes a key",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
REPEATED_KEY: Final = Difference(
    request="A key with two values in a JSON file, in a flag such as `-metadata`, or in an argument and a later file; "
    "a key of `kv put` in a file and then in an argument",
    strongroom="Rejected",
    vault="Accepted: the last value wins, or both become a list",
    openbao="Accepted: the last value wins, or both become a list",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
RESTRICTION_WITHOUT_PREFIX: Final = Difference(
    request="Write a policy with a `deny` or a constraint on a KV version 2 path without `data/`",
    strongroom="Rejected, unless the policy also has it for the right path",
    vault="Accepted, without effect",
    openbao="Accepted, without effect",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
TOKEN_HELPER_ADDRESS: Final = Difference(
    request="`VAULT_ADDR` of a token helper, in a command with `-address`",
    strongroom="From the flag",
    vault="From the environment",
    openbao=SAME,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
MISSING_TEMPLATE_KEY: Final = Difference(
    request="An agent's template that prints a missing key, without `error_on_missing_key`",
    strongroom="Fails, and keeps its file",
    vault="Prints `<no value>`",
    openbao="Prints `<no value>`",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
TEMPLATE_FILE_MODE: Final = Difference(
    request="The mode of a template's new file, without `perms`",
    strongroom="0600, or 0640 with `group`. The container image has 0644",
    vault="0644",
    openbao="0644",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
INEFFECTIVE_AGENT_SETTING: Final = Difference(
    request="An agent with a mode such as `500`, a template in UTF-16, a misspelled entry of `function_denylist`, "
    "a listener's `chroot_namespace`, or a setting of `auto_auth` in the wrong block, such as `wrap_ttl` in `config`",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
