// The dialog that deletes something that has a trash. It says how long the item stays there, and who can restore it.

import { PREVIEW, read, send } from "../api.js";
import { formatDuration } from "../format.js";
import { Field } from "./basics.js";
import { confirmAction, IRREVERSIBLE } from "./dialog.js";

// The dialog has said this, and an erasure makes it untrue.
const TRASH_WARNING = /^.* (stays in the trash for|is erased permanently).*/;

/** Return the server's undo window, and what the token could do with an entry. An unknown member is missing. */
const loadOutlook = (entry) =>
	read("sys/trash", entry, null, PREVIEW).then(
		(data) => data ?? {},
		() => ({}),
	);

function describeRestore({ can_restore: canRestore, can_list: canList, is_listed: isListed }, { path }) {
	if (canRestore === undefined) return "";
	if (!canRestore) return " Your token may not restore it, so you would have to ask an administrator.";
	if (!canList) return " Your token may not open Trash, so you would have to ask an administrator.";
	return isListed ? " You can restore it under Trash." : ` To restore it, enter ${path} under Trash.`;
}

const describeStay = (seconds) =>
	seconds === null
		? "Whether it stays in the trash depends on the server's undo_window, which could not be read."
		: `It stays in the trash for ${formatDuration(seconds)}.`;

/**
 * Ask for confirmation, and delete `path`. Resolves to a sentence that says where the item is, or to null if it was not
 * deleted. `entry` is what the trash will call it, and `erase` the request that erases it from there. Without a
 * `query`, that gets the item's ID from the server, because it would erase every entry of the path otherwise.
 * @param {{title: string, text: string, action: string, name: string, path: string,
 *   entry: {kind: string, path: string}, erase: {path: string, query?: object}}} options
 */
export async function confirmDeletion({ path, entry, erase, ...options }) {
	const outlook = await loadOutlook(entry);
	const seconds = outlook.undo_window ?? null;
	const query = erase.query ?? (outlook.id ? { id: outlook.id } : null);
	const state = { shouldErase: false, isDeleted: false, isErased: seconds === 0 };
	async function run() {
		const { shouldErase } = state;
		// A retry must not delete what has taken the name since.
		if (!state.isDeleted) await send({ method: "DELETE", path, ownWarnings: TRASH_WARNING });
		state.isDeleted = true;
		if (!shouldErase) return;
		const response = await send({ method: "DELETE", path: erase.path, query }).catch((error) => {
			throw new Error(`It was deleted, but not erased: ${error.message}`, { cause: error });
		});
		Object.assign(state, { isErased: true, isDeferred: Boolean(response.warnings) });
	}
	const outcome = () =>
		seconds === 0 || state.shouldErase ? IRREVERSIBLE : describeStay(seconds) + describeRestore(outlook, entry);
	const fields = () =>
		seconds > 0 &&
		outlook.can_erase &&
		query &&
		Field({
			id: "confirm-erase",
			label: "Erase it permanently instead",
			type: "checkbox",
			checked: state.shouldErase,
			onchange: (event) => (state.shouldErase = event.target.checked),
		});
	await confirmAction({ ...options, outcome, fields, run });
	if (!state.isDeleted) return null;
	if (state.isDeferred) return "It is not erased yet.";
	return state.isErased ? "It is erased permanently." : describeStay(seconds);
}
