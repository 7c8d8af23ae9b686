// The requests and denials over time.

import { TimeChart } from "../../components/chart.js";

/**
 * Draw a response of `sys/usage/requests`.
 * @param {{interval: string, series: {time: string, requests: number, denied: number}[]}} data
 */
export const RequestsChart = ({ interval, series }) =>
	TimeChart({
		label: `Requests per ${interval}`,
		kind: "bars",
		times: series.map((point) => point.time),
		series: [
			{ name: "Allowed", values: series.map((point) => point.requests - point.denied) },
			{ name: "Denied", tone: "danger", values: series.map((point) => point.denied) },
		],
	});
