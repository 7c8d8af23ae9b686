// What needs attention, each with a link to the page that resolves it.

import { Icon } from "../../components/basics.js";
import { h } from "../../render.js";
import { currentNamespace, link } from "../../router.js";
import { session } from "../../session.js";
import { findPage, listPermitted } from "../registry.js";
import { listFindings } from "./findings.js";
import { getClusterHealth } from "./overview.js";
import { Note, Panel } from "./panel.js";

/** Return the link to a finding's page, or null if the token has no such page. */
export function findLink({ page, path, query }) {
	const route = path ? findPage(path) && path : listPermitted().find(({ id }) => id === page)?.path;
	return route ? link(route, query) : null;
}

function Finding(finding) {
	const href = findLink(finding);
	return h(
		"li",
		{ class: finding.tone },
		Icon(finding.tone),
		h("div", null, h(href ? "a" : "strong", { href }, finding.title), h("p", { class: "help" }, finding.text)),
	);
}

/**
 * Return the view of the findings. Only for an operator does it also say that there are none.
 * @param {ReturnType<typeof import("./facts.js").startFacts>} facts
 * @param {boolean} isOperator
 */
export const openAttention = (facts, isOperator) => () => {
	const seal = isOperator && !currentNamespace() ? session.seal : null;
	const findings = facts.isBusy
		? []
		: listFindings({ ...facts.values, cluster: getClusterHealth(), seal, isOnHold: seal?.on_hold }, Date.now());
	if (!findings.length && !isOperator) return null;
	if (facts.failed.length) {
		const text = `Reload to check ${facts.failed.toSorted().join(", ")} again.`;
		findings.push({ tone: "warning", title: "Some checks failed", text });
	}
	const allClear = {
		tone: "ok",
		title: "Nothing needs attention",
		text: facts.checked.length ? `Checked: ${facts.checked.toSorted().join(", ")}.` : "",
	};
	return Panel(
		{ title: "Needs attention", isBusy: facts.isBusy },
		facts.isBusy
			? Note("Checking…")
			: h("ul", { class: "home-findings" }, (findings.length ? findings : [allClear]).map(Finding)),
	);
};
