// The pages of a database mount. Its overview has the roles and the connections, and an empty mount starts the setup.

import { loadCapabilities } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { Empty, Page, Section } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatSpan } from "../../format.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { loadEngineHeader, openGenerated } from "../engine_header.js";
import { allowsRole, loadItems } from "./common.js";
import { openConnect } from "./connect.js";
import { openCredentials } from "./credentials.js";
import { findProduct, formatServer } from "./products.js";
import { openRoleForm } from "./role.js";

const ROWS_MAX = 25; // each row costs one read
const TABS = [
	["Overview", ""],
	["Roles", "roles/", "roles/", "list"],
	["Static roles", "static-roles/", "static-roles/", "list"],
	["Connections", "config/", "config/", "list"],
];

export default async function openDatabase(page) {
	const { mount, signal } = page;
	const [section, name] = page.path.slice(mount.path.length).split("/");
	if (section === "creds") return openCredentials(page, name);
	const [newConnection, newRole] = [`${mount.path}config/{name}`, `${mount.path}roles/{name}`];
	const { header, can } = await loadEngineHeader(page, TABS, [newConnection, newRole]);
	const context = { ...page, header, can };
	const canListConnections = can(`${mount.path}config/`, "list");
	if (name && section === "config") return openConnect(context, false);
	if (name && canListConnections) return openRoleForm(context);
	if (section) return openGenerated(page, header);
	if (!can(`${mount.path}roles/`, "list")) return openGenerated(page);
	const [roles, connections] = await Promise.all([
		loadItems(`${mount.path}roles`, ROWS_MAX + 1, signal),
		canListConnections ? loadItems(`${mount.path}config`, ROWS_MAX + 1, signal) : null,
	]);
	const canConnect = can(newConnection, "create");
	if (canConnect && !roles.length && connections?.length === 0) return openConnect(context, true);
	const canUse = await loadCapabilities(roles.map((role) => `${mount.path}creds/${role.name}`));
	const Add = (kind, path, text) => Button({ kind, icon: "plus", href: link(path) }, text);
	const actions = [header.actions, can(newRole, "create") && Add("primary", newRole, "Create role")];
	const requests = () => [
		{ label: "List roles", method: "LIST", path: `${mount.path}roles` },
		connections && { label: "List connections", method: "LIST", path: `${mount.path}config` },
	];
	return () =>
		Page(
			{ ...header, actions, requests },
			roles.length
				? Section({ title: "Roles" }, Roles(mount, roles, connections, canUse))
				: Empty({ icon: "database", title: "No roles yet", text: "A role decides what its generated users may do." }),
			connections &&
				Section(
					{ title: "Connections", actions: canConnect && Add("", newConnection, "Connect a database") },
					connections.length ? Connections(mount, connections) : h("p", { class: "muted" }, "None yet."),
				),
		);
}

function Items(label, path, items, columns) {
	const Name = ({ name, data }) => h(data ? "a" : "span", { class: "mono", href: data && link(path + name) }, name);
	return [
		Table({ label, rows: items, limit: ROWS_MAX, columns: [{ title: "Name", cell: Name }, ...columns] }),
		items.length > ROWS_MAX && h("a", { href: link(path) }, `Show all ${label.toLowerCase()}`),
	];
}

/** Return why a role cannot generate credentials, as far as the token can see. */
function findProblem({ name, data }, connections) {
	if (!data || !connections) return null;
	const connection = connections.find((item) => item.name === data.db_name);
	if (!connection) return connections.length <= ROWS_MAX && "Its connection does not exist";
	return connection.data && !allowsRole(connection.data, name) && "Not allowed by its connection";
}

function Roles(mount, roles, connections, can) {
	function Action(role) {
		const path = `${mount.path}creds/${role.name}`;
		const problem = findProblem(role, connections);
		if (problem) return Badge("warning", problem);
		const label = `Get credentials for ${role.name}`;
		return can(path, "read") && Button({ href: link(path), "aria-label": label }, "Get credentials");
	}
	const formatTTL = (seconds) => (seconds ? formatSpan(seconds) : "Default");
	return Items("Roles", `${mount.path}roles/`, roles, [
		{ title: "Connection", cell: ({ data }) => data?.db_name },
		{ title: "TTL", cell: ({ data }) => data && formatTTL(data.default_ttl) },
		{ title: "Max TTL", cell: ({ data }) => data && formatTTL(data.max_ttl) },
		{ title: "Actions", class: "end", cell: Action },
	]);
}

const Connections = (mount, connections) =>
	Items("Connections", `${mount.path}config/`, connections, [
		{ title: "Product", cell: ({ data }) => findProduct(data)?.title ?? data?.plugin_name },
		{ title: "Server", cell: ({ data }) => data && h("code", null, formatServer(data)) },
		{ title: "Account", cell: ({ data }) => data?.connection_details.username },
	]);
