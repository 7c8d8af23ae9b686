// The dialog that deletes a secret, a mount or a namespace. It says whether the server keeps the item in its trash.

import { loadCapabilities, PREVIEW, read, send } from "../api.js";
import { formatDuration } from "../format.js";
import { h } from "../render.js";
import { Field } from "./basics.js";
import { confirmAction, IRREVERSIBLE } from "./dialog.js";

// The dialog has said this, and an erasure makes it untrue.
const TRASH_WARNING = /^.* (stays in the trash for|is erased permanently).*/;

/** Return the server's undo window in seconds, or null if it is unknown. */
const loadUndoWindow = () =>
	read("sys/trash", {}, null, PREVIEW).then(
		(data) => data?.undo_window ?? null,
		() => null,
	);

const describeStay = (seconds) =>
	seconds === null
		? "Whether it stays in the trash depends on the server's undo_window, which could not be read."
		: `It stays in the trash for ${formatDuration(seconds)}.`;

/**
 * Ask for confirmation, and delete `path`. Resolves to a sentence that says where the item is, or to null if it was not
 * deleted. `erase` is the request that erases it from the trash, which needs `delete` and `sudo` unless `canErase` is given.
 * @param {{title: string, text: string, action: string, name: string, path: string, restoreHint: any,
 *   erase: {path: string, query?: object}, canErase?: boolean}} options
 */
export async function confirmDeletion({ path, restoreHint, erase, canErase, ...options }) {
	const [seconds, can] = await Promise.all([loadUndoWindow(), loadCapabilities([erase.path])]);
	const state = { shouldErase: false, isDeleted: false, isErased: seconds === 0 };
	async function run() {
		const { shouldErase } = state;
		// A retry must not delete what has taken the name since.
		if (!state.isDeleted) await send({ method: "DELETE", path, ownWarnings: TRASH_WARNING });
		state.isDeleted = true;
		if (!shouldErase) return;
		const response = await send({ method: "DELETE", ...erase }).catch((error) => {
			throw new Error(`It was deleted, but not erased: ${error.message}`, { cause: error });
		});
		Object.assign(state, { isErased: true, isDeferred: Boolean(response.warnings) });
	}
	const outcome = () =>
		seconds === 0 || state.shouldErase ? IRREVERSIBLE : [describeStay(seconds), seconds && [" ", restoreHint]];
	const fields = () =>
		seconds > 0 &&
		(canErase ?? can(erase.path, "delete", "sudo")) &&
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

/** Draw the `restoreHint` of an item that only the CLI and the API restore. */
export const RestoreCommand = (group) => [h("code", null, `strongroom ${group} restore`), " restores it."];
