// The data of the Compare page: which entries of a folder are environments, and how their keys differ.

import { loadCapabilities } from "../../api.js";
import { mapConcurrently } from "../../concurrency.js";
import { isEqual } from "../../diff.js";
import { locate, readSecret, walkFolder } from "./store.js";

/** @typedef {{name: string, entry: any, secrets: Map<string, any>, error: string}} Column */

const COLUMN_SECRETS_MAX = 200; // each is one request and one audit entry
const STAGES = [
	"local",
	"dev|development|sandbox",
	"test|testing|qa|ci",
	"stage|staging|stg|uat|preprod",
	"prod|production|prd|live",
].map((words) => new RegExp(`(^|[-_.])(${words})($|[-_./\\d])`, "i"));

export const formatName = (/** @type {Column} */ { name }) => name.replace(/\/$/, "");

/** Return the position of an environment's name on the way to production, or -1 for any other name. */
export const findStage = (/** @type {string} */ name) => STAGES.findIndex((pattern) => pattern.test(name));

/**
 * Read all secrets below an entry of `folder`. `secrets` maps a relative name to its data, or to undefined if the token
 * may not read it. An entry that is a secret has the one name "".
 * @param {any} folder
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Column>}
 */
export async function loadColumn(folder, name, signal) {
	const column = { name, entry: locate(folder.mount, folder.path + name), secrets: new Map(), error: "" };
	try {
		const names = name.endsWith("/") ? await walkFolder(column.entry, COLUMN_SECRETS_MAX) : [""];
		const secrets = names.map((relative) => locate(folder.mount, column.entry.path + relative));
		const can = await loadCapabilities(secrets.map(({ api }) => api.data));
		const load = async (secret) =>
			can(secret.api.data, "read") ? ((await readSecret(secret))?.data ?? {}) : undefined;
		column.secrets = new Map((await mapConcurrently(secrets, load, signal)).map((data, index) => [names[index], data]));
	} catch (error) {
		column.error = error.status === 403 ? `Your token may not read all of ${column.entry.path}.` : error.message;
	}
	return column;
}

/** Read one secret of a column again, unless the token could not read it before. */
export async function reloadSecret(/** @type {Column} */ { entry, secrets, error }, /** @type {string} */ name) {
	if (error || (secrets.has(name) && !secrets.get(name))) return;
	const current = await readSecret(locate(entry.mount, entry.path + name));
	if (current) secrets.set(name, current.data ?? {});
	else secrets.delete(name);
}

// Equal values of a row share a `variant`, counted from 0.
function compareKey(columns, name, key) {
	const variants = [];
	const cells = columns.map((column) => {
		const data = column.secrets.has(name) ? column.secrets.get(name) : {};
		if (column.error || !data) return { column, state: "unknown" };
		if (!Object.hasOwn(data, key)) return { column, state: "missing" };
		const index = variants.findIndex((value) => isEqual(value, data[key]));
		return { column, state: "present", value: data[key], variant: index < 0 ? variants.push(data[key]) - 1 : index };
	});
	const has = (state) => cells.some((cell) => cell.state === state);
	const state = has("missing") ? "missing" : variants.length > 1 ? "different" : has("unknown") ? "unknown" : "equal";
	return { name, key, cells, state };
}

/** Return `{name, key, cells, state}` for each key of each secret. `state` is missing, different, equal or unknown. */
export function compareColumns(/** @type {Column[]} */ columns) {
	const names = new Set(columns.flatMap(({ secrets }) => [...secrets.keys()]));
	return [...names].sort().flatMap((name) => {
		const keys = new Set(columns.flatMap(({ secrets }) => Object.keys(secrets.get(name) ?? {})));
		return [...keys].sort().map((key) => compareKey(columns, name, key));
	});
}
