// The requests of the last day.

import { PREVIEW, read } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { findPage } from "../registry.js";
import { RequestsChart } from "../usage/requests_chart.js";
import { Panel } from "./panel.js";

export const REQUESTS_PATH = "sys/usage/requests";
const USAGE_PAGE = "sys/usage/callers";
const REFRESH_INTERVAL_MS = 300_000; // each request makes all nodes flush their counters

const Figure = ({ label, value, detail }) =>
	h(
		"div",
		{ class: "card", key: label },
		h("dt", null, label),
		h("dd", null, h("span", { class: "home-figure" }, value), h("span", { class: "help" }, detail)),
	);

function listUsageFigures(series) {
	const sum = (field) => series?.reduce((total, point) => total + point[field], 0);
	const format = (field) => sum(field)?.toLocaleString("en") ?? "–";
	const share = sum("denied")
		? `${((100 * sum("denied")) / sum("requests")).toFixed(1)}% of requests`
		: "Last 24 hours";
	return [
		{ label: "Requests", value: format("requests"), detail: "Last 24 hours" },
		{ label: "Denied", value: format("denied"), detail: share },
		{ label: "Logins", value: format("logins"), detail: "Last 24 hours" },
	];
}

/**
 * Start loading the usage, and return the views of the figures and of the chart.
 * @param {(path: string, ...capabilities: string[]) => boolean} can
 * @param {any} page
 */
export function openOverview(can, page) {
	const hasUsage = hasEndpoint(REQUESTS_PATH) && can(REQUESTS_PATH, "read", "sudo");
	const state = { usage: null, error: "" };
	async function load() {
		try {
			state.usage = await read(REQUESTS_PATH, { interval: "hour" }, page.signal, PREVIEW);
			state.error = "";
		} catch (error) {
			state.error = error.message;
		}
	}
	if (hasUsage) {
		load().then(redraw);
		page.every(REFRESH_INTERVAL_MS, load);
	}
	function Figures() {
		const figures = listUsageFigures(state.usage?.series);
		return hasUsage && !state.error && h("dl", { class: "home-figures" }, figures.map(Figure));
	}
	function Chart() {
		if (!hasUsage) return null;
		const actions = findPage(USAGE_PAGE) && h("a", { href: link(USAGE_PAGE) }, "By caller");
		const Blank = (text) => h("p", { class: "chart-empty muted" }, text);
		return Panel(
			{ title: "Requests per hour", actions, isBusy: !state.usage && !state.error },
			h(
				"div",
				{ class: "home-chart" },
				state.error ? Blank(`No chart: ${state.error}`) : state.usage ? RequestsChart(state.usage) : Blank("Loading…"),
			),
		);
	}
	return { Figures, Chart };
}
