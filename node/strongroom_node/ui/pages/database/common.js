// What the database pages share.

import { list, loadCapabilities } from "../../api.js";
import { readPreview } from "../preview.js";

export const SETUP_STEPS = ["Connection", "Role", "Credentials"];

/** Read a record, or return null if the token may not. */
export const readIfAllowed = async (path, signal) => readPreview(await loadCapabilities([path]), path, signal);

/** Return the first `limit` items of a list as `{name, data}`, where `data` is null if the token may not read it. */
export async function loadItems(path, limit, signal) {
	const { keys } = await list(path, { limit }, signal);
	const can = await loadCapabilities(keys.map((name) => `${path}/${name}`));
	const loadItem = async (name) => ({ name, data: await readPreview(can, `${path}/${name}`, signal) });
	return Promise.all(keys.map(loadItem));
}

/** Return whether a connection's `allowed_roles` has a role. `*` matches any text. */
export function allowsRole({ allowed_roles: patterns }, name) {
	const quote = (text) => text.replace(/[^\w]/g, "\\$&");
	return (patterns ?? []).some((pattern) => new RegExp(`^${pattern.split("*").map(quote).join(".*")}$`).test(name));
}
