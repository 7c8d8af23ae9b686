// What the search box finds. Each source sends only requests that the token may send.

import { list, loadCapabilities, PREVIEW, read, write } from "../api.js";
import { catalog } from "../catalog.js";
import { ENTITIES, GROUPS, getChoices, POLICIES } from "../references.js";
import { isAvailable, listPermitted } from "./registry.js";
import { parseSearch } from "./search.js";

/** @typedef {{name: string, path: string, icon: string, detail?: string}} Result */

const RESULTS_MAX = 5;
// Each list and each PKI mount is a request. Together with NAMES_MAX, these bound the cost of one search.
const LISTS_MAX = 40;
const NAMES_MAX = 1000;
const PKI_MOUNTS_MAX = 10;
const CERTIFICATES_MAX = 500;
const HOST_NAME = /^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.){1,8}[a-z]{2,24}$/;
const ENGINE_LISTS = {
	...Object.fromEntries(["azure", "consul", "kubernetes", "pki", "rabbitmq", "ssh"].map((type) => [type, ["roles/"]])),
	aws: ["roles/", "static-roles/"],
	database: ["roles/", "static-roles/"],
	gcp: ["roleset/"],
	ldap: ["role/", "static-role/"],
	nomad: ["role/"],
	"pki-external-ca": ["role/"],
	totp: ["keys/"],
	transit: ["keys/"],
};
const AUTH_LISTS = {
	...Object.fromEntries(
		["approle", "aws", "azure", "gcp", "jwt", "kubernetes", "oidc"].map((type) => [type, ["role/"]]),
	),
	...Object.fromEntries(["ldap", "okta", "radius", "userpass"].map((type) => [type, ["users/"]])),
	cert: ["certs/"],
	token: ["roles/"],
};

/** Return the best of the results that have all words in their name or `keywords`: those whose name starts with the first. */
function selectMatches(results, text) {
	const words = text.toLowerCase().split(/\s+/);
	const rank = ({ name }) => (name.toLowerCase() === words[0] ? 0 : name.toLowerCase().startsWith(words[0]) ? 1 : 2);
	return results
		.filter(({ name, keywords = "" }) => words.every((word) => `${name} ${keywords}`.toLowerCase().includes(word)))
		.sort((a, b) => rank(a) - rank(b))
		.slice(0, RESULTS_MAX);
}

async function listReferences(source, icon, detail) {
	const entry = getChoices(source);
	await entry.loaded;
	const readable = entry.choices.filter((choice) => !choice.isDenied);
	return readable.map(({ name, value }) => ({ name, path: source.target(value), icon, detail }));
}

async function listRolesAndUsers(signal) {
	const lists = catalog.mounts.flatMap((mount) =>
		((mount.isAuth ? AUTH_LISTS : ENGINE_LISTS)[mount.type] ?? []).map((name) => ({
			...mount,
			path: mount.path + name,
		})),
	);
	const can = await loadCapabilities(lists.flatMap(({ path }) => [path, `${path}name`]));
	const permitted = lists.filter(({ path }) => can(path, "list") && can(`${path}name`, "read")).slice(0, LISTS_MAX);
	const results = permitted.map(async ({ path, icon }) => {
		const { keys } = await list(path, { limit: NAMES_MAX }, signal, PREVIEW).catch(() => ({ keys: [] }));
		return keys.map((name) => ({
			name,
			path: path + name,
			icon,
			detail: path,
			keywords: path.replace(/[^/]+\/$/, ""),
			isUser: path.endsWith("/users/"),
		}));
	});
	return (await Promise.all(results)).flat();
}

async function findSecrets(text, signal) {
	if (!isAvailable("search")) return [];
	const { data } = await write("sys/search", { ...parseSearch(text), limit: RESULTS_MAX }, signal, PREVIEW);
	return data.results.map(({ path, deleted }) => ({ name: path, path, icon: "key", detail: deleted && "Deleted" }));
}

async function searchInventories(query, signal) {
	const results = catalog.searchablePKI.slice(0, PKI_MOUNTS_MAX).map(async (mount) => {
		const inventory = await read(`${mount}inventory`, query, signal, PREVIEW);
		return Object.entries(inventory?.key_info ?? {}).map(([serial, certificate]) => ({
			name: certificate.common_name || certificate.names[0] || serial,
			path: `${mount}cert/${serial}`,
			icon: "certificate",
			detail: certificate.revoked ? `${mount}, revoked` : `${mount}, until ${certificate.not_after.slice(0, 10)}`,
			keywords: certificate.names.join(" "),
		}));
	});
	return (await Promise.all(results)).flat();
}

// The server's index finds a host name and its subdomains. A part of a name is looked for in `listExpiringFirst()`.
async function findCertificates(text, signal, listExpiringFirst) {
	const name = text.toLowerCase();
	const isHostName = HOST_NAME.test(name) && name.length <= 253;
	const indexed = isHostName ? await searchInventories({ name, limit: RESULTS_MAX }, signal) : [];
	if (indexed.length) return indexed.slice(0, RESULTS_MAX);
	return /^[a-z0-9*.-]{3,}$/.test(name) ? selectMatches(await listExpiringFirst(), name) : [];
}

const listPages = () =>
	listPermitted()
		.filter((page) => page.menu)
		.map(({ path, menu }) => ({
			name: menu.title,
			path,
			icon: menu.icon,
			detail: menu.group,
			keywords: menu.keywords,
		}));

const listMounts = () =>
	catalog.mounts
		.filter((mount) => !["system", "identity"].includes(mount.type))
		.map(({ path, icon, type, description }) => ({
			name: path,
			path,
			icon,
			detail: description || type,
			keywords: type,
		}));

/**
 * Create the sources, in the order of their groups. They list names once, and then filter them until `signal` aborts.
 * @param {AbortSignal} signal
 * @returns {{title: string, find: (text: string, signal: AbortSignal) => Promise<Result[]>}[]}
 */
export function createSources(signal) {
	let loading, certificates;
	const listCertificates = () => (certificates ??= searchInventories({ limit: CERTIFICATES_MAX }, signal));
	const listNamed = async (isUser) =>
		(await (loading ??= listRolesAndUsers(signal))).filter((result) => result.isUser === isUser);
	const listPeople = async () =>
		(
			await Promise.all([
				listReferences(ENTITIES, "user", "Entity"),
				listReferences(GROUPS, "user", "Group"),
				listNamed(true),
			])
		).flat();
	const filtered = (title, load) => ({ title, find: async (text) => selectMatches(await load(), text) });
	return [
		filtered("Pages", listPages),
		filtered("Mounts", listMounts),
		{ title: "Secrets", find: findSecrets },
		filtered("Policies", () => listReferences(POLICIES, "shield")),
		filtered("People", listPeople),
		filtered("Roles and keys", () => listNamed(false)),
		{ title: "Certificates", find: (text, textSignal) => findCertificates(text, textSignal, listCertificates) },
	];
}
