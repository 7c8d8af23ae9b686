// Charts. The marks are SVG that stretches to the available width, and the labels are HTML, so that they keep their size.

import { h } from "../render.js";
import { Table } from "./table.js";

/** @import { Content } from "../render.js" */
/** @typedef {{name: string, values: (number | null)[], tone?: string}} Series */

const COLOR_COUNT = 5; // see chart.css
const DAY_MS = 86_400_000;
const BAR_GAP = 0.2; // of the width of one time
const TIME_LABEL_SHARES = [1 / 6, 1 / 2, 5 / 6]; // more labels would overlap on a phone

const exact = new Intl.NumberFormat("en", { maximumFractionDigits: 2 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 2 });

/** Return the round number at the top of an axis that reaches `value`. Half of it is round too. */
function findAxisTop(value) {
	const power = 10 ** Math.floor(Math.log10(Math.max(value, 2)));
	return power * [2, 4, 6, 8, 10].find((factor) => factor * power >= value);
}

/** Return the formats of a time on the axis and in the table. Whole days are UTC days, as the server counts them. */
function selectTimeFormats(times) {
	const build = (options) => new Intl.DateTimeFormat(undefined, options).format;
	const day = { month: "short", day: "numeric" };
	if (times.length > 1 && times.every((time) => time % DAY_MS === 0))
		return [build({ ...day, timeZone: "UTC" }), build({ dateStyle: "medium", timeZone: "UTC" })];
	const timeStyle = times.at(-1) - times[0] < 1_800_000 ? "medium" : "short";
	return [build(times.at(-1) - times[0] > 2 * DAY_MS ? day : { timeStyle }), build({ dateStyle: "medium", timeStyle })];
}

const selectColor = (series, index) => `chart-color ${series.tone ?? `chart-color-${index % COLOR_COUNT}`}`;
const Key = (series, index) =>
	h("span", { class: "chart-key" }, h("i", { class: selectColor(series, index) }), series.name);

function drawBars(series, top) {
	const heights = series[0].values.map(() => 0);
	return series.map(({ values }) =>
		values
			.map((value, x) => {
				if (!value) return "";
				const height = Math.max(value / top, 0.01); // a single denial among thousands of requests stays visible
				heights[x] += height;
				return `M${x + BAR_GAP / 2} ${1 - heights[x]}h${1 - BAR_GAP}v${height}h${BAR_GAP - 1}z`;
			})
			.join(""),
	);
}

// A missing value interrupts the line. `h0` draws a dot where a value has no neighbour.
const drawLines = (series, top) =>
	series.map(({ values }) =>
		values
			.map((value, x) => (value == null ? "" : `${values[x - 1] == null ? "M" : "L"}${x + 0.5} ${1 - value / top}h0`))
			.join(""),
	);

function TimeAxis(times, formatTime) {
	const positions = [...new Set(TIME_LABEL_SHARES.map((share) => Math.floor(share * times.length)))];
	const Label = (x) => h("span", { style: { left: `${(100 * (x + 0.5)) / times.length}%` } }, formatTime(times[x]));
	return h("div", { class: "chart-times", "aria-hidden": true }, positions.map(Label));
}

/**
 * Draw values over time as lines, or as stacked bars. `times` are evenly spaced, and each series has one value for each
 * time: a number that is not negative, or null if it is unknown. `tone` (`ok`, `warning`, `danger`) replaces a series' color.
 * @param {{label: string, times: (string | number)[], series: Series[], kind?: "lines" | "bars", format?: (value: number) => string, empty?: string}} options
 */
export function TimeChart({ label, times: moments, series, kind = "lines", format, empty = "No data yet." }) {
	if (!moments.length || !series.length) return h("p", { class: "chart-empty muted" }, empty);
	const times = moments.map((time) => new Date(time).getTime());
	const [formatTick, formatTime] = selectTimeFormats(times);
	const formatValue = (value) => (value == null ? "–" : (format ?? exact.format)(value));
	const combine = kind === "bars" ? (a, b) => a + b : Math.max;
	const top = findAxisTop(
		Math.max(...times.map((_, x) => series.reduce((total, { values }) => combine(total, values[x] ?? 0), 0))),
	);
	const paths = (kind === "bars" ? drawBars : drawLines)(series, top);
	const Tooltip = (time, x) =>
		h(
			"div",
			{ class: x < times.length / 2 ? "chart-tooltip" : "chart-tooltip chart-left" },
			h("strong", null, formatTime(time)),
			series.map((one, index) => h("div", null, Key(one, index), formatValue(one.values[x]))),
		);
	const columns = [
		{ title: "Time", cell: (x) => formatTime(times[x]) },
		...series.map(({ name, values }) => ({ title: name, class: "number", cell: (x) => formatValue(values[x]) })),
	];
	return h(
		"figure",
		{ class: "chart", "aria-label": label },
		h(
			"div",
			{ class: "chart-values", "aria-hidden": true },
			[top, top / 2, 0].map((value) => h("span", null, (format ?? compact.format)(value))),
		),
		h(
			"div",
			{ class: `chart-plot chart-${kind}`, role: "img", "aria-label": `${label}. A table with the values follows.` },
			h(
				"svg",
				{ viewBox: `0 0 ${times.length} 1`, preserveAspectRatio: "none" },
				h("path", { class: "chart-grid", d: [0, 0.5, 1].map((y) => `M0 ${y}H${times.length}`).join("") }),
				paths.map((d, index) => h("path", { class: selectColor(series[index], index), d })),
			),
			times.map((time, x) => h("div", { class: "chart-column" }, Tooltip(time, x))),
		),
		TimeAxis(times, formatTick),
		h("div", { class: "chart-legend" }, series.map(Key)),
		h(
			"details",
			null,
			h("summary", null, "Show as a table"),
			Table({ label, columns, rows: times.map((_, x) => x).reverse() }),
		),
	);
}

/**
 * Draw `value` as a share of `max`, after its `text`. A table with these in a column is a bar chart.
 * @param {{value: number, max: number, text?: Content, tone?: string}} options
 */
export function Bar({ value, max, text = exact.format(value), tone }) {
	const width = value > 0 ? Math.min(1, Math.max(value / max, 0.01)) : 0;
	return h(
		"span",
		{ class: "chart-bar" },
		h("span", null, text),
		h(
			"svg",
			{ viewBox: "0 0 1 1", preserveAspectRatio: "none", "aria-hidden": true },
			h("rect", { class: selectColor({ tone }, 0), width, height: 1 }),
		),
	);
}
