// The number of requests that wait for the caller, in the top bar.

import { listPending } from "../../components/approval.js";
import { Icon } from "../../components/basics.js";
import { h, redraw } from "../../render.js";
import { link } from "../../router.js";
import { session } from "../../session.js";

const POLL_INTERVAL_MS = 30_000; // every poll is an entry in the audit log
let count = 0;

export const isWaitingForCaller = (request) => request.can_authorize && request.status === "pending";

/** Return the caller's requests, and update the count in the top bar. */
export async function loadRequests(/** @type {AbortSignal} */ signal) {
	const requests = await listPending({ signal });
	count = requests.filter(isWaitingForCaller).length;
	redraw();
	return requests;
}

export default function openWidget(page) {
	count = 0;
	// Only an entity can be in a group of approvers. The server rejects the poll of a token with limited uses.
	if (!session.token?.entity_id || session.token.num_uses) return () => null;
	const poll = () => loadRequests(page.signal).catch(() => {}); // the inbox shows errors
	poll();
	page.every(POLL_INTERVAL_MS, poll);
	return () =>
		count > 0 &&
		h(
			"a",
			{ class: "badge health warning", href: link("sys/control-group/pending"), "aria-label": `${count} to approve` },
			Icon("clock"),
			count,
			h("span", { class: "wide" }, " to approve"),
		);
}
