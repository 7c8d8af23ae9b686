// What a deletion or a move does to the copies that secret sync keeps in clouds.

import { PREVIEW, read } from "../../api.js";
import { formatNames } from "../../format.js";
import { session } from "../../session.js";

/** Return the synced secrets at `path`, a secret or a folder, that the token may delete. 0.10.0 names none. */
export async function listSyncedPaths(/** @type {string} */ path) {
	if (session.token.num_uses) return []; // the server rejects this request of a token with limited uses
	const outlook = await read("sys/trash", { kind: "secret", path }, null, PREVIEW).catch(() => null);
	return outlook?.synced_paths ?? [];
}

/** Return the warning for the deletion of these synced secrets, or "" if there are none. */
export const describeSyncedDeletion = (/** @type {string[]} */ paths) =>
	paths.length
		? `Sync also deletes the cloud copies of ${formatNames(paths)}, so applications can no longer read those.`
		: "";
