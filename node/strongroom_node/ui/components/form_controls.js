// The control of one declared field, chosen by its type. Every control keeps its text in `state.texts` (see form.js).

import { formatField } from "../field_values.js";
import { formatLabel } from "../format.js";
import { findSource } from "../references.js";
import { h } from "../render.js";
import { Field, Options } from "./basics.js";
import { createCodeEditor } from "./code_editor.js";
import { createDuration } from "./duration.js";
import { DropZone, FileButton } from "./files.js";
import { createMapRows } from "./map_rows.js";
import { createPicker } from "./picker.js";

const EDITOR_ROWS = 3;

/**
 * Create the control of a field whose current value is `value`. `read()`, if it has one, replaces parsing the text.
 * @returns {{view: (options: {error?: string}) => any, read?: () => unknown}}
 */
export function createControl(state, field, value) {
	const options = {
		id: `${state.id}-${field.name}`,
		label: [
			field.label ?? formatLabel(field.name),
			field.required && h("span", { class: "help", "aria-hidden": true }, "required"),
		],
		help: field.description,
		required: field.required,
	};
	function update(text) {
		state.texts[field.name] = text;
		state.isSaved = false;
	}
	const text = state.texts[field.name];
	if (field.of) return createReferenceControl(field, value, options, update);
	if (field.format === "seconds" || field.isDuration) {
		const placeholder = field.default ? String(formatField(field, field.default)) : "Not set";
		return createDuration({ ...options, value: text, placeholder, onchange: update });
	}
	if (field.type === "object" && field.additionalProperties?.type === "string") {
		let edits = 0; // rows with a repeated key have no text, but are a change
		return createMapRows({ ...options, value, isSecret: field.isSecret, onchange: () => update(`edit ${++edits}`) });
	}
	const language = field.syntax ?? (field.type === "object" ? "json" : null);
	if (language && language !== "file" && !field.isSecret)
		return createCodeEditor({ ...options, language, value: text, rows: EDITOR_ROWS, onchange: update });
	return { view: ({ error }) => PlainControl(state, field, { ...options, error }, update) };
}

function createReferenceControl(field, value, options, update) {
	const source = findSource(field.of);
	// A few fields take their policies as one comma-separated string.
	const isJoined = field.type === "string" && source.noun === "policy";
	const values = isJoined ? (value ?? "").split(",").map((name) => name.trim()) : [value].flat();
	return createPicker({
		...options,
		source,
		values: values.filter(Boolean),
		isMultiple: isJoined || field.type === "array",
		placeholder: field.default,
		onchange: (chosen) => update(field.type === "array" ? JSON.stringify(chosen) : chosen.join(",")),
	});
}

// A text area keeps the line breaks of a pasted certificate or statement. While it has one line, Enter submits.
function submitOnEnter(event) {
	if (event.key !== "Enter" || event.shiftKey || event.isComposing || event.target.value.includes("\n")) return;
	event.preventDefault();
	event.target.form.requestSubmit();
}

function describeFormat(field) {
	if (field.type === "object") return "key=value on each line, or JSON";
	if (field.syntax === "file") return "Paste the text, or drop a file here";
	return field.isCommaSeparated ? "Separate values with commas" : null;
}

function PlainControl(state, field, options, update) {
	const { name, type } = field;
	const text = state.texts[name];
	if (type === "boolean") {
		const onchange = (event) => update(event.target.checked);
		return Field({ ...options, required: false, type: "checkbox", checked: text, onchange });
	}
	const fallback = field.default ? formatField(field, field.default) : "";
	const common = { ...options, value: text, oninput: (event) => update(event.target.value) };
	if (field.enum) {
		const choices = [...new Set([...field.enum.map(String), text])].filter(Boolean);
		const unset = field.required ? [] : [["", fallback ? `Default (${fallback})` : "Default"]];
		return Field({ ...common, tag: "select" }, Options([...unset, ...choices]));
	}
	common.placeholder =
		field.isSecret && state.isEditing ? "The current value is never shown" : fallback || describeFormat(field);
	if (field.isSecret && name.includes("password"))
		return Field({ ...common, type: "password", autocomplete: "new-password" });
	if (field.isParameter || type === "integer" || type === "number") return Field(common);
	const isMultiline = type === "object" || (type === "array" && !field.isCommaSeparated);
	const area = Field({
		...common,
		tag: "textarea",
		rows: 1,
		class: field.isSecret && !field.isBase64 ? "masked" : text.includes("\n") && "mono",
		onkeydown: isMultiline ? null : submitOnEnter,
	});
	if (field.syntax === "file") {
		const label = `Choose a file: ${field.label ?? formatLabel(name)}`;
		return h("div", { key: name }, DropZone({ onfile: update }, area, FileButton({ onfile: update, label })));
	}
	return [
		area,
		field.isBase64 &&
			Field({
				id: `${options.id}-encode`,
				type: "checkbox",
				label: "Encode this text as base64",
				checked: !state.raw[name],
				onchange: (event) => (state.raw[name] = !event.target.checked),
			}),
	];
}
