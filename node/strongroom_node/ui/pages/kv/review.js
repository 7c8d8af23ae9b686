// Review a change of a secret and write it onto the current data. The editor, Restore and Compare share this dialog.

import { ApprovalError, MFA_REQUIRED, read } from "../../api.js";
import { Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { SecretDiff } from "../../components/diff.js";
import { announce } from "../../components/status.js";
import { diffObjects, isEqual } from "../../diff.js";
import { formatNames } from "../../format.js";
import { isConflict, readSecret, saveSecret } from "./store.js";

/**
 * What a write would replace. `before` is the result of `readSecret`, or undefined if the token may not read the secret.
 * @typedef {{before: any, cas: number | undefined}} Stored
 */

const WRITE_ATTEMPTS_MAX = 3; // another write would have to fall between each read and its write

/** @returns {Promise<Stored>} */
export async function loadStored(secret, may, { isPreview = false } = {}) {
	if (may.read) {
		const before = await readSecret(secret, undefined, { isPreview });
		return { before, cas: before ? before.metadata?.version : 0 };
	}
	if (!may.readMetadata) return { before: undefined, cas: may.update ? undefined : 0 };
	return { before: undefined, cas: (await read(secret.api.metadata))?.current_version ?? 0 };
}

// Check-and-set misses a deletion, so the secret is read again, unless that would need another approval or passcode.
const reloadStored = (secret, may, known) =>
	loadStored(secret, may, { isPreview: true }).catch((error) => {
		if (error instanceof ApprovalError || MFA_REQUIRED.test(error.message)) return known;
		throw error;
	});

/** Return the warning for the `conflicts` of `mergeObjects`, if there are any. */
export const describeConflicts = (/** @type {string[]} */ keys) =>
	keys.length > 0 && `Someone else also changed ${formatNames(keys)} in the meantime. Saving replaces their change.`;

/**
 * Show the write that `plan` derives from the current secret, and save it. If the secret changes meanwhile, the plan is
 * applied to the new data, and is shown again only if its diff or its warning differs. Resolves to whether it succeeded.
 * `known` is what the page has loaded, `reloadInputs` reads what else the plan depends on, and `Input` is drawn above the diff.
 * While the input is incomplete, `plan` throws.
 * @param {any} secret
 * @param {any} may
 * @param {{title: string, action: string, known?: Stored, plan: (stored: Stored) => {data: any, warning?: any},
 *   reloadInputs?: () => Promise<unknown>, Input?: (stored: Stored) => any}} options
 */
export async function confirmWrite(secret, may, { title, action, known, plan, reloadInputs, Input }) {
	let stored;
	async function reload(fallback) {
		const [current] = await Promise.all([
			fallback ? reloadStored(secret, may, fallback) : loadStored(secret, may),
			reloadInputs?.(),
		]);
		stored = current;
	}
	function describeWrite() {
		const { data, warning } = plan(stored);
		return { data, warning, changes: diffObjects(stored.before?.data ?? {}, data) };
	}
	async function run() {
		const reviewed = describeWrite();
		for (let attempt = 1; ; attempt++) {
			await reload(attempt === 1 && stored);
			const { data, warning, changes } = describeWrite();
			if (stored.before?.data && !changes.length) return announce(`${secret.name} already has these values.`);
			if (!isEqual([changes, warning], [reviewed.changes, reviewed.warning]))
				throw new Error("Not saved: a secret was changed in the meantime. Check what saving would do now.");
			try {
				return await saveSecret(secret, may, stored.before, data, stored.cas);
			} catch (error) {
				if (!isConflict(error) || attempt === WRITE_ATTEMPTS_MAX) throw error;
			}
		}
	}
	function tryPlan() {
		try {
			return plan(stored);
		} catch {
			return null; // saving reports the error
		}
	}
	function Review() {
		const write = tryPlan();
		return [
			write?.warning && Notice("warning", write.warning),
			Input?.(stored),
			write && SecretDiff(stored.before?.data ?? {}, write.data),
		];
	}
	await reload(known);
	return confirmAction({ title, text: Review, action, kind: "primary", run });
}
