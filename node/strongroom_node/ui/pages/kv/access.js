// Who may read or change a secret, and who did.

import { loadCapabilities, OWN_WARNINGS, send } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Field, Muted, Notice, Options } from "../../components/basics.js";
import { Page, Section, Time } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatTimesIn, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { currentNamespace, link, navigate, reload } from "../../router.js";
import { FIND } from "../audit/entries.js";
import { Caller } from "../people/caller.js";
import { createPrincipalCells, Lines, Verdict } from "../people/principal.js";
import { describeShare, loadOpenLinks } from "../share/links.js";
import { describeHeader } from "./secret.js";
import { loadPermissions } from "./store.js";

const AUDIT_ENTRIES_MAX = 1000; // the server's limit for each node
const OPERATIONS = { read: "Read", write: "Change", delete: "Delete" };

const USAGE_COLUMNS = [
	{ title: "Requests", class: "number kv-detail", cell: (row) => row.requests?.toLocaleString("en") },
	{ title: "Last", class: "kv-detail", cell: (row) => row.last_time && Time(row.last_time) },
];

function createColumns() {
	const { Principal, Policy } = createPrincipalCells();
	const Policies = ({ policies, via }) => Lines(policies.join(", "), via?.length > 0 && `via ${via.join(", ")}`);
	const access = { title: "Access", cell: (row) => Verdict(row.access) };
	return {
		holders: [
			{ title: "Holder", cell: (row) => Principal(row.name ?? row.path, row) },
			{ title: "Policies", cell: Policies },
			access,
			...USAGE_COLUMNS,
		],
		policies: [
			{ title: "Policy", cell: (row) => Policy(row.name) },
			{ title: "Rule", cell: (row) => [h("code", null, row.path), Muted(`, line ${row.line}`)] },
			access,
		],
	};
}

const List = ({ title, columns, rows, total = rows.length, empty }) =>
	Section(
		{ title },
		rows.length > 0 && Table({ label: title, columns, rows }),
		total > rows.length &&
			h("p", { class: "muted" }, `${pluralize(total - rows.length, "more is", "more are")} not shown.`),
		total === 0 && h("p", { class: "muted" }, empty),
	);

const SHARE_COLUMNS = [
	{ title: "Link", cell: describeShare },
	{ title: "Caller", cell: (row) => Caller(row.entity_id, row.caller) },
	{ title: "Time", class: "kv-detail", cell: (row) => Time(row.time) },
];

/** Return the operations on the secret's links among its latest audit entries, or null if they cannot be searched. */
async function findShares(secret, signal) {
	if (currentNamespace() || !catalog.can(FIND, "update", "sudo")) return null;
	const { lacksFileDevice } = await import("../audit/search.js");
	if (await lacksFileDevice(await loadCapabilities(["sys/audit"]))) return null;
	const body = { path: secret.api.data, limit: AUDIT_ENTRIES_MAX };
	const response = await send({ method: "POST", path: FIND, body, signal, isPreview: true }).catch(() => null);
	if (!response) return null;
	const { entries, next, nodes, uncovered = [] } = response.data;
	return {
		rows: entries.filter((entry) => entry.shared_at),
		isPartial: next || uncovered.length > 0 || nodes.some((node) => node.error),
	};
}

function Shares(secret, shares, OpenLinks) {
	const Audit = () => h("a", { href: link(FIND, { path: secret.path, hours: "all" }) }, "the audit log");
	const Note = (...text) => h("p", { class: "muted" }, text);
	return Section(
		{ title: "Shared links" },
		OpenLinks(),
		shares?.rows.length > 0 && Table({ label: "Shared links", columns: SHARE_COLUMNS, rows: shares.rows }),
		!shares &&
			Note("Who shared this secret is in a file audit device, which an operator searches from the root namespace."),
		shares?.isPartial && Note("Only a part of ", Audit(), " was searched."),
		shares && !shares.isPartial && !shares.rows.length && Note("The files of ", Audit(), " have no share."),
	);
}

export async function openAccess({ query, signal }, secret) {
	const operation = Object.hasOwn(OPERATIONS, query.operation) ? query.operation : "read";
	const body = { path: secret.api.data, operation };
	const request = {
		label: "Who",
		method: "POST",
		path: "sys/who",
		body,
		sudo: true,
		cli: ["policy", "who", operation, body.path],
	};
	const [may, { data, warnings }, shares, OpenLinks] = await Promise.all([
		loadPermissions(secret),
		send({ ...request, ...OWN_WARNINGS, signal }),
		findShares(secret, signal),
		loadOpenLinks(secret.api.data, reload),
	]);
	const columns = createColumns();
	const onchange = (event) => navigate(secret.path, { view: "access", operation: event.target.value });
	return () =>
		Page(
			{ ...describeHeader(secret, may, "access"), requests: () => [request] },
			h(
				"form",
				{ class: "inline" },
				Field(
					{ id: "operation", label: "Who can", tag: "select", value: operation, onchange },
					Options(Object.entries(OPERATIONS)),
				),
			),
			warnings?.map((warning) => Notice("info", formatTimesIn(warning))),
			List({
				title: "People, roles and tokens",
				columns: columns.holders,
				rows: data.holders,
				total: data.totals.holders + data.totals.hidden_holders,
				empty: "None holds a policy that allows this.",
			}),
			List({
				title: "Policies",
				columns: columns.policies,
				rows: data.policies,
				empty: "Only root tokens may do this.",
			}),
			data.has_usage &&
				List({
					title: "Callers in the last 30 days",
					columns: [{ title: "Caller", cell: (row) => Caller(row.entity_id, row.name) }, ...USAGE_COLUMNS],
					rows: data.callers,
					total: data.totals.callers,
					empty: "No request has been counted.",
				}),
			Shares(secret, shares, OpenLinks),
		);
}
