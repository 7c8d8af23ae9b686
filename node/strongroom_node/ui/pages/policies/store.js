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

/** Write a policy with the expiry and `cas_required` of `stored`, which a write of only the text would remove. */
function writeWithSettings(name, policy, stored) {
	const expiry = stored?.expiration ? { expiration: stored.expiration } : {};
	const guard = stored?.cas_required ? { cas_required: true, cas: stored.version } : {};
	return write(BASE + name, { policy, ...expiry, ...guard });
}

/** Replace the text of a policy that the token may read, and keep its settings. */
export const replaceText = async (name, text) => writeWithSettings(name, text, await read(BASE + name));

/** Save a policy unless its stored text differs from `before`, which is null for a new one. */
export async function savePolicy(name, before, text) {
	const path = BASE + name;
	const can = await loadCapabilities([path]);
	const readCurrent = () => readText(name);
	if (can(path, "read")) await requireUnchanged(readCurrent, before, name);
	await (before === null ? write(path, { policy: text }) : replaceText(name, text));
	const message = { name, path, text: `Saved policy ${name}.`, read: readCurrent };
	if (before !== null) {
		await offerRevert({
			...message,
			effect: "Undo restores the previous text.",
			revert: () => replaceText(name, before),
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
	const stored = await read(BASE + name);
	await remove(BASE + name);
	if (!isReversible) return announce(`Deleted policy ${name}.`);
	await offerRevert({
		name,
		path: BASE + name,
		text: `Deleted policy ${name}.`,
		effect: "Undo writes it again.",
		read: () => readText(name),
		revert: () => writeWithSettings(name, stored?.policy, { ...stored, version: 0 }),
		afterUndo: () => navigate(BASE + name),
	});
}
