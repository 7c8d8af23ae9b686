"""Keep a KV version 2 mount from appearing at a path where a stored policy restricts the paths of version 1."""

from functools import partial

from strongroom_node.engines.kv.catalog import is_versioned_mount
from strongroom_node.policy.mistakes.rules import list_kv_mistakes
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.policy.store import PolicyStore, StoredPolicy
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.mount import Mount


async def require_effective_restrictions(policies: PolicyStore, mount: Mount, path: str) -> None:
    """Raise BadRequest if a policy's restriction would match no secret once the mount is at `path`.

    A `deny` on `old/hr/*` does not cover `old/data/hr/`, while a grant of `old/*` does.
    """
    if not is_versioned_mount(mount):
        return
    async for name in iter_time_sliced(await policies.list_names()):
        stored = policies.read(name)
        if stored is None or not _may_name(stored.text, path):
            continue
        if mistakes := await policies.offload(partial(_list_mistakes, stored, path)):
            raise BadRequest(
                f'first add the missing rule to the policy "{name}", which would not protect {path}: {mistakes[0]}'
            )


def _may_name(text: str, path: str) -> bool:
    return path in text or "\\" in text  # JSON may escape a slash or a letter


def _list_mistakes(stored: StoredPolicy, path: str) -> list[str]:
    try:
        return list_kv_mistakes(parse_policy(stored.name, stored.text), {path})
    except PolicyInvalid:  # it has no rule that could lose its effect
        return []
