// The keys and values of the editor, as rows or as JSON: type, import and generate them.

import { read } from "../../api.js";
import { Button, Field, focus, Notice, VERBATIM } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { DropZone, FileButton } from "../../components/files.js";
import { createPicker } from "../../components/picker.js";
import { isRevealed, RevealButton } from "../../components/secret_value.js";
import { isUndoKey } from "../../components/status.js";
import { isEqual } from "../../diff.js";
import { parseObject, parseStrictly } from "../../field_values.js";
import { formatValue, pluralize } from "../../format.js";
import { PASSWORD_POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { formatVariable } from "./formats/dotenv.js";
import { parseSecret } from "./formats/index.js";

const RANDOM_BYTES = 24; // 32 characters of base64
const NAMES_SHOWN_MAX = 12;

function createRow([key, value] = ["", ""]) {
	const text = formatValue(value);
	return { key, originalKey: key, original: value, text, lineEndings: text.match(/\r\n?|\n/g) ?? [] };
}

// A textarea turns every line ending into LF.
function restoreLineEndings(text, endings) {
	let index = 0;
	return text.replaceAll("\n", () => endings[index++] ?? endings.at(-1) ?? "\n");
}

// A value that is replaced as a whole keeps nothing of the old one.
function forgetReplacedEndings(row, { selectionStart, selectionEnd, value }) {
	if (selectionEnd - selectionStart === value.length) row.lineEndings = [];
}

// Space around a typed key is invisible, and never meant. A stored key stays as it is.
const readKey = ({ key, originalKey }) => (key === originalKey ? key : key.trim());

const createRows = (data) => (Object.keys(data).length ? Object.entries(data).map(createRow) : [createRow()]);

/** Return the part of the editor's state that this module changes. */
export const createDataState = (/** @type {object} */ data) => ({
	rows: createRows(data),
	removed: [],
	json: null,
	imported: null,
	errors: {},
	isEdited: false,
});

/** Return a row's value. If untouched, it keeps its exact bytes. An edited number, list or object must remain JSON. */
export function readValue({ key, original, text }) {
	if (text === formatValue(original)) return original;
	if (typeof original === "string") return text;
	try {
		return parseStrictly(text);
	} catch (error) {
		if (!(error instanceof SyntaxError)) throw new Error(`Check the value of “${key}”. ${error.message}`);
		throw new Error(`The value of “${key}” must be valid JSON. To make it text, put it in double quotes.`);
	}
}

function readData({ json, rows }) {
	if (json !== null) return parseObject(json);
	const filled = rows.filter((row) => readKey(row) || row.text);
	const keys = filled.map(readKey);
	if (keys.includes("")) throw new Error("Every value needs a key.");
	const repeated = keys.find((key, index) => keys.indexOf(key) !== index);
	if (repeated) throw new Error(`The key “${repeated}” appears twice.`);
	return Object.fromEntries(filled.map((row) => [readKey(row), readValue(row)]));
}

/** Return the entered data, or null after recording what is wrong with it. */
export function tryReadData(state) {
	state.errors = {};
	try {
		return readData(state);
	} catch (error) {
		state.errors.data = error.message;
		return null;
	}
}

function showData(state, data, isJSON) {
	Object.assign(state, { rows: createRows(data), removed: [], json: isJSON ? JSON.stringify(data, null, 2) : null });
}

function toggleJSON(state) {
	const data = tryReadData(state);
	if (data) showData(state, data, state.json === null);
}

/** Restore the last removed row on Ctrl+Z. A text field has the browser's own undo. */
export function restoreRow(state, /** @type {any} */ event) {
	if (!isUndoKey(event) || event.target.matches("input, textarea") || !state.removed.length) return;
	event.preventDefault();
	const { row, index } = state.removed.pop();
	state.rows.splice(index, 0, Object.assign(row, { isAdded: false }));
}

// A `.env` file has only text, so the text of a number or an object leaves that value as it is.
const isSameValue = (current, imported) =>
	isEqual(current, imported) || formatVariable(current) === imported || (current === null && imported === "null");

function importText(state, text, name) {
	const current = tryReadData(state);
	state.imported = null;
	if (!current) return;
	try {
		const { data, warnings } = parseSecret(text, name);
		const entries = Object.entries(data);
		const added = entries.filter(([key]) => !Object.hasOwn(current, key));
		const changed = entries.filter(([key, value]) => Object.hasOwn(current, key) && !isSameValue(current[key], value));
		showData(state, { ...current, ...Object.fromEntries([...changed, ...added]) }, state.json !== null);
		state.imported = {
			name,
			warnings,
			count: entries.length,
			added: added.length,
			changed: changed.map(([key]) => key),
		};
		state.isEdited ||= added.length + changed.length > 0;
	} catch (error) {
		state.imported = { error: `Nothing was imported from ${name}. ${error.message}` };
	}
}

function ImportSummary({ error, name, warnings, count, added, changed }) {
	if (error) return Notice("danger", error);
	const names = changed.slice(0, NAMES_SHOWN_MAX).join(", ") + (changed.length > NAMES_SHOWN_MAX ? ", …" : "");
	const counts = [
		added > 0 && `${added} new`,
		changed.length > 0 && `${changed.length} changed (${names})`,
		count > added + changed.length && `${count - added - changed.length} unchanged`,
	];
	const summary = `Read ${pluralize(count, "key")} from ${name}: ${counts.filter(Boolean).join(", ")}. Nothing is saved yet.`;
	return Notice(warnings.length ? "warning" : "info", [summary, ...warnings].join("\n"));
}

function importPaste(state, row, event) {
	const text = event.clipboardData.getData("text/plain");
	if (row.key || row.text || !/=|:\s|^\s*\{|\n./.test(text)) return;
	event.preventDefault();
	importText(state, text, "the clipboard");
}

export function generateRandomText() {
	const bytes = crypto.getRandomValues(new Uint8Array(RANDOM_BYTES));
	return btoa(String.fromCharCode(...bytes))
		.replaceAll("+", "-")
		.replaceAll("/", "_");
}

function generateValue(state, row) {
	const policy = createPicker({
		id: "password-policy",
		label: "Password policy",
		source: PASSWORD_POLICIES,
		isMultiple: false,
		help: "Without a policy, the value has 32 random letters, digits, hyphens and underscores.",
	});
	async function run() {
		const [name] = policy.values;
		const text = name ? (await read(`sys/policies/password/${name}/generate`))?.password : generateRandomText();
		if (!text) throw new Error(`There is no password policy “${name}”.`);
		Object.assign(row, { text, original: text });
		state.isEdited = true;
	}
	return confirmAction({
		title: "Generate a value",
		text: () => policy.view(),
		action: "Generate",
		kind: "primary",
		run,
	});
}

/** Draw the keys and values. A file can be dropped on them. */
export function DataEditor(state) {
	const isJSON = state.json !== null;
	const addRow = () => state.rows.push({ ...createRow(), isAdded: true });
	const onfile = (text, file) => importText(state, text, file.name);
	const Rows = () => [
		state.rows.map((row, index) => Row(state, row, index + 1)),
		state.errors.data && h("p", { class: "error", role: "alert", key: "error" }, state.errors.data),
		h(
			"div",
			{ class: "row", key: "add" },
			Button({ id: "add-key", icon: "plus", onclick: addRow }, "Add key"),
			h("p", { class: "help" }, "Drop a .env, JSON, YAML or PEM file here, or paste its text into an empty key."),
		),
	];
	return DropZone(
		{ onfile },
		h(
			"div",
			{ class: "title" },
			h("h2", null, "Keys and values"),
			h(
				"div",
				null,
				FileButton({ kind: "quiet", onfile }, "Import a file"),
				Button({ kind: "quiet", onclick: () => toggleJSON(state) }, isJSON ? "Edit as rows" : "Edit as JSON"),
			),
		),
		h("div", { "aria-live": "polite" }, state.imported && ImportSummary(state.imported)),
		isJSON
			? Field({
					id: "json",
					label: "JSON",
					tag: "textarea",
					class: "editor",
					value: state.json,
					error: state.errors.data,
					oninput: (event) => (state.json = event.target.value),
				})
			: Rows(),
	);
}

function Row(state, row, number) {
	function removeRow() {
		state.removed.push({ row, index: number - 1 });
		Object.assign(state, { rows: state.rows.filter((other) => other !== row), isEdited: true });
		document.getElementById("add-key").focus();
	}
	return h(
		"div",
		{ class: "pair", key: row },
		h("input", {
			...VERBATIM,
			class: "mono",
			"aria-label": `Key ${number}`,
			placeholder: "Key",
			value: row.key,
			oncreate: row.isAdded ? focus : null,
			oninput: (event) => (row.key = event.target.value),
			onpaste: (event) => importPaste(state, row, event),
		}),
		h("textarea", {
			...VERBATIM,
			class: isRevealed(row) || !row.text ? null : "masked",
			rows: 1,
			"aria-label": `Value ${number}`,
			placeholder: "Value",
			value: row.text,
			onbeforeinput: (event) => forgetReplacedEndings(row, event.target),
			oninput: (event) => (row.text = restoreLineEndings(event.target.value, row.lineEndings)),
		}),
		h(
			"div",
			{ class: "kv-buttons" },
			RevealButton(row, `value ${number}`),
			Button({
				kind: "quiet",
				icon: "dice",
				label: `Generate for row ${number}`,
				onclick: () => generateValue(state, row),
			}),
		),
		Button({ kind: "quiet", icon: "trash", label: `Remove row ${number}`, onclick: removeRow }),
	);
}
