// The cluster: a summary, a live diagram and a table of the nodes.

import { Badge, Notice } from "../../components/basics.js";
import { Empty, Failure, Page, Time } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { session } from "../../session.js";
import { Diagram, formatLag } from "./diagram.js";
import { AUTOPILOT, CLUSTERED_STORAGES, cluster, isClustered, poll } from "./monitor.js";

const POLL_INTERVAL_MS = 2000;

function formatDisk({ disk_free_bytes: bytes }) {
	if (bytes == null) return "unknown";
	const power = Math.min(4, Math.floor(Math.log2(bytes || 1) / 10));
	return `${(bytes / 1024 ** power).toFixed(power && 1)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

// A sealed node looks unreachable, and its own UI unseals it. Nodes report their addresses, so check the scheme.
const Address = ({ api_address: address }) =>
	/^https?:\/\//.test(address)
		? h("a", { href: `${address.replace(/\/$/, "")}/ui/#sys/ha-status`, target: "_blank" }, address)
		: address;

function Nodes({ nodes, isStale }) {
	return Table({
		label: "Nodes",
		rows: nodes,
		key: (node) => node.id,
		columns: [
			{ title: "Node", cell: (node) => h("strong", null, node.id) },
			{ title: "Status", cell: (node) => (isStale ? Badge("", "Unknown") : Badge(node.tone, node.status)) },
			{ title: isStale ? "Last role" : "Role", cell: (node) => node.role },
			{ title: "Lag", cell: (node) => (node.active_node ? "–" : formatLag(node)) },
			{ title: "Free disk", cell: formatDisk },
			{ title: "Version", cell: (node) => node.version?.replace(/^.*strongroom\.|\.ent$/g, "") },
			{ title: "Address", cell: Address },
		],
	});
}

function Sites(site) {
	const isPrimary = site.mode === "primary";
	const rows = [site, ...(site.secondaries ?? site.primaries)];
	return [
		h("h2", null, "Sites"),
		Table({
			label: "Sites",
			rows,
			key: (row) => row.node_id ?? "",
			columns: [
				{ title: "Site", cell: (row) => h("strong", null, row.node_id ?? "This site") },
				{ title: "Role", cell: (row) => ((row === site) === isPrimary ? "Primary" : "Secondary") },
				{
					title: "Status",
					cell: ({ state, connection_status: status = state }) =>
						Badge(/^(connected|running|stream)/.test(status) ? "ok" : "warning", status),
				},
				{ title: "Primary's index", cell: (row) => row.last_remote_wal ?? row.last_wal ?? "–" },
				{ title: "Address", cell: (row) => Address(row) ?? "–" },
			],
		}),
	];
}

function Content() {
	const { nodes, history, tone, title, detail, error, isStale, site } = cluster;
	if (error?.status === 403) return Failure(error);
	return [
		h("div", { "aria-live": "polite" }, Notice(tone, h("strong", null, title), `: ${detail}`)),
		nodes.length > 0 && [
			h(
				"div",
				{ class: "card" },
				Diagram(cluster),
				h(
					"p",
					{ class: "help" },
					isStale
						? ["Last updated ", Time(history.at(-1).time), ". Retrying…"]
						: "Live. The line below each standby shows its lag in the last two minutes.",
				),
			),
			Nodes(cluster),
			nodes.some((node) => node.status === "Unreachable") &&
				h("p", { class: "muted" }, "An unreachable node may be sealed. Open its address to unseal it."),
			site?.state && Sites(site),
		],
	];
}

export default async function openCluster(page) {
	const hasCluster = await isClustered();
	const storage = session.seal.storage_type;
	const requests = () => [
		{ label: "List the nodes", method: "GET", path: "sys/ha-status", cli: ["operator", "members"] },
		storage === "raft" && {
			label: "Read their health",
			method: "GET",
			path: AUTOPILOT,
			cli: ["operator", "raft", "autopilot", "state"],
		},
	];
	if (!hasCluster) {
		const text = `Its storage, ${storage}, has no standbys. High availability needs raft, postgresql or mysql storage.`;
		return () =>
			Page({ title: "Cluster", requests }, Empty({ icon: "cluster", title: "This server is a single node", text }));
	}
	await poll();
	page.every(POLL_INTERVAL_MS, poll);
	return () => Page({ title: "Cluster", badge: Badge("", CLUSTERED_STORAGES[storage]), requests }, Content());
}
