// A map of strings as rows of keys and values. An empty row always follows the last one.

import { h } from "../render.js";
import { Button, VERBATIM } from "./basics.js";

/** @import { Content } from "../render.js" */

/**
 * Create the control. `read()` returns the map, and throws if a key is missing or repeated.
 * @param {{id: string, label: Content, value?: Record<string, string>, help?: Content, isSecret?: boolean, onchange?: () => unknown}} options
 */
export function createMapRows({ id, label, value, help, isSecret, onchange }) {
	let rows = Object.entries(value ?? {}).map(([key, text]) => ({ key, text }));
	const isBlank = (row) => !row.key && !row.text;
	function read() {
		const filled = rows.filter((row) => !isBlank(row));
		if (filled.some(({ key }) => !key)) throw new Error("Each value needs a key.");
		const repeated = filled.find((row, index) => filled.findIndex(({ key }) => key === row.key) !== index);
		if (repeated) throw new Error(`The key “${repeated.key}” appears twice.`);
		return Object.fromEntries(filled.map(({ key, text }) => [key, text]));
	}
	function Row(row, index) {
		const bind = (property) => ({
			...VERBATIM,
			value: row[property],
			oninput: (event) => Object.assign(row, { [property]: event.target.value }) && onchange?.(),
		});
		function onclick() {
			rows = rows.filter((other) => other !== row);
			return onchange?.();
		}
		return h(
			"div",
			{ class: "map-row", key: row },
			h("input", { ...bind("key"), id: index ? null : id, "aria-label": `Key ${index + 1}`, placeholder: "Key" }),
			h("textarea", {
				...bind("text"),
				rows: 1,
				class: isSecret && "masked",
				"aria-label": `Value ${index + 1}`,
				placeholder: "Value",
			}),
			index < rows.length - 1 && Button({ kind: "quiet", icon: "close", label: `Remove row ${index + 1}`, onclick }),
		);
	}
	function view({ error = null } = {}) {
		if (!rows.length || !isBlank(rows.at(-1))) rows.push({ key: "", text: "" });
		return h(
			"div",
			{ class: "field", key: id, role: "group", "aria-labelledby": `${id}-label` },
			h("strong", { id: `${id}-label` }, label),
			rows.map(Row),
			error && h("p", { class: "error", role: "alert" }, error),
			help && h("p", { class: "help" }, help),
		);
	}
	return { read, view };
}
