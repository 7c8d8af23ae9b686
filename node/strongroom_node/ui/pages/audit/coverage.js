// The periods that a search of the audit log did not cover.

import { formatTime } from "../../format.js";
import { formatNode } from "../../node_names.js";

function describePeriod(from, to) {
	if (from && to) return `${formatTime(from)} to ${formatTime(to)}`;
	if (from) return `the time since ${formatTime(from)}`;
	return to ? `the time before ${formatTime(to)}` : "the whole period";
}

/** Return the warning for a row of a response's `uncovered` field. */
export const describeUncovered = ({ node_id: id, from, to, reason }) =>
	`The audit log${id ? ` of ${formatNode(id)}` : ""} does not cover ${describePeriod(from, to)}: ${reason}.`;
