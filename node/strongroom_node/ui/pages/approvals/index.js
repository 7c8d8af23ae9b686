// The approvals inbox: the requests that wait for the caller, and those that the caller has sent.

import { Factors, PENDING } from "../../components/approval.js";
import { Badge, Button } from "../../components/basics.js";
import { watchStatus } from "../../components/live_status.js";
import { Empty, Page, Section, Time } from "../../components/page.js";
import { reportErrors } from "../../components/status.js";
import { h } from "../../render.js";
import { approve, deny, formatParticipant, formatRequester, withdraw } from "./review.js";
import { isWaitingForCaller, loadRequests } from "./widget.js";

const POLL_INTERVAL_MS = 5000;
const STATES = { approved: ["ok", "Approved"], denied: ["danger", "Denied"], pending: ["", "Waiting for others"] };

export default async function openApprovals(page) {
	const state = { requests: [] };
	const load = async () => (state.requests = await loadRequests(page.signal));
	const live = watchStatus(page.signal, load, () => POLL_INTERVAL_MS);
	await live.start();
	function List(title, requests) {
		const cards = requests
			.toSorted((a, b) => Date.parse(a.creation_time) - Date.parse(b.creation_time))
			.map((request) => RequestCard(request, live.refresh));
		return cards.length > 0 && Section({ title }, h("ul", { class: "stack tight", "aria-label": title }, cards));
	}
	return () => {
		const findTitle = (request) => (isWaitingForCaller(request) ? "waiting" : request.is_requester ? "own" : "decided");
		const { waiting = [], own = [], decided = [] } = Object.groupBy(state.requests, findTitle);
		return Page(
			{
				title: "Approvals",
				summary: "Requests in this namespace that run only after other people approve them.",
				requests: () => [{ method: "GET", path: PENDING, cli: ["approval", "list"] }],
			},
			live.view(
				!state.requests.length &&
					Empty({
						icon: "ok",
						title: "Nothing waits for you",
						text: "A request appears here if a policy's control group names one of your groups.",
					}),
				List("Waiting for you", waiting),
				List("Your requests", own),
				List("Decided", decided),
			),
		);
	};
}

function RequestCard(request, refresh) {
	const { request_operation: operation, request_path: path, reason, authorizations, denial, status } = request;
	const Action = (kind, text, run) =>
		Button({ kind, onclick: reportErrors(() => run(request).finally(refresh)) }, text);
	const isWaiting = isWaitingForCaller(request);
	return h(
		"li",
		{ class: "card approvals-card", key: request.accessor },
		h(
			"div",
			{ class: "stack tight" },
			h("p", null, h("strong", null, formatRequester(request)), ` wants to ${operation} `, h("code", null, path)),
			reason && h("blockquote", null, reason),
			h(
				"div",
				{ class: "row" },
				!isWaiting && Badge(STATES[status][0], STATES[status][1]),
				!denial && Factors(request),
				h("span", { class: "help" }, "Sent ", Time(request.creation_time), ", expires ", Time(request.expire_time)),
			),
			authorizations.length > 0 &&
				h("p", { class: "help" }, `Approved by ${authorizations.map(formatParticipant).join(", ")}`),
			denial &&
				h("p", { class: "help" }, `Denied by ${formatParticipant(denial)}`, denial.reason && `: ${denial.reason}`),
		),
		h(
			"div",
			{ class: "actions" },
			request.is_requester
				? Action("", denial ? "Dismiss" : "Withdraw", withdraw)
				: !denial && Action("", "Deny", deny),
			isWaiting && Action("primary", "Approve", approve),
		),
	);
}
