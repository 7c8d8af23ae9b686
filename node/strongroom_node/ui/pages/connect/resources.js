// The mounts, policies and roles that a guide creates. It only adds to what it has not created itself.

import { read, remove, write } from "../../api.js";
import { findMount, refreshMounts } from "../../catalog.js";
import { runWithRollback } from "../../components/job_form.js";
import { invalidateChoices } from "../../references.js";
import { requireUnchanged } from "../../undo.js";

/** @typedef {{what: string, path: string, body: object}} Resource `what` names it in messages: "policy shop". */
/** @typedef {(what: string, revert: () => Promise<unknown>) => void} OnUndo Registers how to revert a change. */

const NAME = /^[a-z0-9]([\w.-]*[a-z0-9])?$/;

/**
 * Return the name of a mount, role or policy in lower case. Throws unless it is safe in any path and file.
 * @param {string | undefined} text
 * @param {string} label
 */
export function parseName(text, label) {
	const name = (text ?? "").trim().toLowerCase();
	if (!NAME.test(name)) throw new Error(`${label} may have only letters, digits, and between them . - and _.`);
	return name;
}

/**
 * Enable a mount, unless one of the `types` is there already. `path` is `ssh/` or `auth/ldap/`.
 * @param {string} path
 * @param {string[]} types
 * @param {object} [options] Further fields of the request, such as `description`.
 */
export async function ensureMount(path, types, options = {}) {
	await refreshMounts();
	const existing = findMount(path);
	if (existing?.path === path && types.includes(existing.type)) return existing;
	if (existing) throw new Error(`${existing.path} is in use by a mount of type ${existing.type}. Choose another path.`);
	await write(`${path.startsWith("auth/") ? "sys/" : "sys/mounts/"}${path.slice(0, -1)}`, {
		type: types[0],
		...options,
	});
	await refreshMounts();
	return findMount(path);
}

/**
 * Write a resource that several runs of a guide share. `before` has its previous fields, or is null if it is new.
 * @param {Resource} resource
 * @param {object | null} before
 * @param {OnUndo} onUndo
 */
export async function updateShared({ what, path, body }, before, onUndo) {
	const readFields = () => read(path).then((current) => Object.keys(body).map((name) => current?.[name]));
	await write(path, body);
	const written = await readFields();
	onUndo(`version of the ${what}`, async () => {
		await requireUnchanged(readFields, written, `The ${what}`); // another run may have added a team since
		await (before ? write(path, before) : remove(path));
	});
}

/**
 * Return `save(resources)`, which creates all of them or none. A later call, after the user has gone back, updates
 * them, and deletes those that are no longer listed. A second argument, `apply(onUndo)`, makes further changes, which a
 * later call reverts first.
 */
export function createSaver() {
	let saved = new Set();
	let reverts = [];
	return async (/** @type {(Resource | false | null | undefined)[]} */ candidates, apply = async (_onUndo) => {}) => {
		const resources = /** @type {Resource[]} */ (candidates.filter(Boolean));
		for (const { what, path } of resources)
			if (!saved.has(path) && (await read(path))) throw new Error(`The ${what} already exists. Choose another name.`);
		for (; reverts.length; reverts.pop()) await reverts.at(-1)();
		await runWithRollback(async (onFailure) => {
			for (const { what, path, body } of resources) {
				await write(path, body);
				if (!saved.has(path)) onFailure(what, () => remove(path));
			}
			const applied = [];
			await apply((what, revert) => {
				onFailure(what, revert);
				applied.push(revert);
			});
			reverts = applied;
		});
		invalidateChoices();
		const previous = saved;
		saved = new Set(resources.map(({ path }) => path));
		for (const path of [...previous].reverse()) if (!saved.has(path)) await remove(path);
	};
}
