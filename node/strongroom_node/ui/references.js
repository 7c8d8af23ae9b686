// What a name or an ID can refer to. A source lists the candidates, once for each page that is opened.

import { list, loadCapabilities, PREVIEW } from "./api.js";
import { catalog, findMount } from "./catalog.js";
import { redraw } from "./render.js";

/** @typedef {{value: string, name: string, detail?: string, isDenied?: boolean, isDisabled?: boolean}} Choice */
/**
 * `key` identifies the list in the cache. `target` returns a value's route. With `isID`, values mean nothing to people.
 * @typedef {{key: string, noun: string, load: () => Promise<Choice[]>, target?: (value: string, choice?: Choice) => string, isID?: boolean}} Source
 */

const PAGE_NAMES = 5000;
/** The fields that hold the name of something with an ID. */
export const NAME_KEYS = ["name", "method_name", "issuer_name", "key_name", "common_name"];
const cache = new Map();

/** Drop the cached lists, as after creating something that a picker on the same page offers. */
export const invalidateChoices = () => cache.clear();
addEventListener("hashchange", invalidateChoices);

/** Return the name in an entry of a list's `key_info`, if it has one. */
export const findName = (info) => NAME_KEYS.map((key) => info?.[key]).find(Boolean);

async function listChoices(path) {
	// Asking first keeps denials that the user did not cause out of the audit log.
	const needed = path.startsWith("sys/plugins/") ? ["list", "sudo"] : ["list"];
	const can = await loadCapabilities([`${path}/`, `${path}/{name}`]);
	const isDenied = !can(`${path}/{name}`, "read");
	if (!can(`${path}/`, ...needed)) throw new Error(`The token may not list ${path}.`);
	const choices = new Map();
	for (let after = ""; ; ) {
		const { keys, key_info: info } = await list(path, { after, limit: PAGE_NAMES }, null, PREVIEW);
		const count = choices.size;
		for (const value of keys) {
			const { type, mount_path: mount } = info[value] ?? {};
			choices.set(value, { value, name: findName(info[value]) ?? value, detail: mount ?? type, isDenied });
		}
		// A path without pagination returns all names every time.
		if (keys.length !== PAGE_NAMES || choices.size === count) return [...choices.values()];
		after = keys.at(-1);
	}
}

/**
 * Describe the list at `path`, such as `pki/roles`.
 * @returns {Source}
 */
export const listSource = (path, noun = "item", options = {}) => ({
	key: path,
	noun,
	load: () => listChoices(path),
	target: (value) => `${path}/${value}`,
	...options,
});

/**
 * Describe the mounts that pass `filter`. A value is the mount's `path` or its `accessor`.
 * @returns {Source}
 */
export const mountSource = (property = "path", filter = (_mount) => true) => ({
	key: `mounts ${property} ${catalog.mounts.filter(filter).map(({ path }) => path)}`,
	noun: "mount",
	isID: property === "accessor",
	load: async () =>
		catalog.mounts.filter(filter).map((mount) => ({ value: mount[property], name: mount.path, detail: mount.type })),
	target: (_, choice) => choice?.name,
});

/**
 * Describe the issuers or keys of a PKI or SSH mount, which a name, an ID or `default` refers to.
 * @returns {Source}
 */
export const issuerSource = (mountPath, noun = "issuer") =>
	listSource(`${mountPath}${noun}s`, noun, {
		load: async () => [{ value: "default", name: "default" }, ...(await listChoices(`${mountPath}${noun}s`))],
		target: (value) => `${mountPath}${noun}/${value}`,
	});

export const POLICIES = listSource("sys/policies/acl", "policy");
export const PASSWORD_POLICIES = listSource("sys/policies/password", "password policy");
export const ENTITIES = listSource("identity/entity/id", "entity", { isID: true });
export const GROUPS = listSource("identity/group/id", "group", { isID: true });
export const MFA_METHODS = listSource("identity/mfa/method", "MFA method", {
	isID: true,
	target: (id, choice) => choice && `identity/mfa/method/${choice.detail}/${id}`,
});
/** Describe the auth mounts, by their accessors. */
export const authAccessorSource = () => mountSource("accessor", (mount) => mount.isAuth);

/**
 * Return the source of a declared reference, from the path of its list.
 * @returns {Source}
 */
export function findSource(path) {
	const known = [POLICIES, PASSWORD_POLICIES, ENTITIES, GROUPS, MFA_METHODS].find(({ key }) => key === path);
	if (known) return known;
	if (path === "sys/auth") return authAccessorSource();
	if (path.startsWith("sys/")) return listSource(path, "name", { target: null });
	const mount = findMount(path);
	const noun = path.match(/\/(issuer|key)s$/)?.[1];
	return noun && ["pki", "ssh"].includes(mount?.type) ? issuerSource(mount.path, noun) : listSource(path, "name");
}

/**
 * Return the choices of a source, and start loading them if necessary. `isKnown` is false while they load, and if the
 * token may not list them.
 * @param {Source} source
 * @returns {{choices: Choice[], find: (text: string) => Choice | undefined, isKnown: boolean, isLoading: boolean, loaded: Promise<void>}}
 */
export function getChoices(source) {
	if (!cache.has(source.key)) {
		const byText = new Map();
		const entry = { choices: [], find: (text) => byText.get(text), isKnown: false, isLoading: true, loaded: null };
		const store = (choices) => {
			for (const choice of choices) byText.set(choice.name, choice);
			for (const choice of choices) byText.set(choice.value, choice);
			const { compare } = new Intl.Collator("en", { numeric: true });
			Object.assign(entry, { choices: choices.toSorted((a, b) => compare(a.name, b.name)), isKnown: true });
		};
		entry.loaded = source
			.load()
			.then(store, () => {}) // any value can still be typed
			.then(() => {
				entry.isLoading = false;
				redraw();
			});
		cache.set(source.key, entry);
	}
	return cache.get(source.key);
}
