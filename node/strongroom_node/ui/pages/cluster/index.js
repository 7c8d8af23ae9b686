// The cluster: its problems, a live diagram, the nodes with their actions, the changes of leader, and charts.

import { loadCapabilities } from "../../api.js";
import { Badge, Notice } from "../../components/basics.js";
import { NodeLink } from "../../components/node_link.js";
import { Empty, Failure, Page, Section, Time } from "../../components/page.js";
import { Moment } from "../../components/record.js";
import { Table } from "../../components/table.js";
import { formatBytes, pluralize } from "../../format.js";
import { formatNode, formatNodesIn } from "../../node_names.js";
import { h } from "../../render.js";
import { session } from "../../session.js";
import { getHealth, watchHealth } from "../problems/monitor.js";
import { Health } from "../problems/summary.js";
import { NodeAction, REMOVE_PEER, SEAL, SealButton, STEP_DOWN } from "./actions.js";
import { openCharts, REQUESTS } from "./charts.js";
import { Diagram, formatLag } from "./diagram.js";
import { METRICS } from "./metrics.js";
import { AUTOPILOT, CLUSTERED_STORAGES, cluster, isClustered, listNodes, poll } from "./monitor.js";

const POLL_INTERVAL_MS = 2000;
const SINGLE_NODE_INTERVAL_MS = 10_000;

const formatDisk = ({ disk_free_bytes: bytes }) => (bytes == null ? "unknown" : formatBytes(bytes));

// A sealed node looks unreachable, and its own UI unseals it.
const Address = ({ api_address: address }) => NodeLink({ address, path: "sys/ha-status" });

// Between releases, a version also has a time and a hash: 0.9.0.post20270105104553.src511b3abc.
function Version({ version = "" }) {
	const own = version.replace(/^.*strongroom\.|\.ent$/g, "");
	const short = own.replace(/\.post\d+(?:\.(?:g|src)([0-9a-f]{7}))?.*/, (_, hash = "") => `+${hash}`);
	return h("span", { title: own }, short);
}

// Commands such as `remove-peer` need the ID.
const NodeCell = (node) => [
	h("strong", null, node.name),
	h("div", null, Address(node)),
	node.name !== node.id && h("p", { class: "help" }, `ID ${node.id}`),
];

function Nodes({ nodes, isStale }, can) {
	return Table({
		label: "Nodes",
		rows: nodes,
		key: (node) => node.id,
		columns: [
			{ title: "Node", class: "cluster-node", cell: NodeCell },
			nodes[0].status && { title: "Status", cell: (node) => Badge(node.tone, node.status) },
			{ title: isStale ? "Last role" : "Role", cell: (node) => node.role },
			!isStale && { title: "Lag", cell: (node) => (node.active_node ? "–" : formatLag(node)) },
			{ title: "Free disk", class: "cluster-disk", cell: formatDisk },
			{ title: "Store verified", cell: (node) => (node.last_verified ? Time(node.last_verified) : "–") },
			{ title: "Version", cell: Version },
			{ title: "Actions", class: "end", cell: (node) => NodeAction(can, node) },
		],
	});
}

function Maintenance({ nodes, storageFormat: format }) {
	const safe = nodes.filter((node) => node.safe_to_stop).map((node) => node.name);
	const Line = (label, text) => h("p", null, h("strong", null, label), `: ${text}`);
	// Until it is upgraded itself, the active node reports on the upgrade before this one.
	const isMixed = new Set(nodes.map((node) => node.version).filter(Boolean)).size > 1;
	const target = format.rollback_possible ? format.rollback_version : isMixed && "the older version";
	const rollback = target ? `possible to ${target}` : "not possible";
	return Section(
		{ title: "Maintenance" },
		cluster.autopilot && Line("Failure tolerance", describeTolerance()),
		Line("Safe to stop now, one at a time", safe.join(", ") || "none"),
		...nodes
			.filter((node) => node.restart_blockers?.length)
			.map((node) => Line(`${node.name} may not return after a restart`, node.restart_blockers.join(", "))),
		Line("Rollback", `${rollback} (storage format ${format.current})`),
		format.waiting_for.length > 0
			? Line(`Format ${format.latest} waits for`, formatNodesIn(format.waiting_for.join(", ")))
			: format.current < format.latest &&
					Line("Next step", '"strongroom operator finalize-upgrade", after which no rollback is possible'),
	);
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

const LeaderChanges = (changes) =>
	Section(
		{ title: "Changes of leader" },
		Table({
			label: "Changes of leader",
			rows: changes,
			columns: [
				{ title: "Time", cell: (change) => Moment(change.time) },
				{ title: "New leader", cell: (change) => formatNode(change.node_id) },
				{ title: "Previous leader", cell: (change) => formatNode(change.previous_node_id ?? "–") },
			],
		}),
		h("p", { class: "help" }, "As the current leader has seen them since it started."),
	);

function describeTolerance() {
	const { autopilot, members } = cluster;
	const { failure_tolerance: tolerance } = autopilot;
	return tolerance
		? `${tolerance} of ${pluralize(members.length, "node")} can fail`
		: "no node can fail without an outage";
}

function describeFailure() {
	const { error, leader } = cluster;
	if (!leader) return "The node that serves this page does not respond.";
	if (!error) return "This node knows no leader.";
	return error.status > 0 && error.status < 500 ? error.message : "The leader does not respond.";
}

/** The problems are polled separately. Until they explain a failed poll, they must not read as "No problems". */
function Summary() {
	if (cluster.isStale && !getHealth()?.problems.length) return Notice("danger", describeFailure());
	return Health();
}

function describeSilence(nodes) {
	return nodes[0].status
		? "To unseal a node, open its address."
		: "These were the nodes at the last update. Open their addresses to see which of them run.";
}

function Content({ can, Charts }) {
	const { history, error, isStale, site, leaderChanges, storageFormat } = cluster;
	if (error?.status === 403) return Failure(error);
	const nodes = listNodes();
	return [
		Summary(),
		nodes.length > 0 && [
			h(
				"div",
				{ class: "card" },
				Diagram({ nodes, isStale }),
				isStale && h("p", { class: "help" }, `${describeFailure()} Last updated `, Time(history.at(-1).time), "."),
			),
			Nodes({ nodes, isStale }, can),
			nodes.some((node) => node.isSilent) && h("p", { class: "muted" }, describeSilence(nodes)),
			storageFormat && !isStale && Maintenance({ nodes, storageFormat }),
			site?.state && Sites(site),
			leaderChanges?.length > 0 && LeaderChanges(leaderChanges),
			Charts?.(),
		],
	];
}

export default async function openCluster(page) {
	const hasCluster = await isClustered();
	const storage = session.seal.storage_type;
	const requests = () => [
		{ label: "List the nodes", method: "GET", path: "sys/ha-status", cli: ["operator", "members"] },
		{ label: "List the problems", method: "GET", path: "sys/problems", cli: ["operator", "health"] },
		storage === "raft" && {
			label: "Read their health",
			method: "GET",
			path: AUTOPILOT,
			cli: ["operator", "raft", "autopilot", "state"],
		},
		{ label: "List the changes of leader", method: "GET", path: "sys/ha-status", query: { leader_changes: true } },
		{
			label: "Compare the stores",
			method: "POST",
			path: "sys/storage/raft/verify",
			sudo: true,
			cli: ["operator", "raft", "verify"],
		},
		{ label: "Step down", method: "POST", path: STEP_DOWN, sudo: true, cli: ["operator", "step-down"] },
		{ label: "Seal a node", method: "POST", path: SEAL, sudo: true, cli: ["operator", "seal"] },
	];
	if (!hasCluster) {
		watchHealth(page, SINGLE_NODE_INTERVAL_MS);
		const actions = SealButton(await loadCapabilities([SEAL]), hasCluster);
		const text = `Its storage, ${storage}, has no standbys. High availability needs raft, postgresql or mysql storage.`;
		return () =>
			Page(
				{ title: "Cluster", requests, actions },
				Health(),
				Empty({ icon: "cluster", title: "This server is a single node", text }),
			);
	}
	const controls = { can: (..._pathAndCapabilities) => false, Charts: null };
	// The lookup of capabilities needs a leader, and the page must also open without one.
	async function refresh() {
		await poll();
		if (controls.Charts || cluster.isStale) return;
		const can = await loadCapabilities([STEP_DOWN, REMOVE_PEER, SEAL, REQUESTS, METRICS]).catch(() => null);
		if (can) Object.assign(controls, { can, Charts: openCharts(page, can) });
	}
	await refresh();
	page.every(POLL_INTERVAL_MS, refresh);
	const badge = Badge("", CLUSTERED_STORAGES[storage]);
	return () =>
		Page({ title: "Cluster", badge, requests, actions: SealButton(controls.can, hasCluster) }, Content(controls));
}
