// The cluster's request rate, latency and lag. The server has no history of the last two, so the page collects it.

import { PREVIEW, read } from "../../api.js";
import { TimeChart } from "../../components/chart.js";
import { Section } from "../../components/page.js";
import { h, redraw } from "../../render.js";
import { RequestsChart } from "../usage/requests_chart.js";
import { listSeries, METRICS } from "./metrics.js";
import { cluster, HISTORY_MS, listNodes } from "./monitor.js";

export const REQUESTS = "sys/usage/requests";
const REQUESTS_INTERVAL_MS = 60_000; // each query makes all nodes store their counters
const LATENCY = { stepMs: 10_000, count: 30 }; // the server's metrics interval
const LAG = { stepMs: 4000, count: HISTORY_MS / 4000 };

/**
 * Return `count` evenly spaced times that reach `now`, and for each the samples of the step that ends with it.
 * @param {{time: number, [field: string]: any}[]} samples
 * @param {{stepMs: number, count: number}} grid
 * @param {number} now
 */
function groupByStep(samples, { stepMs, count }, now) {
	const end = Math.ceil(now / stepMs) * stepMs;
	const times = Array.from({ length: count }, (_, index) => end - (count - 1 - index) * stepMs);
	return { times, groups: times.map((last) => samples.filter(({ time }) => time <= last && time > last - stepMs)) };
}

function findMaximum(values) {
	const known = values.filter((value) => value != null);
	return known.length ? Math.max(...known) : null;
}

const formatIn = (unit) => (value) => `${value.toLocaleString("en", { maximumFractionDigits: 1 })} ${unit}`;

function Latency(samples) {
	const { times, groups } = groupByStep(samples, LATENCY, Date.now());
	const buildSeries = (name, field) => ({ name, values: groups.map((group) => group.at(-1)?.[field] ?? null) });
	const series = [buildSeries("Mean", "Mean"), buildSeries("Slowest", "Max")];
	const label = "Latency of this node";
	return Section({ title: label }, TimeChart({ label, times, series, format: formatIn("ms") }));
}

function Lag() {
	const { times, groups } = groupByStep(cluster.history, LAG, Date.now());
	const findLag = (id, sample) => sample.members.find((node) => (node.node_id ?? node.api_address) === id)?.lag_seconds;
	const series = listNodes()
		.filter((node) => !node.active_node)
		.map(({ id, name }) => ({
			name,
			values: groups.map((group) => findMaximum(group.map((sample) => findLag(id, sample)))),
		}));
	const label = "Lag of the standbys";
	return series.length > 0 && Section({ title: label }, TimeChart({ label, times, series, format: formatIn("s") }));
}

/** Start polling what the token may read, and return the view of the charts. */
function startCharts(page, can) {
	const state = { requests: null, latencies: [] };
	// After a failure, as during an election, the chart stays as it is until the next poll.
	function poll(intervalMs, path, query, update) {
		const task = () => read(path, query, page.signal, PREVIEW).then(update, () => {});
		task().then(redraw);
		page.every(intervalMs, task);
	}
	// A secondary site sends its counters to the primary.
	if (can(REQUESTS, "read", "sudo") && cluster.site?.mode !== "secondary")
		poll(REQUESTS_INTERVAL_MS, REQUESTS, { interval: "minute" }, (data) => (state.requests = data));
	const hasLatency = can(METRICS, "read");
	if (hasLatency)
		poll(LATENCY.stepMs / 2, METRICS, {}, (metrics) => {
			const sample = { ...listSeries(metrics?.Samples, "core.handle_request")[0], time: Date.now() };
			state.latencies = [...state.latencies.slice(-2 * LATENCY.count), sample];
		});
	return () =>
		h(
			"div",
			{ class: "cluster-charts" },
			state.requests && Section({ title: "Requests per minute" }, RequestsChart(state.requests)),
			hasLatency && Latency(state.latencies),
			Lag(),
			h("p", { class: "help" }, "Latency and lag are collected while this page is open."),
		);
}

/**
 * Return the view of a closed section with the charts. They start almost empty, and poll only once it has been opened.
 * @param {any} page
 * @param {(path: string, ...capabilities: string[]) => boolean} can
 */
export function openCharts(page, can) {
	let Charts = null;
	const ontoggle = () => (Charts ??= startCharts(page, can));
	return () => h("details", { key: "charts", ontoggle }, h("summary", null, "Requests, latency and lag"), Charts?.());
}
