// The cluster's health: as a list on a page, and as a badge in the top bar.

import { Icon, Notice } from "../../components/basics.js";
import { describeSeverity, ProblemList } from "../../components/problems.js";
import { pluralize } from "../../format.js";
import { formatNodesIn } from "../../node_names.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { findLink, PageLink } from "./links.js";
import { getHealth, isHealthShown, watchHealth } from "./monitor.js";

const POLL_INTERVAL_MS = 30_000; // every poll is an entry in the audit log

/** Return the problems and the recurring errors, because the cluster is not called healthy while requests keep failing. */
const listFindings = ({ problems, notes = [] }) => [
	...problems,
	...notes.filter(({ code }) => code === "recurring_error"),
];

/** Draw the problems. */
export function Health() {
	const health = getHealth();
	if (!health) return h("p", { class: "notice problems-pending muted", "aria-busy": true }, "Checking for problems…");
	return [
		ProblemList(health.problems, PageLink),
		!listFindings(health).length && Notice("ok", h("strong", null, "No problems")),
		ProblemList(health.notes ?? [], PageLink),
	];
}

function summarize(problems) {
	if (!problems.length) return { label: "Healthy", tone: "ok", icon: "ok" };
	const worst = describeSeverity(problems);
	if (problems[0].severity === "note") return { ...worst, label: "Recurring errors" };
	const count = problems.filter(({ severity }) => severity === "warning").length;
	return worst.tone === "warning" ? { ...worst, label: pluralize(count, "warning") } : worst;
}

/** Return the view of the top bar's badge. */
export default function openWidget(page) {
	if (!isHealthShown()) return () => null;
	watchHealth(page, POLL_INTERVAL_MS);
	return () => {
		const health = getHealth();
		if (!health) return null;
		const problems = listFindings(health);
		const { label, tone, icon } = summarize(problems);
		const href = findLink({ page: "cluster" }) ?? link("");
		return h(
			"a",
			{ class: `badge health ${tone}`, href, title: formatNodesIn(problems[0]?.summary ?? "No problems") },
			Icon(icon),
			h("span", { class: "wide", "aria-live": "polite" }, label),
		);
	};
}
