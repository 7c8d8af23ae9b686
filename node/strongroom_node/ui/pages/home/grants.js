// The secrets and credentials that the token can use, from a search and from the paths in its policies.

import { list, loadCapabilities, PREVIEW, write } from "../../api.js";
import { catalog, hasEndpoint } from "../../catalog.js";
import { Button, Icon, VERBATIM } from "../../components/basics.js";
import { loadGrantedPaths } from "../../components/name_list.js";
import { Time } from "../../components/page.js";
import { h, redraw } from "../../render.js";
import { link, navigate } from "../../router.js";
import { Links, Panel } from "./panel.js";

export const ACL_PATH = "sys/internal/ui/resultant-acl";
const ENTRIES_MAX = 8;
/** What an engine offers to its users: `[directory, capability, description, the list of its names]`. */
const CREDENTIALS = {
	pki: [
		["issue/", "update", "Issue a certificate", "roles/"],
		["sign/", "update", "Sign a CSR", "roles/"],
	],
	ssh: [
		["sign/", "update", "Sign an SSH key", "roles/"],
		["creds/", "update", "One-time password", "roles/"],
	],
	transit: [
		["encrypt/", "update", "Encrypt", "keys/"],
		["decrypt/", "update", "Decrypt", "keys/"],
	],
	totp: [["code/", "read", "Passcode", "keys/"]],
	kubernetes: [["creds/", "update", "Generate credentials", "roles/"]],
	ldap: [
		["creds/", "read", "Generate credentials", "role/"],
		["static-cred/", "read", "Current password", "static-role/"],
	],
	other: [
		["creds/", "read", "Generate credentials", "roles/"],
		["static-creds/", "read", "Current credentials", "static-roles/"],
	],
};

const isKV = ({ type }) => type === "kv" || type === "generic";
const buildSample = (path, isPrefix) => path.replace(/(?<=\/)\+(?=\/|$)/g, "name") + (isPrefix ? "name" : "");

// A source is a directory of the API in which a rule grants something. `route` is the same directory as the CLI names it.
function listSources(mount) {
	const { path, icon } = mount;
	if (mount.isAuth || ["system", "identity", "cubbyhole"].includes(mount.type)) return [];
	if (isKV(mount)) {
		const [api, names] = mount.options?.version === "2" ? [`${path}data/`, `${path}metadata/`] : [path, path];
		return [{ api, names, route: path, capability: "read", icon, isSecret: true }];
	}
	return (CREDENTIALS[mount.type] ?? CREDENTIALS.other).map(([directory, capability, detail, names]) => ({
		api: path + directory,
		names: path + names,
		route: path + directory,
		capability,
		detail,
		icon,
	}));
}

// Return entries with a `path` to open, or with a `pattern` if only the user knows the names that complete it.
async function resolveGrant({ source, name, isPrefix, listPath }, can, signal) {
	const hasSegmentWildcard = name.split("/").includes("+");
	if (!isPrefix && !hasSegmentWildcard) return [{ ...source, path: source.route + name }];
	if (!can(listPath, "list")) return [{ ...source, pattern: source.route + name + (isPrefix ? "*" : "") }];
	if (source.isSecret) {
		const folder = source.route + name.replace(/[^/]*$/, "").replace(/(?<=^|\/)\+\/.*/, "");
		const pattern = `${source.route}${name}${isPrefix ? "*" : ""}`;
		return [{ ...source, path: folder, icon: "folder", detail: pattern !== `${folder}*` && pattern }];
	}
	const { keys } = await list(listPath, {}, signal, PREVIEW);
	const paths = keys.filter((key) => hasSegmentWildcard || key.startsWith(name)).map((key) => source.api + key);
	const canUse = await loadCapabilities(paths);
	return paths.filter((path) => canUse(path, source.capability)).map((path) => ({ ...source, path }));
}

async function loadGrants(signal) {
	const sources = catalog.mounts.flatMap(listSources);
	const grants = (await loadGrantedPaths(...sources.map(({ api }) => api))).map(({ path, isPrefix }) => {
		const source = sources.find(({ api }) => path.startsWith(api));
		const name = path.slice(source.api.length);
		const listPath = source.isSecret ? buildSample(source.names + name).replace(/[^/]*$/, "") : source.names;
		return { source, name, isPrefix, listPath, sample: buildSample(path, isPrefix) };
	});
	const can = await loadCapabilities(grants.flatMap(({ sample, listPath }) => [sample, listPath]));
	const usable = grants.filter(({ sample, source }) => can(sample, source.capability));
	return (await Promise.all(usable.map((grant) => resolveGrant(grant, can, signal)))).flat();
}

async function searchSecrets(signal) {
	const { data } = await write("sys/search", { limit: ENTRIES_MAX }, signal, PREVIEW);
	const toAPIPath = ({ path, mount, name, kv_version: version }) => (version === 2 ? `${mount}data/${name}` : path);
	const can = await loadCapabilities(data.results.map(toAPIPath));
	return data.results
		.filter((result) => !result.deleted && can(toAPIPath(result), "read"))
		.map(({ path, updated_time: time }) => ({ path, icon: "key", isSecret: true, detail: time && Time(time) }));
}

// A form with one field for each wildcard of a rule.
function Pattern({ pattern, icon }) {
	const pieces = pattern.split(/((?<=\/)\+(?=\/|$)|\*$)/).filter(Boolean);
	const isWildcard = (piece) => piece === "+" || piece === "*";
	function onsubmit({ target }) {
		const values = [...target.querySelectorAll("input")].map((input) => input.value.trim());
		navigate(pieces.map((piece) => (isWildcard(piece) ? values.shift() : piece)).join(""));
	}
	function Piece(piece, index) {
		if (!isWildcard(piece)) return h("code", null, piece);
		const [label, placeholder] = index === pieces.length - 1 ? ["Name", "name"] : ["Folder", "folder"];
		return h("input", {
			...VERBATIM,
			class: "mono",
			required: true,
			placeholder,
			"aria-label": `${label} after ${pieces[index - 1]}`,
		});
	}
	return h(
		"form",
		{ class: "home-pattern", key: pattern, onsubmit },
		Icon(icon),
		h("div", null, pieces.map(Piece)),
		Button({ type: "submit" }, "Open"),
	);
}

function Entries(title, entries, actions = null) {
	const unique = [...new Map(entries.map((entry) => [entry.path ?? entry.pattern, entry])).values()];
	const links = unique.filter((entry) => entry.path);
	const patterns = unique.filter((entry) => entry.pattern);
	return (
		unique.length > 0 &&
		Panel(
			{ title, actions },
			links.length > 0 && Links(links),
			patterns.length > 0 &&
				h("p", { class: "help home-note" }, "Your token can use these paths, but not list them. Enter the names."),
			patterns.map(Pattern),
		)
	);
}

/**
 * Start loading, and return the view of two panels. `withSearch` adds the first secrets that the token may list.
 * @param {{can: (path: string, ...capabilities: string[]) => boolean, signal: AbortSignal, withSearch: boolean}} options
 */
export function openGrants({ can, signal, withSearch }) {
	const state = { entries: [], error: null };
	const canSearch = withSearch && hasEndpoint("sys/search") && catalog.mounts.some(isKV);
	const loads = [can(ACL_PATH, "read") ? loadGrants(signal) : [], canSearch ? searchSecrets(signal) : []];
	Promise.allSettled(loads).then((results) => {
		state.entries = results.flatMap((result) => (result.status === "fulfilled" ? result.value : []));
		// A policy may deny the search.
		state.error = results.find((result) => result.status === "rejected" && result.reason.status !== 403);
		redraw();
	});
	const Search = () => canSearch && h("a", { href: link("sys/search") }, "Find a secret");
	return () => [
		Entries(
			"Your secrets",
			state.entries.filter((entry) => entry.isSecret),
			Search(),
		),
		Entries(
			"Your credentials",
			state.entries.filter((entry) => !entry.isSecret),
		),
		state.error &&
			h("p", { class: "muted" }, `Not everything that you can use is shown: ${state.error.reason.message}`),
	];
}
