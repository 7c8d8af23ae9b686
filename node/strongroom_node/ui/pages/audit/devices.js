// The audit devices, with their lag on the node that serves this page.

import { loadCapabilities, PREVIEW, read, remove } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { formatSpan } from "../../format.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { listSeries, METRICS } from "../cluster/metrics.js";
import { enableDevice, TYPES } from "./enable.js";

export const DEVICES = "sys/audit";
const POLL_INTERVAL_MS = 5000;
const LAG_SECONDS_MAX = 10; // as in sys/health

const getName = (device) => device.path.slice(0, -1);

// A URI may have a credential in its path or query.
const formatTarget = ({ options }) =>
	options.file_path ?? options.path ?? options.address ?? URL.parse(options.uri)?.origin ?? options.facility ?? "";

function Lag(seconds) {
	if (seconds == null) return Badge("", "Unknown");
	return seconds > LAG_SECONDS_MAX ? Badge("danger", `${formatSpan(seconds)} behind`) : Badge("ok", "Up to date");
}

const Name = (device) => [
	h("strong", null, getName(device)),
	" ",
	/^(1|t|true)$/i.test(device.options.log_raw) && Badge("danger", "Logs secrets in plaintext"),
	h("p", { class: "help" }, device.description),
];

async function disableDevice(device, isLast) {
	const name = getName(device);
	const text = [
		isLast && "This is the only device, so no request will be audited. ",
		"Its undelivered records are lost, and you can no longer compute the hashes in its log.",
	];
	const run = () => remove(`${DEVICES}/${name}`);
	if (!(await confirmAction({ title: `Disable ${name}?`, text, action: "Disable", name, run }))) return;
	announce(`Disabled ${name}.`);
	reload();
}

/** @type {(page: any, header: {title: string}) => Promise<() => unknown>} */
export async function openDevices(page, header) {
	const devices = Object.values(await read(DEVICES, {}, page.signal));
	const newPaths = Object.keys(TYPES).map((type) => `${DEVICES}/${type}`);
	const can = await loadCapabilities([METRICS, ...newPaths, ...devices.map((row) => `${DEVICES}/${getName(row)}`)]);
	const hasLag = devices.length > 0 && can(METRICS, "read");
	let lags = new Map();
	async function refresh() {
		const metrics = await read(METRICS, {}, page.signal, PREVIEW).catch(() => null); // the lag is then shown as unknown
		lags = new Map(listSeries(metrics?.Gauges, "audit.device.lag").map((gauge) => [gauge.Labels.device, gauge.Value]));
	}
	if (hasLag) {
		await refresh();
		page.every(POLL_INTERVAL_MS, refresh);
	}
	const Disable = (device) =>
		can(`${DEVICES}/${getName(device)}`, "delete", "sudo") &&
		Button({ kind: "quiet danger", onclick: () => disableDevice(device, devices.length === 1) }, "Disable");
	const columns = [
		{ title: "Device", cell: Name },
		{ title: "Type", cell: ({ type }) => TYPES[type]?.title ?? type },
		{ title: "Writes to", cell: (device) => h("code", null, formatTarget(device)) },
		hasLag && { title: "Delivery", cell: (device) => Lag(lags.get(device.path)) },
		{ title: "Actions", class: "end", cell: Disable },
	];
	const actions =
		newPaths.some((path) => can(path, "update", "sudo")) &&
		Button({ kind: "primary", icon: "plus", onclick: () => enableDevice(DEVICES) }, "Enable a device");
	const requests = () => [
		{ label: "List the devices", method: "GET", path: DEVICES, sudo: true, cli: ["audit", "list"] },
	];
	const text = "No request is recorded. A file device also lets you search the log here.";
	const note =
		"Delivery is that of the node that serves this page. Each node spools its records until a device accepts them.";
	return () =>
		Page(
			{ ...header, actions, requests },
			devices.length
				? Table({ label: "Devices", columns, rows: devices, key: getName })
				: Empty({ icon: "eye", title: "No audit device is enabled", text }),
			hasLag && h("p", { class: "help" }, note),
		);
}
