// Step down, remove a node and seal. Each says first what it does to the cluster.

import { write } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { announce } from "../../components/status.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { refreshSeal, session } from "../../session.js";
import { countToleranceWithout } from "./health.js";
import { cluster, poll } from "./monitor.js";

export const STEP_DOWN = "sys/step-down";
export const REMOVE_PEER = "sys/storage/raft/remove-peer";
export const SEAL = "sys/seal";

const Paragraph = (...content) => h("p", null, content);
const listSuccessors = () =>
	cluster.nodes.filter((node) => !node.active_node && node.role !== "Non-voter" && node.tone !== "danger");

async function stepDown(leader) {
	const successors = new Intl.ListFormat("en", { type: "disjunction" }).format(listSuccessors().map(({ id }) => id));
	const text = Paragraph(
		`${successors} takes over, and ${leader.id} becomes a standby. Requests wait briefly meanwhile.`,
	);
	const title = "Let another node lead?";
	if (!(await confirmAction({ title, text, action: "Step down", kind: "primary", run: () => write(STEP_DOWN) })))
		return;
	announce(`${leader.id} stepped down.`);
	await poll();
}

function describeTolerance(tolerance) {
	if (tolerance === null) return "";
	if (tolerance < 0) return "The remaining voters would have no quorum.";
	return `Afterwards, ${tolerance ? pluralize(tolerance, "node") : "no node"} can fail without an outage.`;
}

async function removePeer({ id }) {
	const effect = describeTolerance(countToleranceWithout(cluster, id));
	const text = `${id} stops serving, and can rejoin only with an empty storage directory. ${effect}`;
	let warning = "";
	const run = async () => (warning = (await write(REMOVE_PEER, { server_id: id })).warnings?.[0]);
	if (!(await confirmAction({ title: `Remove ${id} from the cluster?`, text, action: "Remove", name: id, run })))
		return;
	announce(warning || `Removed ${id}.`, warning ? "warning" : "ok");
	await poll();
}

async function seal(hasCluster) {
	const node =
		hasCluster && cluster.nodes.find(({ api_address: address }) => URL.parse(address)?.origin === location.origin);
	const isOutage = !hasCluster || (cluster.tolerance < 1 && node?.role !== "Non-voter");
	const text = [
		Paragraph(`${node ? node.id : "The node"} discards its keys, and serves no requests until it is unsealed.`),
		hasCluster && Paragraph("The other nodes stay unsealed."),
		hasCluster &&
			!node &&
			Notice(
				"warning",
				"Behind a load balancer, this seals any one node. To choose it, open its address in the table.",
			),
		isOutage && Notice("danger", "No other node is known to keep the service available. Expect an outage."),
	];
	const title = `Seal ${node ? node.id : "this node"}?`;
	if (await confirmAction({ title, text, action: "Seal", run: () => write(SEAL) })) await refreshSeal();
}

/** @type {(can: Function, hasCluster: boolean) => any} */
export const SealButton = (can, hasCluster) =>
	can(SEAL, "update", "sudo") &&
	Button({ kind: "danger", icon: "lock", onclick: () => seal(hasCluster) }, "Seal this node");

/** @type {(can: Function, node: any) => any} */
export function NodeAction(can, node) {
	if (cluster.isStale) return null;
	if (node.active_node)
		return (
			can(STEP_DOWN, "update", "sudo") &&
			listSuccessors().length > 0 &&
			Button({ kind: "quiet", onclick: () => stepDown(node) }, "Step down")
		);
	return (
		session.seal.storage_type === "raft" &&
		can(REMOVE_PEER, "update") &&
		Button({ kind: "quiet danger", onclick: () => removePeer(node) }, "Remove")
	);
}
