// What a deletion or a move does to the copies that secret sync keeps in clouds.

import { PREVIEW, read } from "../../api.js";
import { formatNames } from "../../format.js";
import { session } from "../../session.js";

/**
 * Return the synced secrets at `path`, a secret or a folder, that the token may delete.
 * Return null if they are unknown: after an error, or with an active node of 0.10.0.
 */
export async function listSyncedPaths(/** @type {string} */ path) {
	if (session.token.num_uses) return null; // the server rejects this request of a token with limited uses
	const outlook = await read("sys/trash", { kind: "secret", path }, null, PREVIEW).catch(() => null);
	return outlook?.synced_paths ?? null;
}

/** Return the warning for the deletion of these synced secrets, or "" if there are none. Null stands for unknown ones. */
export function describeSyncedDeletion(/** @type {string[] | null} */ paths) {
	if (paths?.length === 0) return "";
	const names = paths ? formatNames(paths) : "any synced secret";
	return `Sync also deletes the cloud copies of ${names}, so applications can no longer read those.`;
}
