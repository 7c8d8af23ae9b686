// Step down, remove a node and seal. Each says first what it does to the cluster.

import { write } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { announce } from "../../components/status.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { refreshSeal, session } from "../../session.js";
import { cluster, listNodes, poll } from "./monitor.js";
import { findOwnNode, isNeededForService } from "./nodes.js";

export const STEP_DOWN = "sys/step-down";
export const REMOVE_PEER = "sys/storage/raft/remove-peer";
export const SEAL = "sys/seal";

const Paragraph = (...content) => h("p", null, content);
const listSuccessors = () =>
	listNodes().filter(
		(node) => !node.active_node && node.role !== "Non-voter" && !node.isSilent && node.tone !== "danger",
	);

async function stepDown(leader) {
	const successors = new Intl.ListFormat("en", { type: "disjunction" }).format(
		listSuccessors().map(({ name }) => name),
	);
	const text = Paragraph(
		`${successors} takes over, and ${leader.name} becomes a standby. Requests wait briefly meanwhile.`,
	);
	const title = "Let another node lead?";
	if (!(await confirmAction({ title, text, action: "Step down", kind: "primary", run: () => write(STEP_DOWN) })))
		return;
	announce(`${leader.name} stepped down.`);
	await poll();
}

function describeRemoval({ id, safe_to_stop: isSafe }) {
	const count = cluster.autopilot?.voters.filter((voter) => voter !== id).length;
	const quorum = count && `Afterwards, a quorum needs ${Math.floor(count / 2) + 1} of ${pluralize(count, "voter")}.`;
	return [quorum, isSafe === false && "This node is not safe to stop now."].filter(Boolean).join(" ");
}

async function removePeer(node) {
	const { id, name } = node;
	const text = `${name} stops serving, and can rejoin only with an empty storage directory. ${describeRemoval(node)}`;
	const typedName = name.replace(/…$/, ""); // of a shortened UUID
	// The only warning is that the node was no member.
	const run = async () => (await write(REMOVE_PEER, { server_id: id })).warnings || announce(`Removed ${name}.`);
	if (
		!(await confirmAction({ title: `Remove ${name} from the cluster?`, text, action: "Remove", name: typedName, run }))
	)
		return;
	await poll();
}

async function seal(hasCluster) {
	const nodes = hasCluster ? listNodes() : [];
	const node = findOwnNode(nodes, location.origin);
	const candidates = node ? [node] : nodes;
	const isOutage =
		!nodes.length || cluster.isStale || candidates.some((each) => isNeededForService(each, nodes, cluster.autopilot));
	const text = [
		Paragraph(`${node ? node.name : "The node"} discards its keys, and serves no requests until it is unsealed.`),
		hasCluster && Paragraph("The other nodes stay unsealed."),
		hasCluster &&
			!node &&
			Notice(
				"warning",
				"Behind a load balancer, this seals any one node. To choose it, open its address in the table.",
			),
		...candidates
			.filter((each) => each.restart_blockers?.length)
			.map((each) => Notice("warning", `${each.name} is not safe to stop: ${each.restart_blockers.join(", ")}.`)),
		isOutage && Notice("danger", "No other node is known to keep the service available. Expect an outage."),
	];
	const title = `Seal ${node ? node.name : "this node"}?`;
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
