// The requests over time, and the callers that send them.

import { send } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { Bar } from "../../components/chart.js";
import { Empty, Section } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { listPermitted } from "../registry.js";
import { BUSIEST_ROWS_MAX, BusiestPaths } from "./busiest.js";
import {
	buildRequest,
	CountColumn,
	formatCaller,
	formatCount,
	PERIODS,
	Report,
	ROWS_MAX,
	selectChoice,
} from "./frame.js";
import { RequestsChart } from "./requests_chart.js";

const FREQUENT_LOGINS_MIN = 100; // fewer logins are no load, however few requests follow each
const INTERVALS = { "1h": "minute", "24h": "hour" };
const CHARTED_INTERVALS_MIN = 3; // with fewer intervals that have requests, a chart adds nothing to the totals
const COUNTS = {
	denied: "Denied",
	over_quota: "Over quota",
	logins: "Logins",
	live_tokens: "Live tokens",
	live_secrets: "Live secrets",
};

const LoginHint = ({ logins, requests }) =>
	logins >= FREQUENT_LOGINS_MIN &&
	requests <= 2 * logins &&
	h("div", null, Badge("warning", "Logs in for almost every request"));

function Callers(page, callers, order) {
	const max = Math.max(...callers.map((caller) => caller.requests));
	const Name = (caller) =>
		h("a", { href: link(page.path, { ...page.query, caller: caller.id }) }, formatCaller(caller));
	const columns = [
		{ title: "Caller", sortBy: formatCaller, cell: (caller) => [Name(caller), LoginHint(caller)] },
		{ title: "Requests", sortBy: (caller) => caller.requests, cell: ({ requests }) => Bar({ value: requests, max }) },
		...Object.entries(COUNTS).map(([name, title]) => ({
			...CountColumn(name, title),
			sortBy: (caller) => caller[name],
		})),
	];
	return Table({ label: "Callers", columns, rows: callers, key: (caller) => caller.id, order });
}

function History(page, history, selected) {
	const sum = (name) => history.series.reduce((total, point) => total + (point[name] ?? 0), 0);
	const hasLeases =
		selected?.live_tokens + selected?.live_secrets > 0 && listPermitted().some(({ id }) => id === "leases");
	const actions = page.query.caller && [
		hasLeases && Button({ href: link(`sys/leases/owners/${selected.id}`) }, "Show its leases"),
		Button({ href: link(page.path, { since: page.query.since }) }, "All callers"),
	];
	const subject = page.query.caller ? ` of ${selected ? formatCaller(selected) : "one caller"}` : "";
	const totals = [
		pluralize(sum("requests"), "request"),
		`${formatCount(sum("denied"))} denied`,
		`${formatCount(sum("over_quota"))} over quota`,
		pluralize(sum("logins"), "login"),
	];
	const hasChart = history.series.filter((point) => point.requests).length >= CHARTED_INTERVALS_MIN;
	return Section(
		{ title: `Requests${subject}${hasChart ? ` per ${history.interval}` : ""}`, actions },
		h("p", { class: "muted" }, totals.join(", ")),
		hasChart && h("div", { class: "usage-history" }, RequestsChart(history)),
	);
}

/** @param {any} page */
export async function openCallers(page) {
	const since = selectChoice(page.query.since, PERIODS, "24h");
	const list = buildRequest("callers", { since, limit: ROWS_MAX });
	const series = buildRequest("requests", { since, interval: INTERVALS[since] ?? "day", caller: page.query.caller });
	const paths = buildRequest("paths", { since, caller: page.query.caller, limit: BUSIEST_ROWS_MAX });
	const readIfPermitted = async (request) =>
		page.can(request.path, "read", "sudo") && (await send({ ...request, signal: page.signal })).data;
	const [{ data, warnings }, history, busiest] = await Promise.all([
		send({ ...list, signal: page.signal }),
		readIfPermitted(series),
		page.query.caller && readIfPermitted(paths),
	]);
	const { callers, total_callers: total } = data;
	const selected = callers.find(({ id }) => id === page.query.caller);
	const order = {};
	const listRows = () => [
		["Caller", "Requests", ...Object.values(COUNTS), "Last request"],
		...callers.map((caller) => [
			formatCaller(caller),
			...["requests", ...Object.keys(COUNTS), "last_time"].map((name) => caller[name]),
		]),
	];
	const period = { name: "since", value: since, choices: PERIODS };
	const title = total > callers.length ? `The ${callers.length} busiest of ${pluralize(total, "caller")}` : "Callers";
	return () =>
		Report(
			page,
			{ period, requests: page.query.caller ? [list, series, paths] : [list, series], warnings, listRows },
			history && History(page, history, selected),
			busiest && BusiestPaths(busiest),
			callers.length
				? Section({ title }, Callers(page, callers, order))
				: Empty({ icon: "user", title: "No requests in this period" }),
		);
}
