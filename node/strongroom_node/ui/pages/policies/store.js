// Read, save and delete policies, each change with its undo.

import { APIError, loadCapabilities, read, remove, write } from "../../api.js";
import { announce } from "../../components/status.js";
import { navigate } from "../../router.js";
import { offerRevert } from "../../undo.js";

export const BASE = "sys/policies/acl/";

/** Return a policy's text, or null if it does not exist. */
export const readText = async (name) => (await read(BASE + name))?.policy ?? null;
export const buildCrumbs = (name) => [[BASE, BASE], ...(name ? [[name, BASE + name]] : [])];
export const isParseError = (error) => error.status === 400 && error.message.includes("failed to parse policy");

const CAS_CREATE_ONLY = -1;

/** Return an error with the status of a failed precondition, so that `retryIfChanged` merges again. */
function buildConflict(name, before, current) {
	const change = before === null ? "already exists" : `was ${current === null ? "deleted" : "changed"} in the meantime`;
	return new APIError(412, `${name} ${change}.`);
}

/** Write a policy onto the version of `stored`, with its expiry and `cas_required`, which a write would otherwise remove. */
async function writeWithSettings(name, policy, stored) {
	const expiry = stored?.expiration ? { expiration: stored.expiration } : {};
	const cas = stored?.version || CAS_CREATE_ONLY;
	const guard = stored?.cas_required ? { cas_required: true, cas } : { cas };
	await write(BASE + name, { policy, ...expiry, ...guard }).catch((error) => {
		const isStale = error.status === 400 && error.message.includes("check-and-set parameter");
		throw isStale ? buildConflict(name, cas === CAS_CREATE_ONLY ? null : stored.policy) : error;
	});
}

/** Replace the text `before` of a policy that the token may read, and keep its settings. `before` is null for a new one. */
export async function replaceText(name, before, text) {
	const stored = await read(BASE + name);
	const current = stored?.policy ?? null;
	if (current !== before) throw buildConflict(name, before, current);
	await writeWithSettings(name, text, stored);
}

/** Save a policy unless its stored text differs from `before`, which is null for a new one. */
export async function savePolicy(name, before, text) {
	const path = BASE + name;
	const can = await loadCapabilities([path]);
	const readCurrent = () => readText(name);
	await (before === null ? writeWithSettings(name, text, null) : replaceText(name, before, text));
	const message = { name, path, text: `Saved policy ${name}.`, read: readCurrent };
	if (before !== null) {
		await offerRevert({
			...message,
			effect: "Undo restores the previous text.",
			revert: () => replaceText(name, text, before),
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
