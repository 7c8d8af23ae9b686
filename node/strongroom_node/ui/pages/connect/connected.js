// What is connected already: the mounts and SCIM clients that the guides set up.

import { list, loadCapabilities, PREVIEW, read } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Muted } from "../../components/basics.js";
import { Section } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatNames, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { isConfigured } from "./auth_mount.js";
import { BASE, CONNECTIONS } from "./connections.js";

/** Each mount costs a request whenever the page opens. */
const MOUNTS_MAX = 20;
const SCIM_CLIENTS = "identity/scim/client/";
/** The list that shows whether a mount is in use, for the types that have no configuration. */
const ROLE_LISTS = { approle: "role/", ssh: "roles/" };

/** Kubernetes and LDAP are also secrets engines, which have no guide. */
const hasGuide = ({ type, isAuth }) =>
	(isAuth || type === "ssh") && CONNECTIONS.some(({ types }) => types.includes(type));

const findByID = (id) => CONNECTIONS.find((connection) => connection.id === id);

/** Return the guide of a mount. Three share the JWT method, and any other issuer has none. */
function findConnection({ type, description }, config) {
	const candidates = CONNECTIONS.filter(({ types }) => types.includes(type));
	if (candidates.length === 1) return candidates[0];
	if (config?.oidc_client_id) return findByID("oidc");
	const host = URL.parse(config?.oidc_discovery_url || config?.bound_issuer)?.hostname ?? "";
	return candidates.find(({ id, title }) => title === description || (id !== "oidc" && host.includes(id)));
}

const findTarget = (config) =>
	config.oidc_discovery_url || config.bound_issuer || config.jwks_url || config.kubernetes_host || config.url;

const getDetailPath = ({ path, type }) => path + (ROLE_LISTS[type] ?? "config");

/** Return the row of a mount, or none if the mount is not set up. */
async function loadMount(mount, can, signal) {
	const path = getDetailPath(mount);
	const hasRoles = mount.type in ROLE_LISTS;
	const describe = (target, config) => [{ path: mount.path, connection: findConnection(mount, config), target }];
	if (!can(path, hasRoles ? "list" : "read")) return describe(Muted("Not visible to your token"));
	try {
		if (hasRoles) {
			const { keys } = await list(path, {}, signal, PREVIEW);
			return keys.length ? describe(`${pluralize(keys.length, "role")}: ${formatNames(keys)}`) : [];
		}
		const config = await read(path, {}, signal, PREVIEW);
		return isConfigured(config) ? describe(findTarget(config) || "Its own public keys", config) : [];
	} catch (error) {
		return describe(Muted(`Unknown: ${error.message}`));
	}
}

async function loadSCIM(can, signal) {
	if (!can(SCIM_CLIENTS, "list")) return [];
	const target = await list(SCIM_CLIENTS, {}, signal, PREVIEW).then(
		({ keys }) => keys.length > 0 && `${pluralize(keys.length, "client")}: ${formatNames(keys)}`,
		(error) => Muted(`Unknown: ${error.message}`),
	);
	return target ? [{ path: SCIM_CLIENTS, connection: findByID("scim"), target }] : [];
}

async function loadRows(mounts, signal) {
	const granted = await loadCapabilities([SCIM_CLIENTS, ...mounts.map(getDetailPath)]).catch(() => null);
	// `can` allows everything, even a path that it never looked up, if the token may not look up its capabilities.
	const can = granted && !granted("", "read") ? granted : () => false;
	const rows = await Promise.all([...mounts.map((mount) => loadMount(mount, can, signal)), loadSCIM(can, signal)]);
	const rank = ({ connection }) => (connection ? CONNECTIONS.indexOf(connection) : CONNECTIONS.length);
	return rows.flat().sort((a, b) => rank(a) - rank(b));
}

function GuideLink({ path, connection }) {
	if (!connection || connection.id === "scim") return null;
	const href = link(BASE + connection.id, { mount: path.replace(/^auth\/|\/$/g, "") });
	return h("a", { href, "aria-label": `Add a role or team to ${path}` }, "Add a role or team");
}

const COLUMNS = [
	{ title: "Connection", cell: ({ connection }) => h("strong", null, connection?.title ?? "JWT") },
	{ title: "Path", cell: ({ path }) => h("a", { href: link(path) }, h("code", null, path)) },
	{ title: "Connects", cell: ({ target }) => target },
	{ title: "Actions", class: "end", cell: GuideLink },
];

/** Load the connections, and return the view of their table, which is empty without any. */
export async function openConnected(/** @type {AbortSignal} */ signal) {
	const mounts = catalog.mounts.filter(hasGuide);
	const rows = await loadRows(mounts.slice(0, MOUNTS_MAX), signal);
	const omittedCount = mounts.length - MOUNTS_MAX;
	return () =>
		(rows.length > 0 || omittedCount > 0) &&
		Section(
			{ title: "Connected" },
			rows.length > 0 && Table({ label: "Connected", columns: COLUMNS, rows, key: ({ path }) => path }),
			omittedCount > 0 && h("p", { class: "help" }, `Not checked: ${pluralize(omittedCount, "more mount")}.`),
		);
}
