// The requests, denials and rejections by quotas over time.

import { TimeChart } from "../../components/chart.js";

/**
 * Draw a response of `sys/usage/requests`.
 * @param {{interval: string, series: {time: string, requests: number, denied: number, over_quota?: number}[]}} data
 */
export const RequestsChart = ({ interval, series }) =>
	TimeChart({
		label: `Requests per ${interval}`,
		kind: "bars",
		times: series.map((point) => point.time),
		series: [
			{ name: "Allowed", values: series.map((point) => point.requests - point.denied - (point.over_quota ?? 0)) },
			{ name: "Denied", tone: "danger", values: series.map((point) => point.denied) },
			{ name: "Over quota", tone: "warning", values: series.map((point) => point.over_quota ?? 0) },
		],
	});
