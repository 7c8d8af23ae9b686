"""Find the stored policies, roles and configurations of a namespace that a write would reject."""

import re
from collections.abc import AsyncIterator, Mapping
from functools import partial
from typing import Final

from strongroom_node.auth import registry as auth_registry
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.engines import registry as engine_registry
from strongroom_node.policy.acl_cache import Offload
from strongroom_node.policy.mistakes.rules import list_policy_mistakes
from strongroom_node.policy.parse import PolicyInvalid, parse_policy
from strongroom_node.policy.password import PasswordPolicyInvalid, parse_password_policy
from strongroom_node.policy.store import ACL_PREFIX, PASSWORD_PREFIX
from strongroom_node.problems.declared import security
from strongroom_node.problems.listing import PROBLEMS_PER_CODE_MAX
from strongroom_node.problems.problem import Problem
from strongroom_node.sdk.concurrency.loading import import_in_thread
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.codec import unpack
from strongroom_storage.scope import Scope

RESTRICTING_TEXT: Final = re.compile(r"deny|_parameters|_ttl|_limit|_filter|control_group|mfa_methods|_event_types")
"""Only a restriction can be a mistake. Most policies have none, and need not be parsed."""


async def find_rejected_records(
    scope: Scope, table: MountTable, path: str, offload: Offload, previous_notes: Mapping[str, Problem] | None
) -> dict[str, Problem]:
    """Return a note by the path of each such record, and at most one more than a list shows. `path` is the namespace's.

    Given the result of an earlier call, only its records are checked again, because a write cannot add such a record.
    """
    selected_paths = None
    if previous_notes is not None and len(previous_notes) <= PROBLEMS_PER_CODE_MAX:  # a longer result is incomplete
        if not previous_notes:
            return {}
        selected_paths = set(previous_notes)
    notes: dict[str, Problem] = {}
    async for mount_path, record_path, error in _iter_rejections(scope, table, offload, selected_paths):
        note = security.RECORD_REJECTED.report(error, mount=path + mount_path, subject=path + mount_path + record_path)
        notes.setdefault(mount_path + record_path, note)
        if len(notes) > PROBLEMS_PER_CODE_MAX:
            break
    return notes


async def _iter_rejections(
    scope: Scope, table: MountTable, offload: Offload, selected_paths: set[str] | None
) -> AsyncIterator[tuple[str, str, str]]:
    async for record_path, error in _iter_policy_mistakes(scope, table.list_kv_v2_paths(), offload, selected_paths):
        yield "sys/", record_path, error
    async for mount in iter_time_sliced(list(table.all().values())):
        module = (auth_registry if mount.is_auth else engine_registry).BUILTIN.get(mount.type)
        record_paths = _select_below(selected_paths, mount.path)
        if module is None or mount.is_external or mount.tainted or record_paths == set():
            continue
        await import_in_thread(module)
        load_type = auth_registry.load_auth_method if mount.is_auth else engine_registry.load_engine_type
        engine_type = load_type(mount.type)
        for check in (*engine_type.build_use_limit_checks(mount), *engine_type.record_checks):
            async for record_path, error in check.iter_rejections(scope.view(mount.storage_prefix), record_paths):
                yield mount.path, record_path, error


def _select_below(paths: set[str] | None, prefix: str) -> set[str] | None:
    """Return the paths that have a prefix, without it. None means all paths."""
    return None if paths is None else {path.removeprefix(prefix) for path in paths if path.startswith(prefix)}


async def _iter_policy_mistakes(
    scope: Scope, kv_mounts: set[str], offload: Offload, selected_paths: set[str] | None
) -> AsyncIterator[tuple[str, str]]:
    """Yield the path below `sys/` and the first mistake of each such policy."""
    async for name, text in iter_policy_texts(scope, ACL_PREFIX, _select_below(selected_paths, "sys/policies/acl/")):
        if RESTRICTING_TEXT.search(text) and (
            mistakes := await offload(partial(_list_mistakes, name, text, kv_mounts))
        ):
            yield f"policies/acl/{name}", mistakes[0]
    names = _select_below(selected_paths, "sys/policies/password/")
    async for name, text in iter_policy_texts(scope, PASSWORD_PREFIX, names):
        if mistake := await offload(partial(_find_password_mistake, text)):
            yield f"policies/password/{name}", mistake


async def iter_policy_texts(scope: Scope, prefix: str, names: set[str] | None = None) -> AsyncIterator[tuple[str, str]]:
    """Yield the name and the text of the named policies below a prefix, or of all."""
    view = scope.view(prefix)
    async for name in iter_time_sliced(view.walk() if names is None else sorted(names)):
        if (record := view.get(name)) is not None:
            yield name, unpack(record)["text"]


def _list_mistakes(name: str, text: str, kv_mounts: set[str]) -> list[str]:
    try:
        return list_policy_mistakes(parse_policy(name, text), kv_mounts)
    except PolicyInvalid as error:
        return [str(error)]


def _find_password_mistake(text: str) -> str:
    try:
        policy = parse_password_policy(text)
    except PasswordPolicyInvalid as error:  # 0.9.0 ignored a key such as `Min-Chars`, whatever its value
        return str(error)
    return policy.describe_unknown_keys() if policy.unknown_keys else ""
