// The mounts, policies and roles that a guide creates. It only adds to what it has not created itself.

import { read, remove, write, writeOnto } from "../../api.js";
import { findMount, refreshMounts } from "../../catalog.js";
import { runWithRollback } from "../../components/job_form.js";
import { isEmpty } from "../../field_values.js";
import { createRebase, retryIfChanged, selectChanges } from "../../merge.js";
import { invalidateChoices } from "../../references.js";
import { requireUnchanged } from "../../undo.js";
import { cleanUp } from "../../warnings.js";
import { listHolderNames } from "../policies/holders.js";
import { BASE as POLICIES, replaceText } from "../policies/store.js";

/** @typedef {{what: string, path: string, body: object}} Resource `what` names it in messages: "policy shop". */
/** @typedef {(what: string, revert: () => Promise<unknown>) => void} OnUndo Registers how to revert a change. */

const NAME = /^[a-z0-9]([\w.-]*[a-z0-9])?$/;
const NAME_SUFFIX = crypto.getRandomValues(new Uint32Array(1))[0].toString(36); // constant, so that Back finds the policy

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
 * `basis` is the record from which `body` was computed.
 * @param {Resource & {basis: object | null}} resource
 * @param {object | null} before
 * @param {OnUndo} onUndo
 */
export async function updateShared({ what, path, body, basis }, before, onUndo) {
	const readFields = () => read(path).then((current) => Object.keys(body).map((name) => current?.[name]));
	await writeOnto(basis, path, body);
	const written = await readFields();
	onUndo(`version of the ${what}`, async () => {
		await requireUnchanged(readFields, written, `The ${what}`); // another run may have added a team since
		await (before ? write(path, before) : remove(path));
	});
}

/**
 * Return the name for a new policy. Whoever names a missing policy gets its access once it exists. So if the token may
 * not find out who does, the name gets a random suffix.
 */
export const choosePolicyName = async (/** @type {string} */ name) =>
	(await listHolderNames(name)) ? name : `${name}-${NAME_SUFFIX}`;

async function requireUnused({ what, path }) {
	if (await read(path)) throw new Error(`The ${what} already exists. Choose another name.`);
	const holders = path.startsWith(POLICIES) ? await listHolderNames(path.slice(POLICIES.length)) : null;
	if (holders?.length)
		throw new Error(
			`The ${what} does not exist, but these name it and would get its access: ${holders.join(", ")}. Choose another name, or remove it from them.`,
		);
}

/** Write a policy or a role onto `basis`, the record as it was read, or null for a new one. */
const writeResource = (basis, path, body) =>
	path.startsWith(POLICIES)
		? replaceText(path.slice(POLICIES.length), basis?.policy ?? null, body.policy)
		: writeOnto(basis, path, body);

/** Return a function that writes a later body of a resource that was just written, and keeps what others change. */
async function createUpdater({ what, path, body: written }) {
	// The guide's own lists are the base, because they lack what a colleague added before an earlier update.
	const lists = Object.entries(written).filter(([, value]) => Array.isArray(value));
	const base = { ...(await read(path)), ...Object.fromEntries(lists) };
	const rebase = createRebase({ name: `The ${what}`, base, read: () => read(path) });
	async function update(body) {
		const { changes, current } = await rebase(selectChanges(written, body));
		// Some roles reset a field that a write omits.
		const unchanged = Object.keys(body).map((key) => [key, current[key] ?? body[key]]);
		if (!isEmpty(changes)) await writeResource(current, path, { ...Object.fromEntries(unchanged), ...changes });
	}
	return (body) => retryIfChanged(() => update(body));
}

/**
 * Return `save(resources)`, which creates all of them or none. A later call, after the user has gone back, updates
 * them, and deletes those that are no longer listed. A second argument, `apply(onUndo)`, makes further changes, which a
 * later call reverts first.
 */
export function createSaver() {
	const updaters = new Map();
	let reverts = [];
	return async (/** @type {(Resource | false | null | undefined)[]} */ candidates, apply = async (_onUndo) => {}) => {
		const resources = /** @type {Resource[]} */ (candidates.filter(Boolean));
		for (const resource of resources) if (!updaters.has(resource.path)) await requireUnused(resource);
		for (; reverts.length; reverts.pop()) await cleanUp(reverts.at(-1));
		await runWithRollback(async (onFailure) => {
			for (const resource of resources) {
				const { what, path, body } = resource;
				if (updaters.has(path)) {
					await updaters.get(path)(body);
				} else {
					await writeResource(null, path, body);
					onFailure(what, () => remove(path).then(() => updaters.delete(path)));
				}
				updaters.set(path, await createUpdater(resource));
			}
			const applied = [];
			await apply((what, revert) => {
				onFailure(what, revert);
				applied.push(revert);
			});
			reverts = applied;
		});
		invalidateChoices();
		for (const path of [...updaters.keys()].reverse())
			if (!resources.some((resource) => resource.path === path))
				await cleanUp(() => remove(path).then(() => updaters.delete(path)));
	};
}
