// The result of a connection's live test.

import { Badge, Muted, Notice } from "../../components/basics.js";
import { Section } from "../../components/page.js";
import { Properties } from "../../components/table.js";
import { h } from "../../render.js";

/** @import { Content } from "../../render.js" */
/**
 * `reason` says why the test failed, and `remedy` what to change. `identity` has `[label, content]` pairs, and `access`
 * the capabilities by path.
 * @typedef {{title: string, reason?: Content, remedy?: Content, warnings?: Content[], identity?: any[][], claims?: Record<string, unknown>, access?: Record<string, string[]>}} Outcome
 */

// A long path or address wraps after its separators, and not within a word.
const Code = (text) =>
	h(
		"code",
		null,
		text.split(/(?<=[/:@,]|\w\.)/).map((part) => [part, h("wbr")]),
	);

const Capabilities = (names) =>
	names.includes("deny")
		? Muted("No access")
		: h(
				"div",
				{ class: "row" },
				names.map((name) => Badge("ok", name)),
			);

/** Draw a section for the entries of `map`, if it has any. */
function Entries(title, map, draw) {
	const rows = Object.entries(map ?? {}).map(([name, value]) => [Code(name), draw(value)]);
	return rows.length > 0 && h("div", { class: title.toLowerCase() }, Section({ title }, Properties(rows)));
}

/**
 * Draw an outcome, and scroll to it. Pass a new object for each test.
 * @param {Outcome | null | undefined} outcome
 */
export function TestResult(outcome) {
	if (!outcome) return null;
	const { title, reason, remedy, warnings = [], identity, claims, access } = outcome;
	const oncreate = (element) => element.scrollIntoView({ block: "nearest" });
	return h(
		"div",
		{ class: "stack test-result", key: outcome, role: "region", "aria-label": "Test result" },
		h(
			"div",
			{ class: "stack tight", role: "status", oncreate },
			Notice(
				reason ? "danger" : "ok",
				h("strong", null, title),
				reason && h("p", null, reason),
				remedy && h("p", null, h("strong", null, "What to change: "), remedy),
			),
			warnings.map((warning) => Notice("warning", warning)),
		),
		identity?.length > 0 && Section({ title: "Identity" }, Properties(identity)),
		Entries("Access", access, Capabilities),
		Entries("Claims", claims, (value) => Code(typeof value === "string" ? value : JSON.stringify(value))),
	);
}
