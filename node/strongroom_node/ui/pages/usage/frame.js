// What the usage reports share: the tabs, the period, the export and the server's warnings.

import { OWN_WARNINGS } from "../../api.js";
import { Button, Notice, Options } from "../../components/basics.js";
import { downloadCSV } from "../../components/files.js";
import { Page } from "../../components/page.js";
import { formatTimesIn } from "../../format.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";

export const BASE = "sys/usage/";
export const REPORTS = { callers: "Callers", denials: "Denials", growth: "Growth", stale: "Stale secrets" };
export const ROWS_MAX = 200;
export const PERIODS = [
	["1h", "Last hour"],
	["24h", "Last 24 hours"],
	["168h", "Last 7 days"],
	["720h", "Last 30 days"],
];

/** @type {(value: string, choices: string[][], fallback: string) => string} */
export const selectChoice = (value, choices, fallback) => (choices.some(([one]) => one === value) ? value : fallback);

/** @type {(count: number) => string} */
export const formatCount = (count) => count.toLocaleString("en");

const COUNT_TONES = { denied: "danger", over_quota: "warning" };

/**
 * Declare the table column of a count.
 * @param {string} name
 * @param {string} title
 */
export const CountColumn = (name, title) => ({
	title,
	class: "number",
	cell: (row) => h("span", { class: row[name] ? COUNT_TONES[name] : "muted" }, formatCount(row[name])),
});

/**
 * Name a caller as the CLI does. Several entities can share a role, so the entity is added to one.
 * @param {{name: string, role: string, entity_display_name: string}} caller
 */
export const formatCaller = ({ name, role, entity_display_name: entity }) =>
	role && entity ? `${name} (${entity})` : name;

/**
 * Describe the request for a report, for `send` and for "Copy as".
 * @param {string} report
 * @param {Record<string, any>} query
 */
export const buildRequest = (report, query, label = `Report the ${report}`) => ({
	label,
	method: "GET",
	path: BASE + report,
	query,
	sudo: true,
	...OWN_WARNINGS,
});

// The start of counting is only a note, because it appears for up to 30 days. For stale secrets it decides the result.
function Warning(warning, page) {
	const text = formatTimesIn(warning);
	const isNote = /^(Counting began|No census)/.test(text) && page.path !== `${BASE}stale`;
	return isNote ? h("p", { class: "help" }, text) : Notice("warning", text);
}

/**
 * Draw a report. `period` is the route's parameter that selects it. `listRows` returns the rows of the CSV file.
 * @param {any} page
 * @param {{period: {name: string, value: string, choices: string[][]}, requests: object[], warnings?: string[], listRows?: () => unknown[][]}} options
 */
export function Report(page, { period, requests, warnings, listRows }, ...content) {
	const tabs = Object.entries(REPORTS)
		.filter(([name]) => page.can(BASE + name, "read", "sudo"))
		.map(([name, text]) => ({
			text,
			href: link(BASE + name, { since: page.query.since }),
			isCurrent: page.path === BASE + name,
		}));
	const onchange = (event) => navigate(page.path, { ...page.query, [period.name]: event.target.value });
	const onclick = () => downloadCSV(`usage-${page.path.slice(BASE.length)}.csv`, listRows());
	const actions = [
		listRows && Button({ icon: "download", onclick }, "Export CSV"),
		h(
			"select",
			{ class: "usage-period", "aria-label": "Period", value: period.value, onchange },
			Options(period.choices),
		),
	];
	return Page(
		{ title: "Usage", tabs, actions, requests: () => requests },
		content,
		warnings?.map((warning) => Warning(warning, page)),
	);
}
