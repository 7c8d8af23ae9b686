// The user's own tasks: pending approvals, and certificates to renew. What is wrong with the cluster is a problem instead.

import { Icon } from "../../components/basics.js";
import { formatNames, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { URGENT_DAYS } from "../pki/expiry.js";
import { findLink } from "../problems/links.js";
import { Panel } from "./panel.js";

function* listApprovalTasks({ requests }) {
	const pending = requests.filter(({ status }) => status === "pending");
	const groups = [
		[pending.filter((request) => request.can_authorize), "for your approval"],
		[pending.filter((request) => request.is_requester), "for an approver"],
	];
	for (const [group, ending] of groups.filter(([members]) => members.length)) {
		const title = `${pluralize(group.length, "request waits", "requests wait")} ${ending}`;
		yield { tone: "info", title, text: formatNames(group.map((request) => request.request_path)), page: "approvals" };
	}
}

function* listCertificateTasks({ expiring, isPartial }) {
	if (!expiring.length) return;
	const count = pluralize(expiring.length, "certificate expires", "certificates expire");
	yield {
		tone: "warning",
		title: `${isPartial ? "At least " : ""}${count} within a week`,
		text: formatNames(expiring.map((certificate) => certificate.common_name || certificate.names[0])),
		page: "certificates",
		query: { days: URGENT_DAYS },
	};
}

/**
 * Return the tasks for the values of facts.js. `failed` names what could not be loaded.
 * @param {{values: Record<string, any>, failed: string[]}} facts
 */
export const listTasks = ({ values: { approvals, certificates }, failed }) => [
	...(approvals ? listApprovalTasks(approvals) : []),
	...(certificates ? listCertificateTasks(certificates) : []),
	...(failed.length
		? [{ tone: "warning", title: "Some checks failed", text: `Reload to check ${failed.toSorted().join(", ")} again.` }]
		: []),
];

function Task(task) {
	const href = findLink(task);
	return h(
		"li",
		{ class: task.tone },
		Icon(task.tone),
		h("div", null, h(href ? "a" : "strong", { href }, task.title), h("p", { class: "help" }, task.text)),
	);
}

/** Draw the tasks, if there are any. */
export function Tasks(/** @type {ReturnType<typeof import("./facts.js").startFacts>} */ facts) {
	if (facts.isBusy) return h("span", { hidden: true, "aria-busy": true });
	const tasks = listTasks(facts);
	return tasks.length > 0 && Panel({ title: "To do" }, h("ul", { class: "home-tasks" }, tasks.map(Task)));
}
