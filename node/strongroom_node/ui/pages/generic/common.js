// What the generic pages share: breadcrumbs, capabilities and links to endpoints.

import { Icon } from "../../components/basics.js";
import { splitCrumbs } from "../../components/page.js";
import { listSecretValues } from "../../components/record.js";
import { fillTemplate, listTopLevel, matchEndpoint } from "../../openapi.js";
import { h } from "../../render.js";
import { session } from "../../session.js";
import { buildQuery, link } from "./routes.js";

export function buildCrumbs({ mount, path, endpoints, endpoint: current }) {
	const findTarget = (prefix) => {
		const { endpoint, values } = matchEndpoint(endpoints, prefix) ?? {};
		if (prefix === path) return null;
		if (endpoint?.canList) return prefix;
		// `issuer/a/sign/` leads to an action, although it could be an issuer with a slash in its name.
		const isBelowItem = endpoint !== current && Object.values(values ?? {}).some((value) => value.includes("/"));
		return endpoint?.type === "item" && !isBelowItem ? prefix.replace(/\/$/, "") : null;
	};
	return splitCrumbs(mount.path, path.replace(/\{.*/, "")).map(([text, prefix], index) => [
		text,
		index ? findTarget(prefix) : prefix,
		buildQuery(),
	]);
}

/** What the server rejects for its built-in items, whatever the token may do. */
const PROTECTED = new Map([
	["identity/oidc/assignment/allow_all", ["update", "delete"]],
	["identity/oidc/key/default", ["delete"]],
	["identity/oidc/provider/default", ["delete"]],
]);

/** Return whether the token may use a capability on an endpoint's path. */
export const isAllowed = (can, endpoint, path, capability) =>
	!PROTECTED.get(path)?.includes(capability) &&
	(endpoint.isPublic || can(path, capability, ...(endpoint.needsSudo ? ["sudo"] : [])));

/** Return the path that opens an endpoint's page, which is also the path whose capabilities matter. */
export const formatTarget = (endpoint, path) => (endpoint.type === "list" ? `${path}/` : path);

/** Return whether the token may do anything on an endpoint's page. */
export function canOpen(can, endpoint, path) {
	const offered = {
		list: endpoint.type === "list",
		read: endpoint.canRead,
		update: endpoint.canWrite,
		delete: endpoint.canDelete && !endpoint.canWrite,
	};
	return Object.keys(offered).some(
		(name) => offered[name] && isAllowed(can, endpoint, formatTarget(endpoint, path), name),
	);
}

/** Return whether an action suits the item with `data`, and the token. What the token may not read is assumed to suit. */
export function isOffered({ offeredIf }, data) {
	function holds([name, wanted]) {
		const record = name.startsWith("token.") ? session.token : data;
		const value = record?.[name.replace("token.", "")];
		return !record || (Array.isArray(wanted) ? wanted.includes(value) : Boolean(value) === wanted);
	}
	return offeredIf?.some((condition) => Object.entries(condition).every(holds)) ?? true;
}

/** Return the endpoint that creates the items of a list. If the server assigns IDs, it is the list or its parent. */
export function findCreator(endpoint, endpoints) {
	const { item, template } = endpoint;
	if (endpoint.canWrite && endpoint.type === "action") return endpoint;
	if (template.endsWith("/id")) return endpoints.find((other) => other.canWrite && `${other.template}/id` === template);
	return item?.canWrite && !/(_ref|^keyid)$/.test(item.parameters.at(-1).name) ? item : undefined;
}

export const canCreate = (can, creator, path) =>
	creator && isAllowed(can, creator, path, creator.needsCreate ? "create" : "update");

/** Return the actions that fill a list without a form of its own, such as `keys/import`. */
export function listStarters(list, endpoints) {
	const isBelow = (endpoint, parent) => endpoint.template.startsWith(`${parent.template}/`);
	const actions = listTopLevel(endpoints).filter((endpoint) => endpoint.canWrite && isBelow(endpoint, list));
	// An action below another one, such as `totp/generate`, needs an existing item.
	return actions.filter((action) => !actions.some((other) => isBelow(action, other)));
}

export const formatItemPath = (item, values, name) =>
	item && fillTemplate(item.template, { ...values, [item.parameters.at(-1).name]: name });

/** Make the page ask before the user leaves without the secrets of a response that cannot be read again. */
export function holdSecrets(once, endpoint, response) {
	const secrets = endpoint.isShownOnce || response.lease_id ? listSecretValues(response, endpoint.responseFields) : [];
	once.hold(new Intl.ListFormat("en").format(secrets.map(({ label }) => label)), ...secrets.map(({ value }) => value));
}

export const listSecrets = (fields) => fields.filter((field) => field.isSecret).map((field) => field.name);

/** Draw links to endpoints, from `{title, description, path}`. */
export const EndpointLinks = (entries) =>
	h(
		"ul",
		{ class: "cards" },
		entries.map(({ title, description, path }) =>
			h(
				"li",
				null,
				h(
					"a",
					{ class: "card", href: link(path) },
					h(
						"div",
						null,
						h("strong", null, title),
						description !== `${title}.` && h("p", { class: "help" }, description),
					),
					Icon("next"),
				),
			),
		),
	);
