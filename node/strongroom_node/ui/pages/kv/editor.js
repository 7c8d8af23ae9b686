// Create or edit a secret, as rows or as JSON. A change is shown as a diff before it is saved.

import { read } from "../../api.js";
import { Button, Field, focus, Notice, VERBATIM } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { SecretDiff } from "../../components/diff.js";
import { Page, splitCrumbs, WhyDenied } from "../../components/page.js";
import { isRevealed, RevealButton } from "../../components/secret_value.js";
import { isUndoKey } from "../../components/status.js";
import { parseObject } from "../../field_values.js";
import { formatValue } from "../../format.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { buildWrite, isConflict, loadPermissions, locate, readSecret, saveSecret } from "./store.js";

const createRow = ([key, value] = ["", ""]) => ({ key, original: value, text: formatValue(value) });
const createRows = (data) => (Object.keys(data).length ? Object.entries(data).map(createRow) : [createRow()]);

// An untouched value keeps its type and its exact bytes. An edited number, list or object must remain valid JSON.
function readValue({ key, original, text }) {
	if (text === formatValue(original)) return original;
	if (typeof original === "string") return text;
	try {
		return parseObject(`{"value": ${text}}`).value;
	} catch {
		throw new Error(`The value of “${key}” must be valid JSON. To make it text, put it in double quotes.`);
	}
}

function readData({ json, rows }) {
	if (json !== null) return parseObject(json);
	const filled = rows.filter(({ key, text }) => key || text);
	const keys = filled.map(({ key }) => key);
	if (keys.includes("")) throw new Error("Every value needs a key.");
	const repeated = keys.find((key, index) => keys.indexOf(key) !== index);
	if (repeated) throw new Error(`The key “${repeated}” appears twice.`);
	return Object.fromEntries(filled.map((row) => [row.key, readValue(row)]));
}

// Return the secret that a write would replace (undefined if the token may not read it), and its version.
async function loadBase(secret, may) {
	const before = may.read ? await readSecret(secret) : undefined;
	if (may.read) return { before, cas: before ? before.metadata?.version : 0 };
	return {
		before,
		cas: may.readMetadata ? ((await read(secret.api.metadata))?.current_version ?? 0) : may.update ? undefined : 0,
	};
}

export async function openEditor(page, location) {
	const isFolder = location.path.endsWith("/");
	const base = isFolder ? { before: null, cas: 0 } : await loadBase(location, await loadPermissions(location));
	const isNew = base.cas === 0;
	const state = {
		...base,
		name: location.name,
		rows: createRows(base.before?.data ?? {}),
		removed: [],
		json: null,
		errors: {},
		isEdited: false,
		isBusy: false,
	};
	page.guard(() => state.isEdited);
	const locateTarget = () =>
		isFolder ? locate(location.mount, location.mount.path + state.name.trim().replace(/^\//, "")) : location;
	function requests() {
		const data = Object.fromEntries(state.rows.filter(({ key }) => key).map(({ key }) => [key, ""]));
		return [buildWrite(locateTarget(), Object.keys(data).length ? data : { key: "" }, state.cas)];
	}
	const title = isNew ? "Create secret" : `Edit ${location.name.split("/").at(-1)}`;
	return () =>
		Page(
			{ title, crumbs: splitCrumbs(location.mount.path, location.path), requests },
			state.before === undefined &&
				!isNew &&
				Notice("warning", "Your token may not read this secret. Saving replaces all of its keys."),
			h(
				"form",
				{
					class: "full",
					onsubmit: () => submit(state, locateTarget(), isNew),
					oninput: () => (state.isEdited = true),
					onkeydown: (event) => restoreRow(state, event),
				},
				isFolder &&
					Field({
						id: "path",
						label: "Path",
						class: "mono",
						required: true,
						value: state.name,
						oncreate: focus,
						error: state.errors.path,
						help: `Below ${location.mount.path}. Slashes create folders.`,
						oninput: (event) => (state.name = event.target.value),
					}),
				DataEditor(state),
				state.errors.request && Notice("danger", state.errors.request.message, " ", WhyDenied(state.errors.request)),
				h(
					"div",
					{ class: "actions" },
					Button({ kind: "primary", type: "submit", busy: state.isBusy }, isNew ? "Create" : "Review changes"),
					Button({ href: link(location.path) }, "Cancel"),
				),
			),
		);
}

function tryReadData(state) {
	state.errors = {};
	try {
		return readData(state);
	} catch (error) {
		state.errors.data = error.message;
		return null;
	}
}

async function submit(state, secret, isNew) {
	const data = tryReadData(state);
	if (secret.path.endsWith("/")) state.errors.path = "The path must end with the name of the secret, not with a slash.";
	if (!data || state.errors.path || state.isBusy) return;
	state.isBusy = true;
	try {
		const may = await loadPermissions(secret);
		if (isNew) await saveSecret(secret, may, null, data, 0);
		else if (!(await review(state, secret, may, data))) return;
		state.isEdited = false;
		navigate(secret.path);
	} catch (error) {
		if (isNew && isConflict(error))
			state.errors[document.getElementById("path") ? "path" : "data"] = "A secret already exists at this path.";
		else state.errors.request = error;
	} finally {
		state.isBusy = false;
	}
}

// After a conflict, the diff is against the newer data, so that saving again overwrites nothing unseen.
function review(state, secret, may, data) {
	async function run() {
		try {
			await saveSecret(secret, may, state.before, data, state.cas);
		} catch (error) {
			if (!isConflict(error)) throw error;
			Object.assign(state, await loadBase(secret, may));
			throw new Error(
				"Not saved: the secret was changed while you edited it. The diff now shows what saving would do to the new data.",
			);
		}
	}
	return confirmAction({
		title: "Review changes",
		text: () => SecretDiff(state.before?.data ?? {}, data),
		action: "Save",
		kind: "primary",
		run,
	});
}

function toggleJSON(state) {
	const data = tryReadData(state);
	if (data)
		Object.assign(state, {
			rows: createRows(data),
			removed: [],
			json: state.json === null ? JSON.stringify(data, null, 2) : null,
		});
}

// A text field has the browser's own undo.
function restoreRow(state, event) {
	if (!isUndoKey(event) || event.target.matches("input, textarea") || !state.removed.length) return;
	event.preventDefault();
	const { row, index } = state.removed.pop();
	state.rows.splice(index, 0, Object.assign(row, { isAdded: false }));
}

function DataEditor(state) {
	const isJSON = state.json !== null;
	const addRow = () => state.rows.push({ ...createRow(), isAdded: true });
	return h(
		"div",
		{ class: "stack tight" },
		h(
			"div",
			{ class: "title" },
			h("h2", null, "Keys and values"),
			Button({ kind: "quiet", onclick: () => toggleJSON(state) }, isJSON ? "Edit as rows" : "Edit as JSON"),
		),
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
			: [
					state.rows.map((row, index) => Row(state, row, index + 1)),
					state.errors.data && h("p", { class: "error", role: "alert", key: "error" }, state.errors.data),
					h("div", { key: "add" }, Button({ id: "add-key", icon: "plus", onclick: addRow }, "Add key")),
				],
	);
}

function Row(state, row, number) {
	function removeRow() {
		state.removed.push({ row, index: number - 1 });
		Object.assign(state, { rows: state.rows.filter((each) => each !== row), isEdited: true });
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
		}),
		h("textarea", {
			...VERBATIM,
			class: isRevealed(row) || !row.text ? null : "masked",
			rows: 1,
			"aria-label": `Value ${number}`,
			placeholder: "Value",
			value: row.text,
			oninput: (event) => (row.text = event.target.value),
		}),
		RevealButton(row, `value ${number}`),
		Button({ kind: "quiet", icon: "trash", label: `Remove row ${number}`, onclick: removeRow }),
	);
}
