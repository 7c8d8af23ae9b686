// How the numbers of tokens, leases, secrets and entities have changed.

import { send } from "../../api.js";
import { Bar, TimeChart } from "../../components/chart.js";
import { Empty, Section } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { formatLabel, formatTime } from "../../format.js";
import { h } from "../../render.js";
import { buildRequest, formatCaller, PERIODS, Report, ROWS_MAX, selectChoice } from "./frame.js";

const KINDS = ["tokens", "leases", "secrets", "entities"];
const CHOICES = PERIODS.slice(1); // a census is taken every six hours

const formatChange = ({ change }) => change?.toLocaleString("en", { signDisplay: "exceptZero" }) ?? "–";
const formatOwner = ({ owner, owner_share: share }) =>
	owner ? `${formatCaller(owner)}, ${Math.round(100 * share)}%` : "";

const Totals = (points) =>
	Section(
		{ title: "Totals at the end of each day" },
		TimeChart({
			label: "Totals at the end of each day",
			times: points.map((point) => point.time),
			series: KINDS.map((kind) => ({ name: formatLabel(kind), values: points.map((point) => point[kind]) })),
		}),
	);

/** @param {any} page */
export async function openGrowth(page) {
	const since = selectChoice(page.query.since, CHOICES, "168h");
	const request = buildRequest("growth", { since, limit: ROWS_MAX, daily: true });
	const { data, warnings } = await send({ ...request, signal: page.signal });
	const { groups, series, from } = data;
	const max = Math.max(...groups.map((group) => group.size));
	const order = {};
	const columns = [
		{
			title: "Kind and path",
			sortBy: ({ kind, path }) => kind + path,
			cell: ({ kind, path }) => [formatLabel(kind), " ", h("code", { class: "muted" }, path)],
		},
		{ title: "Number", sortBy: (group) => group.size, cell: ({ size }) => Bar({ value: size, max }) },
		{ title: "Change", class: "number", sortBy: (group) => group.change, cell: formatChange },
		{ title: "Most new ones belong to", cell: formatOwner },
	];
	const listRows = () => [
		["Kind", "Path", "Number", "Change", "Most new ones belong to"],
		...groups.map((group) => [group.kind, group.path, group.size, group.change, formatOwner(group)]),
	];
	const period = { name: "since", value: since, choices: CHOICES };
	return () =>
		Report(
			page,
			{ period, requests: [request], warnings, listRows },
			series?.filter((point) => point.tokens !== null).length > 1 && Totals(series),
			groups.length
				? Section(
						{ title: from ? `Changes since ${formatTime(from)}` : "Current numbers" },
						Table({ label: "Growth", columns, rows: groups, order }),
					)
				: Empty({ title: "No tokens, leases, secrets or entities to count" }),
		);
}
