// The problems that the server reports. The login shows them too, so this module imports little.
// See docs/design/consensus.md#problems.

import { send } from "../api.js";
import { formatRoundedSpan, formatTime } from "../format.js";
import { formatNode, formatNodesIn } from "../node_names.js";
import { h } from "../render.js";
import { Icon } from "./basics.js";

/**
 * An entry of `sys/problems`.
 * @typedef {{code: string, severity: string, node?: string, mount?: string, subject?: string, since?: string, summary: string, remedy: string, runbook: string | null}} Problem
 */

/** The problems of a node that sends no status to the active node. */
export const SILENT_CODES = ["node_unreachable", "node_sealed", "forwarding_failing"];

const PUBLIC_TIMEOUT_MS = 3000; // the node responds from memory
/** A longer list would hide the rest of the page. Critical problems and their causes are always expanded. */
const EXPANDED_MAX = 5;
const SEVERITIES = {
	critical: { label: "Critical", tone: "danger", icon: "danger" },
	warning: { label: "Warning", tone: "warning", icon: "warning" },
	note: { label: "Note", tone: "", icon: "info" },
};
const UNKNOWN = { label: "Unknown", tone: "", icon: "help" };

/** Return the label, tone and icon of the worst severity among `problems`. */
export const describeSeverity = (/** @type {Problem[]} */ problems) =>
	Object.entries(SEVERITIES).find(([name]) => problems.some(({ severity }) => severity === name))?.[1] ?? UNKNOWN;

/**
 * Return the problems of the responding node that need no token and no quorum, or none if the request fails.
 * @returns {Promise<Problem[]>}
 */
export async function loadPublicProblems() {
	const request = { method: "GET", path: "sys/problems/public", token: "", namespace: "" };
	const body = await send({ ...request, isPreview: true, timeoutMs: PUBLIC_TIMEOUT_MS }).catch(() => null);
	return body?.data?.problems ?? [];
}

/** Format how long a problem has lasted. The browser's clock may be behind the server's. */
export const formatAge = (/** @type {string} */ since) =>
	formatRoundedSpan(Math.max((Date.now() - Date.parse(since)) / 1000, 1));

function RunbookLink(path) {
	const page = path?.match(/^(deploy\/runbooks\/\w+)\.md$/)?.[1];
	return page && h("a", { href: `/ui/manual/${page}.html`, target: "_blank", rel: "noopener" }, "Runbook");
}

function Entry(problem, PageLink) {
	const { node, mount, since, summary, remedy, runbook } = problem;
	const { label, tone, icon } = describeSeverity([problem]);
	return h(
		"li",
		{ class: tone, "data-code": problem.code },
		Icon(icon),
		h(
			"div",
			null,
			node && [h("span", { class: "chip", title: node }, `Node ${formatNode(node)}`), " "],
			mount && [h("code", { class: "chip" }, mount), " "],
			h("strong", null, formatNodesIn(summary)),
			h("p", null, remedy),
			h(
				"div",
				{ class: "problem-details help" },
				h("span", { class: tone }, label),
				since && h("time", { datetime: since, title: `Since ${formatTime(since)}` }, `for ${formatAge(since)}`),
				RunbookLink(runbook),
				PageLink?.(problem),
			),
		),
	);
}

/**
 * Draw problems in the server's order. `PageLink` draws the link to the page that resolves one.
 * @param {Problem[]} problems
 * @param {(problem: Problem) => import("../render.js").Content} [PageLink]
 */
export function ProblemList(problems, PageLink) {
	if (!problems.length) return null;
	const entries = problems.map((problem) => Entry(problem, PageLink));
	const count = Math.max(EXPANDED_MAX, problems.findLastIndex(({ severity }) => severity === "critical") + 1);
	const rest = entries.length > count + 1 ? entries.splice(count) : [];
	return h(
		"div",
		{ class: `problems ${describeSeverity(problems).tone}` },
		h("ul", { "aria-label": "Problems" }, entries),
		rest.length > 0 && h("details", null, h("summary", null, `${rest.length} more problems`), h("ul", null, rest)),
	);
}
