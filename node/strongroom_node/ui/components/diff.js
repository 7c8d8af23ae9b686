// Show the difference between two texts or two secrets.

import { diffLines, diffObjects } from "../diff.js";
import { formatValue, pluralize } from "../format.js";
import { h } from "../render.js";
import { Button } from "./basics.js";
import { isRevealed, toggleRevealed } from "./secret_value.js";

const CONTEXT_LINES = 3;
const TONES = { "+": "ok", "-": "danger", added: "ok", removed: "danger", changed: "info" };

function Lines(before, after) {
	const lines = diffLines(before, after);
	const isShown = lines.map((_, index) =>
		lines.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1).some(({ sign }) => sign !== " "),
	);
	return lines.map(({ sign, text }, index) => {
		if (isShown[index])
			return h("div", { class: TONES[sign] }, h("span", { class: "sign" }, sign), h("pre", null, text));
		return isShown[index - 1] !== false && h("div", { class: "muted" }, "⋯");
	});
}

export const TextDiff = (before, after) =>
	before === after ? h("p", { class: "muted" }, "No differences.") : h("div", { class: "diff" }, Lines(before, after));

/** Draw which keys differ. The values appear only on request. */
export function SecretDiff(before, after) {
	const changes = diffObjects(before, after);
	if (!changes.length) return h("p", { class: "muted" }, "No differences.");
	const unchanged = Object.keys(after).length - changes.filter(({ change }) => change !== "removed").length;
	const isShown = isRevealed(SecretDiff);
	// Quotes tell the string "1" from the number 1.
	const format = (value, other) =>
		typeof other === typeof value || other === undefined ? formatValue(value) : JSON.stringify(value);
	return h(
		"div",
		{ class: "stack tight" },
		h(
			"div",
			{ class: "title" },
			h(
				"p",
				{ class: "muted" },
				pluralize(changes.length, "key differs", "keys differ"),
				unchanged > 0 && `, ${unchanged} unchanged`,
			),
			Button(
				{ icon: isShown ? "hide" : "eye", onclick: () => toggleRevealed(SecretDiff) },
				isShown ? "Hide values" : "Reveal values",
			),
		),
		h(
			"div",
			{ class: "diff" },
			changes.map((each) => [
				h(
					"div",
					{ class: "heading" },
					h("code", null, each.key),
					h("span", { class: `badge ${TONES[each.change]}` }, each.change),
				),
				isShown && Lines(format(each.before, each.after) ?? "", format(each.after, each.before) ?? ""),
			]),
		),
	);
}
