// The most frequent denied requests, each with its reason under the current policies.

import { send } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { Bar } from "../../components/chart.js";
import { Empty, Time } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { Caller } from "../people/caller.js";
import { buildRequest, formatCaller, PERIODS, Report, ROWS_MAX, selectChoice } from "./frame.js";

const Request = ({ operation, path, allowed, summary }) => [
	h("div", null, operation, " ", h("code", null, path), " ", allowed && Badge("ok", "Allowed now")),
	h("p", { class: "help" }, summary),
];

// Only the start of a path that ends with `*` is known. Without policies, the page would explain the user's own token.
function Explain({ operation, path, caller, policies = [] }) {
	const query = { path, operation, entity: caller.entity_id, policies: policies.join(",") };
	return (
		policies.length > 0 && !path.endsWith("*") && Button({ kind: "quiet", href: link("sys/explain", query) }, "Explain")
	);
}

/** @param {any} page */
export async function openDenials(page) {
	const since = selectChoice(page.query.since, PERIODS, "24h");
	const request = buildRequest("denials", { since, limit: ROWS_MAX });
	const { data, warnings } = await send({ ...request, signal: page.signal });
	const { denials, totals } = data;
	const max = Math.max(...denials.map((denial) => denial.requests));
	const order = {};
	const nameCaller = (denial) => formatCaller(denial.caller);
	const columns = [
		{ title: "Request", class: "usage-request", sortBy: (denial) => denial.path, cell: Request },
		{ title: "Caller", sortBy: nameCaller, cell: (row) => Caller(row.caller.entity_id, nameCaller(row)) },
		{
			title: "Denials",
			sortBy: (denial) => denial.requests,
			cell: ({ requests }) => Bar({ value: requests, max, tone: "danger" }),
		},
		{
			title: "Last",
			class: "usage-time",
			sortBy: (denial) => denial.last_time,
			cell: (denial) => Time(denial.last_time),
		},
		page.can("sys/explain", "update", "sudo") && { title: "Actions", class: "end", cell: Explain },
	];
	const listRows = () => [
		["Caller", "Operation", "Path", "Denials", "Last denial", "Reason"],
		...denials.map((row) => [nameCaller(row), row.operation, row.path, row.requests, row.last_time, row.summary]),
	];
	const unlisted = totals.requests - totals.hidden - denials.reduce((sum, denial) => sum + denial.requests, 0);
	const Note = (count, reason) =>
		count > 0 && h("p", { class: "muted" }, `Not listed: ${pluralize(count, "denial")} ${reason}.`);
	const period = { name: "since", value: since, choices: PERIODS };
	return () =>
		Report(
			page,
			{ period, requests: [request], warnings, listRows },
			denials.length > 0 && Table({ label: "Denials", columns, rows: denials, order }),
			!totals.requests && Empty({ icon: "ok", title: "No request was denied in this period" }),
			Note(totals.hidden, "on paths that your token may not see"),
			Note(unlisted, "of less frequent requests"),
		);
}
