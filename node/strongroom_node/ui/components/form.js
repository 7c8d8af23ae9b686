// A form for declared fields (see `describeField` in openapi.js). A failed submission keeps everything that was typed.

import { list, loadCapabilities } from "../api.js";
import { encodeBase64, findNamedField, formatField, isEmpty, parseField } from "../field_values.js";
import { formatLabel } from "../format.js";
import { h, redraw } from "../render.js";
import { Button, Field, Notice, Options } from "./basics.js";
import { WhyDenied } from "./page.js";

const LEADING_FIELDS = 4; // shown if a path declares no common fields
const FILTER_FROM = 8;
const SUGGESTIONS_MAX = 200;

/**
 * Create a form. `values` are the current ones, and `submit(changes)` receives only the fields that the user changed.
 * Returns `{view(button, ...otherButtons), isDirty, readChanges}`.
 */
export function createForm({ fields, values = {}, submit, id = "field" }) {
	const initial = Object.fromEntries(fields.map((field) => [field.name, formatField(field, values[field.name])]));
	const state = { id, fields, texts: { ...initial }, errors: {}, error: null, raw: {}, suggestions: {}, filter: "" };
	state.isEditing = !isEmpty(values);
	const hasCommon = fields.some((field) => field.isCommon);
	const leading = fields.filter((field) => !field.isParameter).slice(0, hasCommon ? 0 : LEADING_FIELDS);
	const isSet = (field) =>
		initial[field.name] !== "0" &&
		![undefined, field.default].some((value) => formatField(field, value) === initial[field.name]);
	const main = fields.filter(
		(field) =>
			fields.length <= LEADING_FIELDS + 2 ||
			field.required ||
			field.isCommon ||
			field.of ||
			leading.includes(field) ||
			isSet(field),
	);
	const listChanged = () => fields.filter(({ name }) => state.texts[name] !== initial[name]);

	function readChanges(errors = {}) {
		return Object.fromEntries(
			listChanged().flatMap((field) => {
				const text = state.texts[field.name];
				try {
					return [
						[field.name, field.isBase64 && !state.raw[field.name] ? encodeBase64(text) : parseField(field, text)],
					];
				} catch (error) {
					errors[field.name] = error.message;
					return [];
				}
			}),
		);
	}

	async function onsubmit() {
		if (state.isBusy) return;
		Object.assign(state, { errors: {}, error: null, isBusy: true, isSaved: false });
		const changes = readChanges(state.errors);
		try {
			if (isEmpty(state.errors)) {
				state.isSaved = true; // before `submit`, which may navigate
				await submit(changes);
			}
		} catch (error) {
			const field = error.status !== 403 && (error.field ?? findNamedField(fields, error.message)?.name);
			Object.assign(state, { isSaved: false }, field ? { errors: { [field]: error.message } } : { error });
		}
		state.isBusy = false;
		revealError(state, main);
	}

	loadSuggestions(state);
	const view = (button, ...others) =>
		h(
			"form",
			{ onsubmit },
			main.map((field) => Control(state, field)),
			MoreFields(
				state,
				fields.filter((field) => !main.includes(field)),
			),
			state.error && Notice("danger", state.error.message, " ", WhyDenied(state.error)),
			h(
				"div",
				{ class: "actions" },
				Button({ kind: button.kind ?? "primary", type: "submit", busy: state.isBusy }, button.text),
				others,
			),
		);
	return { view, readChanges, isDirty: () => !state.isSaved && listChanged().length > 0 };
}

function revealError(state, main) {
	const [name] = Object.keys(state.errors);
	if (!name) return;
	if (!main.some((field) => field.name === name)) Object.assign(state, { isOpen: true, filter: "" });
	redraw();
	queueMicrotask(() => document.getElementById(`${state.id}-${name}`)?.focus());
}

async function loadSuggestions(state) {
	const fields = state.fields.filter((field) => field.of);
	if (!fields.length) return;
	try {
		const can = await loadCapabilities(fields.map(({ of }) => `${of}/`));
		for (const { name, of } of fields.filter((field) => can(`${field.of}/`, "list"))) {
			state.suggestions[name] = (await list(of, { limit: SUGGESTIONS_MAX })).keys;
		}
	} catch {
		// Any name can still be typed.
	}
	redraw();
}

function MoreFields(state, fields) {
	const filter = state.filter.toLowerCase().replaceAll("_", " ");
	const matches = ({ name, description }) =>
		`${name} ${description}`.replaceAll("_", " ").toLowerCase().includes(filter);
	return (
		fields.length > 0 &&
		h(
			"details",
			{ open: Boolean(state.isOpen), ontoggle: (event) => (state.isOpen = event.target.open) },
			h("summary", null, `${fields.length} more options`),
			state.isOpen &&
				h(
					"div",
					{ class: "fields" },
					fields.length > FILTER_FROM &&
						h("input", {
							type: "search",
							"aria-label": "Find an option",
							placeholder: "Find an option",
							value: state.filter,
							oninput: (event) => (state.filter = event.target.value),
							onkeydown: (event) => event.key === "Enter" && event.preventDefault(),
						}),
					fields.filter(matches).map((field) => Control(state, field)),
				),
		)
	);
}

function describeFormat(field) {
	if (field.format === "seconds") return "Such as 90s, 15m, 1h30m or 30d";
	if (field.type === "object") return "key=value on each line, or JSON";
	return field.isCommaSeparated ? "Separate values with commas" : null;
}

// A text area keeps the line breaks of a pasted certificate or statement. While it has one line, Enter submits.
function submitOnEnter(event) {
	if (event.key !== "Enter" || event.shiftKey || event.isComposing || event.target.value.includes("\n")) return;
	event.preventDefault();
	event.target.form.requestSubmit();
}

function Control(state, field) {
	const { name, type } = field;
	const id = `${state.id}-${name}`;
	const text = state.texts[name];
	const update = (value) => Object.assign(state, { isSaved: false }) && (state.texts[name] = value);
	const label = [
		field.label ?? formatLabel(name),
		field.required && h("span", { class: "help", "aria-hidden": true }, "required"),
	];
	const common = { id, label, help: field.description, error: state.errors[name] };
	if (type === "boolean")
		return Field({ ...common, type: "checkbox", checked: text, onchange: (event) => update(event.target.checked) });
	const fallback = field.default ? formatField(field, field.default) : "";
	Object.assign(common, { required: field.required, value: text, oninput: (event) => update(event.target.value) });
	if (field.enum) {
		const choices = [...new Set([...field.enum.map(String), text])].filter(Boolean);
		return Field(
			{ ...common, tag: "select" },
			Options([["", fallback ? `Default (${fallback})` : "Not set"], ...choices]),
		);
	}
	common.placeholder =
		field.isSecret && state.isEditing ? "The current value is never shown" : fallback || describeFormat(field);
	if (field.isSecret && name.includes("password"))
		return Field({ ...common, type: "password", autocomplete: "new-password" });
	if (field.of) {
		// Each suggestion for a list completes its last item.
		const start = type === "array" ? text.replace(/[^, ]*$/, "") : "";
		const choices = (state.suggestions[name] ?? []).map((choice) => start + choice);
		return [Field({ ...common, list: `${id}-choices` }), h("datalist", { id: `${id}-choices` }, Options(choices))];
	}
	if (field.isParameter || type === "integer" || type === "number") return Field(common);
	const isMultiline = type === "object" || (type === "array" && !field.isCommaSeparated);
	return [
		Field({
			...common,
			tag: "textarea",
			rows: 1,
			class: field.isSecret && !field.isBase64 ? "masked" : text.includes("\n") && "mono",
			onkeydown: isMultiline ? null : submitOnEnter,
		}),
		field.isBase64 &&
			Field({
				id: `${id}-encode`,
				type: "checkbox",
				label: "Encode this text as base64",
				checked: !state.raw[name],
				onchange: (event) => (state.raw[name] = !event.target.checked),
			}),
	];
}
