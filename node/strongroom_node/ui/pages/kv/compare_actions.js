// The dialogs of the Compare page that set one key: to a new value, or to that of another environment.

import { Button, Field, focus, Notice, Options } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { SecretDiff } from "../../components/diff.js";
import { isRevealed, RevealButton } from "../../components/secret_value.js";
import { h } from "../../render.js";
import { formatName } from "./comparison.js";
import { generateRandomText, readValue } from "./rows.js";
import { isConflict, loadPermissions, readSecret, saveSecret } from "./store.js";

/** @typedef {{secret: any, row: any, target: any, sources: any[]}} Change `sources` are the cells with other values. */

/** Show `Input` and `Preview`, and save the result of `getValue`. Resolves to whether it was saved. */
async function confirmChange({ secret, row, target }, { action, getValue, Input, Preview }) {
	// The other keys come from this read, and the write is checked against it.
	const [may, before] = await Promise.all([loadPermissions(secret), readSecret(secret)]);
	const buildData = () => ({ ...before?.data, [row.key]: getValue() });
	const text = () => [
		Input(),
		h("p", null, before ? "This changes " : "This creates ", h("code", null, secret.path), "."),
		before?.data === null &&
			Notice("warning", "Its latest version is deleted. The new version will have only this key."),
		target.state === "missing" &&
			Object.hasOwn(before?.data ?? {}, row.key) &&
			Notice("warning", "The key was added in the meantime. This replaces its value."),
		Preview?.(before?.data ?? {}, buildData()),
	];
	const run = () =>
		saveSecret(secret, may, before, buildData(), before ? before.metadata?.version : 0).catch((error) => {
			throw isConflict(error)
				? new Error(`Not saved: ${secret.name} was changed in the meantime. Cancel, and try again.`)
				: error;
		});
	const title = `${action} ${row.key} to ${formatName(target.column)}`;
	return confirmAction({ title, text, action, kind: "primary", run });
}

/** Let the user type the value of a missing key. If no other environment has text there, the value is JSON. */
export function addValue(/** @type {Change} */ change) {
	const isText = change.sources.some(({ value }) => typeof value === "string");
	const input = { key: change.row.key, original: isText ? "" : null, text: "" };
	const Input = () => [
		Field({
			id: "new-value",
			label: "Value",
			tag: "textarea",
			rows: 1,
			required: true,
			class: isRevealed(input) || !input.text ? null : "masked",
			help: !isText && "Enter JSON, such as a number, because the other values are not text.",
			value: input.text,
			oncreate: focus,
			oninput: (event) => (input.text = event.target.value),
		}),
		h(
			"div",
			{ class: "row" },
			isText && Button({ icon: "dice", onclick: () => (input.text = generateRandomText()) }, "Generate"),
			RevealButton(input, "the value"),
		),
	];
	return confirmChange(change, { action: "Add", getValue: () => readValue(input), Input, Preview: null });
}

/** Let the user copy the value of another environment, by default the previous one. */
export function copyValue(/** @type {Change} */ change) {
	const { row, target, sources } = change;
	let source = sources.findLast((cell) => row.cells.indexOf(cell) < row.cells.indexOf(target)) ?? sources[0];
	const onchange = (event) => (source = sources.find(({ column }) => column.name === event.target.value));
	const Input = () =>
		Field(
			{ id: "copy-source", label: "From", tag: "select", value: source.column.name, onchange },
			Options(sources.map(({ column }) => [column.name, formatName(column)])),
		);
	return confirmChange(change, { action: "Copy", getValue: () => source.value, Input, Preview: SecretDiff });
}
