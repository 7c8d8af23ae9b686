// Read, save and delete policies, each change with its undo.

import { loadCapabilities, read, remove, write } from "../../api.js";
import { announce } from "../../components/status.js";
import { navigate } from "../../router.js";
import { offerRevert, requireUnchanged } from "../../undo.js";

export const BASE = "sys/policies/acl/";

/** Return a policy's text, or null if it does not exist. */
export const readText = async (name) => (await read(BASE + name))?.policy ?? null;
export const buildCrumbs = (name) => [[BASE, BASE], ...(name ? [[name, BASE + name]] : [])];
export const isParseError = (error) => error.status === 400 && error.message.includes("failed to parse policy");

/** Save a policy unless its stored text differs from `before`, which is null for a new one. */
export async function savePolicy(name, before, text) {
	const path = BASE + name;
	const can = await loadCapabilities([path]);
	const readCurrent = () => readText(name);
	if (can(path, "read")) await requireUnchanged(readCurrent, before, name);
	const { warnings } = await write(path, { policy: text });
	const message = { name, path, text: [`Saved policy ${name}.`, ...(warnings ?? [])].join(" "), read: readCurrent };
	if (before !== null) {
		await offerRevert({
			...message,
			effect: "Undo restores the previous text.",
			revert: () => write(path, { policy: before }),
		});
	} else if (can(path, "read", "delete")) {
		await offerRevert({
			...message,
			effect: "Undo deletes it.",
			revert: () => remove(path),
			afterUndo: () => navigate(BASE),
		});
	} else {
		announce(message.text);
	}
}

/** Delete a policy. `isReversible` says whether the token may write it again. */
export async function deletePolicy(name, isReversible) {
	const before = await readText(name);
	await remove(BASE + name);
	if (!isReversible) return announce(`Deleted policy ${name}.`);
	await offerRevert({
		name,
		path: BASE + name,
		text: `Deleted policy ${name}.`,
		effect: "Undo writes it again.",
		read: () => readText(name),
		revert: () => write(BASE + name, { policy: before }),
		afterUndo: () => navigate(BASE + name),
	});
}
