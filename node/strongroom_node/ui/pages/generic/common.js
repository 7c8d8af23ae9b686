// What the generic pages share: titles, breadcrumbs, capabilities and links to endpoints.

import { Icon } from "../../components/basics.js";
import { splitCrumbs } from "../../components/page.js";
import { formatLabel } from "../../format.js";
import { matchEndpoint } from "../../openapi.js";
import { h } from "../../render.js";
import { buildQuery, link } from "./routes.js";

/** Name an endpoint after the literal segments of its template that follow `base`. */
export function formatTitle({ template, type }, base) {
	const words = template
		.slice(template.startsWith(base) ? base.length : 0)
		.replace(/\/?\{\w+\}/g, "")
		.replace(/^\//, "");
	if (words === "config") return type === "list" ? "Connections" : "Configuration";
	if (type === "list") return formatLabel(words.replace(/^config\//, "").replace(/\/(id|name)$/, " by $1"));
	return formatLabel(words.replace(/^config\/(?!rotate)(.+)/, "$1 settings"));
}

/** Return the singular noun for the items of a list: `role` for `roles` or `role`. */
export function formatNoun(list) {
	const [last, previous] = list.template.split("/").reverse();
	const word = ["id", "name", "password"].includes(last) ? previous : last === "config" ? "connection" : last;
	return formatLabel(`the ${word.replace(/ies$/, "y").replace(/(?<![as]|st)s$/, "")}`).slice(4);
}

export function buildCrumbs({ mount, path, endpoints }) {
	const findTarget = (prefix) => {
		const endpoint = matchEndpoint(endpoints, prefix)?.endpoint;
		if (prefix.includes("{") || prefix === path) return null;
		if (endpoint?.canList) return prefix;
		return endpoint?.type === "item" ? prefix.replace(/\/$/, "") : null;
	};
	return splitCrumbs(mount.path, path).map(([text, prefix], index) => [
		text,
		index ? findTarget(prefix) : prefix,
		buildQuery(),
	]);
}

/** Return whether the token may use a capability on an endpoint's path. */
export const isAllowed = (can, endpoint, path, capability) =>
	endpoint.isPublic || can(path, capability, ...(endpoint.needsSudo ? ["sudo"] : []));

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
					h("div", null, h("strong", null, title), h("p", { class: "help" }, description)),
					Icon("next"),
				),
			),
		),
	);
