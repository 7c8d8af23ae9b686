// Who may read or change a secret, and who did.

import { send } from "../../api.js";
import { Badge, Field, Muted, Notice, Options } from "../../components/basics.js";
import { Page, Section, Time } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatLabel, formatTimesIn, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { describeHeader } from "./secret.js";
import { loadPermissions } from "./store.js";

const OPERATIONS = { read: "Read", write: "Change", delete: "Delete" };

const Access = ({ access }) => Badge(access === "allowed" ? "ok" : "", formatLabel(access));
const PolicyLink = (name) => h("a", { class: "entry", href: link(`sys/policies/acl/${name}`) }, name);
const USAGE_COLUMNS = [
	{ title: "Requests", class: "number kv-detail", cell: (row) => row.requests?.toLocaleString("en") },
	{ title: "Last", class: "kv-detail", cell: (row) => row.last_time && Time(row.last_time) },
];
const HOLDER_COLUMNS = [
	{ title: "Holder", cell: ({ path }) => h("a", { class: "entry mono", href: link(path) }, path) },
	{ title: "Policies", cell: (row) => row.policies.join(", ") },
	{ title: "Access", cell: Access },
	...USAGE_COLUMNS,
];
const POLICY_COLUMNS = [
	{ title: "Policy", cell: (row) => PolicyLink(row.name) },
	{ title: "Rule", cell: (row) => [h("code", null, row.path), Muted(`, line ${row.line}`)] },
	{ title: "Access", cell: Access },
];

const List = ({ title, columns, rows, total = rows.length, empty }) =>
	Section(
		{ title },
		rows.length > 0 && Table({ label: title, columns, rows }),
		total > rows.length &&
			h("p", { class: "muted" }, `${pluralize(total - rows.length, "more is", "more are")} not shown.`),
		total === 0 && h("p", { class: "muted" }, empty),
	);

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
	const [may, { data, warnings }] = await Promise.all([loadPermissions(secret), send({ ...request, signal })]);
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
				title: "People, groups and roles",
				columns: HOLDER_COLUMNS,
				rows: data.holders,
				total: data.totals.holders + data.totals.hidden_holders,
				empty: "None holds a policy that allows this.",
			}),
			List({ title: "Policies", columns: POLICY_COLUMNS, rows: data.policies, empty: "Only root tokens may do this." }),
			data.has_usage &&
				List({
					title: "Callers in the last 30 days",
					columns: [{ title: "Caller", cell: (row) => row.name }, ...USAGE_COLUMNS],
					rows: data.callers,
					total: data.totals.callers,
					empty: "No request has been counted.",
				}),
		);
}
