// The requests of key/value mounts, version 1 and 2, and the changes that can be undone.

import { list, loadCapabilities, remove, send, write } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Notice } from "../../components/basics.js";
import { announce, offerUndo } from "../../components/status.js";
import { mapConcurrently } from "../../concurrency.js";
import { pluralize } from "../../format.js";
import { navigate } from "../../router.js";
import { offerRevert, requireUnchanged } from "../../undo.js";
import { WRAP_PATH } from "../share/create.js";

export const SYNC_STATUS_PATH = "sys/sync/associations/destinations";

/** Describe the secret or folder at a CLI path: its `name` in the mount, and its API paths. */
export function locate(mount, path) {
	const name = path.slice(mount.path.length);
	const isVersioned = mount.options?.version === "2";
	const sections = ["data", "metadata", "delete", "undelete", "destroy"];
	const paths = sections.map((section) => [section, isVersioned ? `${mount.path}${section}/${name}` : path]);
	return { mount, path, name, isVersioned, folder: path.replace(/[^/]*$/, ""), api: Object.fromEntries(paths) };
}

export const CubbyholeWarning = ({ type }) =>
	type === "cubbyhole" &&
	Notice(
		"warning",
		"The cubbyhole belongs to your current token. Its secrets are erased when you log out or the token expires.",
	);

/** Return which operations the token may perform on a secret. */
export async function loadPermissions({ api, isVersioned, mount }) {
	const can = await loadCapabilities([...Object.values(api), WRAP_PATH, "sys/who", SYNC_STATUS_PATH]);
	const versioned = (path, capability) => isVersioned && can(path, capability);
	return {
		read: can(api.data, "read"),
		create: can(api.data, "create"),
		update: can(api.data, "update"),
		delete: can(api.data, "delete"),
		readMetadata: versioned(api.metadata, "read"),
		updateMetadata: versioned(api.metadata, "update"),
		deleteMetadata: versioned(api.metadata, "delete"),
		deleteVersion: versioned(api.delete, "update"),
		undelete: versioned(api.undelete, "update"),
		destroy: versioned(api.destroy, "update"),
		share: can(WRAP_PATH, "update"),
		readAccess: mount.type !== "cubbyhole" && hasEndpoint("sys/who") && can("sys/who", "update", "sudo"),
		readSync: hasEndpoint(SYNC_STATUS_PATH) && versioned(SYNC_STATUS_PATH, "read"),
	};
}

/** Return the relative names of all secrets below a folder. Throws if there are more than `limit`. */
export async function walkFolder(folder, /** @type {number} */ limit) {
	const names = [];
	async function listSubfolders(prefix) {
		const { keys } = await list(folder.api.metadata + prefix, { limit: limit + 1 });
		const subfolders = [];
		for (const key of keys) (key.endsWith("/") ? subfolders : names).push(prefix + key);
		if (Math.max(names.length, keys.length) > limit)
			throw new Error(`${folder.path} has more than ${pluralize(limit, "secret")}, which is the limit of this page.`);
		return subfolders;
	}
	for (let level = [""]; level.length; ) level = (await mapConcurrently(level, listSubfolders)).flat();
	return names.sort();
}

/** Return `{data, metadata}` of a version, or null. `data` is null if the version is deleted or destroyed. */
export async function readSecret(secret, version, { isPreview = false } = {}) {
	const body = await send({
		method: "GET",
		path: secret.api.data,
		query: secret.isVersioned && { version },
		isExact: true,
		isPreview,
	});
	return body && (secret.isVersioned ? body.data : { data: body.data });
}

/** Return `live`, `deleted` or `destroyed`. A deletion time in the future comes from `delete_version_after`. */
export function describeState({ destroyed, deletion_time: time }) {
	return destroyed ? "destroyed" : time && Date.parse(time) <= Date.now() ? "deleted" : "live";
}

const buildCommand = (secret, verb, ...flags) =>
	secret.mount.type === "cubbyhole" ? undefined : ["kv", verb, ...flags.filter(Boolean), secret.path];

export const buildList = (folder) => ({
	label: "List",
	method: "LIST",
	path: folder.api.metadata,
	cli: buildCommand(folder, "list"),
});

export const buildRead = (secret, version) => ({
	label: "Read",
	method: "GET",
	path: secret.api.data,
	query: { version },
	cli: buildCommand(secret, "get", version && `-version=${version}`),
});

export const buildDelete = (secret) => ({
	label: "Delete",
	method: "DELETE",
	path: secret.api.data,
	cli: buildCommand(secret, "delete"),
});

/** Build a write. `cas` is the version that it replaces: 0 for a new secret, undefined if the token cannot know. */
export function buildWrite(secret, data, cas) {
	const isChecked = secret.isVersioned && cas !== undefined;
	return {
		label: "Write",
		method: "POST",
		path: secret.api.data,
		data,
		secrets: Object.keys(data),
		body: secret.isVersioned ? { data, ...(isChecked && { options: { cas } }) } : data,
		cli: buildCommand(secret, "put", isChecked && `-cas=${cas}`),
		capabilities: cas === 0 ? ["create"] : ["update"],
	};
}

export const isConflict = (error) => /check-and-set|in the meantime|already exists/.test(error.message);

async function requireVersion(secret, version) {
	const current = await readSecret(secret);
	if (!current?.data) throw new Error(`${secret.name} was deleted in the meantime.`);
	if (current.metadata.version !== version) throw new Error(`${secret.name} was changed in the meantime.`);
}

/** Write `data` in place of `before`, which is the result of `readSecret` or undefined if unknown, and offer to undo it. */
export async function saveSecret(secret, may, before, data, cas) {
	const afterUndo = () => navigate(secret.path);
	if (!secret.isVersioned) return saveUnversioned(secret, may, before, data);
	const { version } = (await send(buildWrite(secret, data, cas))).data;
	const text = `Saved version ${version} of ${secret.name}.`;
	if (before?.data) {
		// Check-and-set alone would revive a secret that was deleted since.
		const undo = () => requireVersion(secret, version).then(() => send(buildWrite(secret, before.data, version)));
		offerUndo({
			path: secret.path,
			text,
			effect: `Undo writes the data of version ${cas} as a new version.`,
			undo,
			afterUndo,
		});
	} else if (may.read && (may.deleteVersion || may.delete)) {
		const undo = () => requireVersion(secret, version).then(() => deleteVersion(secret, may, version));
		offerUndo({ path: secret.path, text, effect: `Undo deletes version ${version}.`, undo, afterUndo });
	} else {
		announce(text);
	}
}

async function saveUnversioned(secret, may, before, data) {
	const message = {
		name: secret.name,
		path: secret.path,
		text: `Saved ${secret.name}.`,
		read: () => readSecret(secret),
	};
	if (may.read) await requireUnchanged(message.read, before ?? null, secret.name);
	await send(buildWrite(secret, data, before === null ? 0 : undefined));
	if (before) {
		await offerRevert({
			...message,
			effect: "Undo writes the previous data.",
			revert: () => write(secret.path, before.data),
		});
	} else if (may.read && may.delete) {
		await offerRevert({
			...message,
			effect: "Undo deletes it.",
			revert: () => remove(secret.path),
			afterUndo: () => navigate(secret.folder),
		});
	} else {
		announce(message.text);
	}
}

// Naming the version protects a newer one. Without that capability, only the latest version can be deleted.
const deleteVersion = (secret, may, version) =>
	may.deleteVersion && version ? write(secret.api.delete, { versions: [version] }) : remove(secret.api.data);

/** Return whether `deleteSecret` can be undone. */
export const canUndoDeletion = (secret, may) => may.read && (secret.isVersioned ? may.undelete : may.create);

export async function deleteSecret(secret, may, version) {
	const text = version ? `Deleted version ${version} of ${secret.name}.` : `Deleted ${secret.name}.`;
	const before = !secret.isVersioned && may.read && (await readSecret(secret));
	if (secret.isVersioned && may.read && !may.deleteVersion) await requireVersion(secret, version);
	await deleteVersion(secret, may, version);
	if (!canUndoDeletion(secret, may)) return announce(text);
	await offerRevert({
		name: secret.name,
		path: secret.path,
		text,
		afterUndo: () => navigate(secret.path),
		effect: version ? "Undo undeletes it." : "Undo writes it again.",
		read: async () =>
			secret.isVersioned ? ((await readSecret(secret))?.metadata.version ?? null) : readSecret(secret),
		revert: () => (version ? write(secret.api.undelete, { versions: [version] }) : write(secret.path, before.data)),
	});
}

export async function undeleteVersion(secret, may, version) {
	await write(secret.api.undelete, { versions: [version] });
	const text = `Undeleted version ${version} of ${secret.name}.`;
	if (may.deleteVersion)
		offerUndo({
			path: secret.path,
			text,
			effect: "Undo deletes it again.",
			undo: () => deleteVersion(secret, may, version),
		});
	else announce(text);
}
