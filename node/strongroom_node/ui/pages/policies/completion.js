// Suggest the next segment of a path: mounts, the paths that an engine declares, and the names that the token may list.

import { list, loadCapabilities, PREVIEW } from "../../api.js";
import { catalog, loadDocument } from "../../catalog.js";
import { CAPABILITIES, findRuleMount, isKV, isVersioned, KV_SECTIONS } from "./rules.js";

const NAMES_MAX = 1000;
// A rule would read such a name as a wildcard or a template, or the name would end the rule's string.
const UNSAFE_NAME = /^\+\/?$|[*"\\\n]|[{$]\{/;

async function listNames(path, signal) {
	if (path.split("/").includes("+") || !(await loadCapabilities([path]))(path, "list")) return [];
	const { keys } = await list(path, { limit: NAMES_MAX }, signal, PREVIEW);
	return keys.filter((name) => !UNSAFE_NAME.test(name));
}

async function listDeclared(mount, prefix, signal) {
	const { paths } = await loadDocument(mount.path);
	const segments = Object.keys(paths)
		.filter((path) => path.startsWith(`/${prefix}`))
		.map((path) => path.slice(prefix.length + 1).match(/^[^/]*\/?/)[0]);
	const isListable = (path) => paths[path]?.get?.parameters?.some(({ name }) => name === "list");
	// `creds/NAME`, `issue/NAME` and `encrypt/NAME` take the name of a role or a key.
	const source = [prefix, `${mount.path}roles/`, `${mount.path}keys/`].find(
		(path) => isListable(`/${path}`) || isListable(`/${path.slice(0, -1)}`),
	);
	const takesName = prefix !== mount.path && segments.some((segment) => segment.startsWith("{"));
	const names = takesName && source ? await listNames(source, signal) : [];
	return [...names, ...segments.filter((segment) => segment && !segment.includes("{")).sort()];
}

async function listChildren(mount, prefix, isAPIPath, signal) {
	if (!isKV(mount)) return listDeclared(mount, prefix, signal);
	if (!isVersioned(mount)) return listNames(prefix, signal);
	const name = prefix.slice(mount.path.length);
	if (isAPIPath && !name) return KV_SECTIONS.map((section) => `${section}/`);
	return listNames(`${mount.path}metadata/${isAPIPath ? name.replace(/^[^/]*\//, "") : name}`, signal);
}

/**
 * Return a function that resolves to the paths that continue a typed one. With `isAPIPath`, those of a version 2 mount
 * have their `data/` or `metadata/`.
 * @param {{isAPIPath: boolean, signal: AbortSignal}} options
 * @returns {(typed: string) => Promise<string[]>}
 */
export function createPathCompleter({ isAPIPath, signal }) {
	const cache = new Map();
	return async (typed) => {
		const mount = findRuleMount(typed, catalog.mounts);
		if (!mount) return catalog.mounts.map(({ path }) => path).filter((path) => path.startsWith(typed));
		const prefix = typed.replace(/[^/]*$/, "");
		if (!cache.has(prefix)) cache.set(prefix, listChildren(mount, prefix, isAPIPath, signal));
		const names = await cache.get(prefix).catch(() => []); // any path can still be typed
		return [...new Set(names)].map((name) => prefix + name).filter((path) => path.startsWith(typed));
	};
}

/**
 * Return the code editor's `complete` for the paths and capabilities of a policy.
 * @param {AbortSignal} signal
 */
export function createPolicyCompleter(signal) {
	const completePath = createPathCompleter({ isAPIPath: true, signal });
	return async (/** @type {string} */ before) => {
		const line = before.slice(before.lastIndexOf("\n") + 1);
		const path = line.match(/^\s*path\s+"([^"]*)$/)?.[1];
		if (path !== undefined) return { from: before.length - path.length, options: await completePath(path) };
		const word = line.match(/capabilities\s*=\s*\[(?:\s*"\w*"\s*,)*\s*"(\w*)$/)?.[1];
		if (word === undefined) return null;
		const options = CAPABILITIES.filter((name) => name.startsWith(word) && !line.includes(`"${name}"`));
		return { from: before.length - word.length, options };
	};
}
