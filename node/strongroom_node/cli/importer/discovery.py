"""Discover the source's collections, and process them in dependency order in one round (a pass over all items)."""

from typing import Final

from strongroom_client.response import Body
from strongroom_node.cli.importer import catalog
from strongroom_node.cli.importer.collection import Collection, ImportContext
from strongroom_node.cli.importer.decision import Baseline, Status
from strongroom_node.cli.importer.identity import GroupMembers, IdentityRecords
from strongroom_node.cli.importer.kv import UnversionedSecrets, VersionedSecrets
from strongroom_node.cli.importer.mounts import BUILTIN_PATHS, Mounts, normalize_mount_type, read_mount_table
from strongroom_node.cli.importer.policies import ACLPolicies, PasswordPolicies
from strongroom_node.cli.importer.rounds import Mode, Outcome, Round
from strongroom_node.cli.importer.servers import ItemFailed
from strongroom_node.cli.importer.settings import SPECIAL_COLLECTIONS, SettingCollection
from strongroom_node.cli.importer.state import ImportState
from strongroom_node.cli.importer.transit import TransitKeys

_NEW_MOUNTS_KEY: Final = "new mounts"
"""The state file's key for the mounts that the import enables. A mount is listed until a copy round completes."""


async def run_round(context: ImportContext, import_round: Round) -> None:
    """Visit all collections of the source. Raises ImportFailed."""
    source_table = await read_mount_table(context.source)
    target_table = await read_mount_table(context.target)
    if import_round.mode is Mode.COPY:
        for path in source_table.keys() - target_table.keys():
            import_round.state.put(_NEW_MOUNTS_KEY, path, Baseline())
    await import_round.visit([Mounts(context, source_table, target_table)])
    mount_collections: list[Collection] = []
    for path, entry in sorted(source_table.items()):
        outcome = import_round.outcomes.get(path)
        target_mount = target_table.get(path)
        is_creation_planned = target_mount is None and outcome is not None and outcome.status is Status.CREATE
        if path in BUILTIN_PATHS or not (
            is_creation_planned or (target_mount and normalize_mount_type(target_mount) == normalize_mount_type(entry))
        ):
            continue
        context.accessors[entry["accessor"]] = (target_mount or entry)["accessor"]
        if _was_replaced(import_round.state, path, entry):
            reason = "replaced on the source; the target keeps what was imported from the earlier mount"
            import_round.outcomes.setdefault(
                path, Outcome("mounts", Status.TARGET_CHANGED, reason, is_listed_by_source=True)
            )
        is_new = import_round.state.get(_NEW_MOUNTS_KEY, path) is not None
        for collection in _list_collections(context, path, entry, is_mount_new=is_new):
            collection.is_target_missing = is_creation_planned
            mount_collections.append(collection)
        omissions = catalog.AUTH_OMISSIONS if path.startswith("auth/") else catalog.ENGINE_OMISSIONS
        await _report_omissions(context, path, omissions.get(normalize_mount_type(entry), {}))
    context.omissions.update(catalog.SYSTEM_OMISSIONS.items())
    await _report_omissions(context, "", catalog.SYSTEM_OMISSIONS_BY_LIST_PATH)
    await import_round.visit(
        [
            ACLPolicies(context, "policies", "sys/policies/acl/"),
            PasswordPolicies(context, "password policies", "sys/policies/password/"),
            IdentityRecords(context, "entities", "entity"),
            IdentityRecords(context, "groups", "group"),
            GroupMembers(context),
            *sorted(mount_collections, key=lambda collection: collection.kind == "secrets"),
        ]
    )
    await import_round.finish()
    if import_round.mode is Mode.COPY and not import_round.missing_restrictions:
        for path in import_round.state.list_names(_NEW_MOUNTS_KEY):
            import_round.state.put(_NEW_MOUNTS_KEY, path, None)


def _was_replaced(state: ImportState, path: str, entry: Body) -> bool:
    """Return whether the state has items of an earlier mount at this path.

    A collection's key in the state consists of the mount path, the mount accessor and a prefix.
    """
    current_prefix = f"{path} {entry['accessor']} "
    return any(key.startswith(f"{path} ") and not key.startswith(current_prefix) for key in state.list_collections())


def _list_collections(context: ImportContext, path: str, entry: Body, *, is_mount_new: bool) -> list[Collection]:
    # The state key includes the accessor, so that replacing a mount on the source causes no deletions on the target.
    mount_type = normalize_mount_type(entry)
    key = f"{path} {entry['accessor']} "
    specs = (catalog.AUTH_SETTINGS if path.startswith("auth/") else catalog.ENGINE_SETTINGS).get(mount_type)
    if specs is None:
        context.omissions.add((path, f"the contents of a {mount_type} mount: configure it again"))
    collections: list[Collection] = [
        SPECIAL_COLLECTIONS.get((mount_type, spec.path), SettingCollection)(
            context, path, spec, key + spec.path, is_mount_new=is_mount_new
        )
        for spec in specs or ()
    ]
    if mount_type == "kv-v1":
        collections.append(UnversionedSecrets(context, "secrets", path, key + "v1"))
    elif mount_type == "kv-v2":
        collections.append(VersionedSecrets(context, "secrets", path, key + "v2"))
    elif mount_type == "transit":
        collections.append(TransitKeys(context, "transit keys", path + "keys/", key + "keys/"))
    return collections


async def _report_omissions(context: ImportContext, prefix: str, reasons: dict[str, str]) -> None:
    for path, reason in reasons.items():
        names = [""]
        if path.endswith("/"):
            names = []
            try:
                names = await context.source.list_names(prefix + path)
            except ItemFailed as error:
                if not error.is_unsupported:
                    context.omissions.add(
                        (prefix + path, f"cannot list this path on the source; if it is in use: {reason}")
                    )
        context.omissions.update((prefix + path + name, reason) for name in names)
