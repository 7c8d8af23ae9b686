// The audit devices, with their state on each node.

import { loadCapabilities, PREVIEW, read, remove } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page } from "../../components/page.js";
import { ProblemList } from "../../components/problems.js";
import { announce } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { cacheNodeNames, formatNode } from "../../node_names.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { isClustered } from "../cluster/monitor.js";
import { getHealth, watchHealth } from "../problems/monitor.js";
import { AUDIT_PATH } from "../registry.js";
import { describeDelivery, listAuditProblems } from "./delivery.js";
import { enableDevice, TYPES } from "./enable.js";

const MEMBERS = "sys/ha-status";
const POLL_INTERVAL_MS = 10_000; // a standby checks its devices this often

const getName = (device) => device.path.slice(0, -1);

// A URI may have a credential in its path or query.
const formatTarget = ({ options }) =>
	options.file_path ?? options.path ?? options.address ?? URL.parse(options.uri)?.origin ?? options.facility ?? "";

function Delivery(device, nodeIDs) {
	const Line = ({ node, tone, text }) => h("li", null, node && h("span", null, formatNode(node)), Badge(tone, text));
	return h("ul", { class: "audit-delivery" }, describeDelivery(getName(device), nodeIDs, getHealth()).map(Line));
}

/** Return the IDs of the nodes, or none for a single node and if the token may not list them. */
async function loadNodeIDs(can, signal) {
	if (!can(MEMBERS, "read") || !(await isClustered())) return [];
	const status = await read(MEMBERS, {}, signal, PREVIEW).catch(() => null);
	if (status) cacheNodeNames(status.nodes);
	return status?.nodes.flatMap((node) => node.node_id ?? []) ?? [];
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
		"You can no longer compute the hashes in its log. Each node saves its undelivered records in a file, ",
		"which Home then lists as a problem.",
	];
	const run = () => remove(`${AUDIT_PATH}/${name}`);
	if (!(await confirmAction({ title: `Disable ${name}?`, text, action: "Disable", name, run }))) return;
	announce(`Disabled ${name}.`);
	reload();
}

/** @type {(page: any, header: {title: string}) => Promise<() => unknown>} */
export async function openDevices(page, header) {
	const devices = Object.values(await read(AUDIT_PATH, {}, page.signal));
	const newPaths = Object.keys(TYPES).map((type) => `${AUDIT_PATH}/${type}`);
	const can = await loadCapabilities([MEMBERS, ...newPaths, ...devices.map((row) => `${AUDIT_PATH}/${getName(row)}`)]);
	const [nodeIDs] = await Promise.all([loadNodeIDs(can, page.signal), watchHealth(page, POLL_INTERVAL_MS)]);
	const Disable = (device) =>
		can(`${AUDIT_PATH}/${getName(device)}`, "delete", "sudo") &&
		Button({ kind: "quiet danger", onclick: () => disableDevice(device, devices.length === 1) }, "Disable");
	const columns = [
		{ title: "Device", cell: Name },
		{ title: "Type", cell: ({ type }) => TYPES[type]?.title ?? type },
		{ title: "Writes to", cell: (device) => h("code", null, formatTarget(device)) },
		{ title: "Delivery", cell: (device) => Delivery(device, nodeIDs) },
		{ title: "Actions", class: "end", cell: Disable },
	];
	const actions =
		newPaths.some((path) => can(path, "update", "sudo")) &&
		Button({ kind: "primary", icon: "plus", onclick: () => enableDevice(AUDIT_PATH) }, "Enable a device");
	const requests = () => [
		{ label: "List the devices", method: "GET", path: AUDIT_PATH, sudo: true, cli: ["audit", "list"] },
	];
	const text = "No request is recorded. A file device also lets you search the log here.";
	return () =>
		Page(
			{ ...header, actions, requests },
			ProblemList(listAuditProblems(getHealth())),
			devices.length
				? Table({ label: "Devices", columns, rows: devices, key: getName })
				: Empty({ icon: "eye", title: "No audit device is enabled", text }),
			devices.length > 0 && h("p", { class: "help" }, "Each node spools its records until a device accepts them."),
		);
}
