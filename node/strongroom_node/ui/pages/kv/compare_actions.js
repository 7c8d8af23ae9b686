// The dialogs of the Compare page that set keys of one secret, in one version: to new values, or to another environment's.

import { Button, Field, focus, Notice, Options } from "../../components/basics.js";
import { isRevealed, RevealButton } from "../../components/secret_value.js";
import { mergeObjects } from "../../merge.js";
import { h } from "../../render.js";
import { formatName, reloadSecret } from "./comparison.js";
import { confirmWrite, describeConflicts } from "./review.js";
import { generateRandomText, readValue } from "./rows.js";
import { loadPermissions } from "./store.js";

/**
 * `target` is the clicked cell of `row`, and `sources` are its cells with other values. `missingRows` are the rows whose
 * keys the secret lacks.
 * @typedef {{secret: any, row: any, target: any, sources: any[], missingRows: any[]}} Change
 */

/** Draw `Input`, and save the keys that `readValues` returns. Resolves to whether they were saved. */
async function confirmChange({ secret, row, target }, { action, readValues, Input, reloadInputs }) {
	const shown = target.column.secrets.get(row.name) ?? {};
	function plan({ before }) {
		const values = readValues();
		const { conflicts } = mergeObjects(shown, { ...shown, ...values }, before?.data ?? {});
		const warning =
			before?.data === null
				? "Its latest version is deleted. The new version will have only these keys."
				: describeConflicts(conflicts);
		return { data: { ...before?.data, ...values }, warning };
	}
	const Effect = ({ before }) =>
		h("p", null, before ? "This changes " : "This creates ", h("code", null, secret.path), ".");
	return confirmWrite(secret, await loadPermissions(secret), {
		title: `${action} to ${formatName(target.column)}`,
		action,
		plan,
		reloadInputs,
		Input: (stored) => [Effect(stored), Input()],
	});
}

function ValueField(input, index) {
	const isText = input.original === "";
	return h(
		"div",
		{ class: "kv-new-value" },
		Field({
			id: `new-value-${index}`,
			label: h("code", null, input.key),
			tag: "textarea",
			rows: 1,
			class: isRevealed(input) || !input.text ? null : "masked",
			placeholder: isText ? null : "JSON, such as a number",
			value: input.text,
			oncreate: index ? null : focus,
			oninput: (event) => (input.text = event.target.value),
		}),
		RevealButton(input, `the value of ${input.key}`),
		isText &&
			Button({
				kind: "quiet",
				icon: "dice",
				label: `Generate ${input.key}`,
				onclick: () => (input.text = generateRandomText()),
			}),
	);
}

/** Let the user type the values of the missing keys. If no other environment has text there, a value is JSON. */
export function addValues(/** @type {Change} */ change) {
	const inputs = [...new Set([change.row, ...change.missingRows])].map(({ key, cells }) => ({
		key,
		original: cells.some(({ value }) => typeof value === "string") ? "" : null,
		text: "",
	}));
	const Input = () => [
		inputs.length > 1 && h("p", { class: "help" }, "A key that you leave empty stays missing."),
		inputs.map(ValueField),
	];
	function readValues() {
		const filled = inputs.filter(({ text }) => text);
		if (!filled.length) throw new Error("Enter a value.");
		return Object.fromEntries(filled.map((input) => [input.key, readValue(input)]));
	}
	return confirmChange(change, { action: "Add", readValues, Input, reloadInputs: undefined });
}

function KeyChoices(keys, chosen) {
	const Choice = (text, members) => {
		const checked = members.every((key) => chosen.has(key));
		function onchange() {
			for (const key of members) checked ? chosen.delete(key) : chosen.add(key);
		}
		return h("label", { class: "kv-choice" }, h("input", { type: "checkbox", checked, onchange }), text);
	};
	return h(
		"div",
		{ class: "field", role: "group", "aria-label": "Other missing keys" },
		h("strong", null, "Also copy missing keys"),
		h(
			"div",
			null,
			keys.length > 1 && Choice("All", keys),
			keys.map((key) => Choice(h("code", null, key), [key])),
		),
	);
}

/** Let the user copy current values from another environment, by default the previous one. */
export function copyValues(/** @type {Change} */ change) {
	const { row, target, sources, missingRows } = change;
	let source = sources.findLast((cell) => row.cells.indexOf(cell) < row.cells.indexOf(target)) ?? sources[0];
	const chosen = new Set();
	const hasKey = (key) => Object.hasOwn(source.column.secrets.get(row.name) ?? {}, key);
	const listOtherKeys = () => missingRows.map(({ key }) => key).filter((key) => key !== row.key && hasKey(key));
	const describeLoss = () => `${row.key} was removed from ${formatName(source.column)} in the meantime.`;
	const onchange = (event) => (source = sources.find(({ column }) => column.name === event.target.value));
	const Input = () => [
		Field(
			{ id: "copy-source", label: `Copy ${row.key} from`, tag: "select", value: source.column.name, onchange },
			Options(sources.map(({ column }) => [column.name, formatName(column)])),
		),
		!hasKey(row.key) && Notice("warning", describeLoss()),
		listOtherKeys().length > 0 && KeyChoices(listOtherKeys(), chosen),
	];
	function readValues() {
		if (!hasKey(row.key)) throw new Error(`Not saved: ${describeLoss()}`);
		const keys = [row.key, ...listOtherKeys().filter((key) => chosen.has(key))];
		return Object.fromEntries(keys.map((key) => [key, source.column.secrets.get(row.name)[key]]));
	}
	const reloadInputs = () => Promise.all(sources.map(({ column }) => reloadSecret(column, row.name)));
	return confirmChange(change, { action: "Copy", readValues, Input, reloadInputs });
}
