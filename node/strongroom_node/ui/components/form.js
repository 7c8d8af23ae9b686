// A form for declared fields (see `describeField` in openapi.js). A failed submission keeps everything that was typed.

import { encodeBase64, findNamedField, formatField, isEmpty, parseField } from "../field_values.js";
import { h, redraw } from "../render.js";
import { groupByTopic } from "../topics.js";
import { Button } from "./basics.js";
import { createControl } from "./form_controls.js";
import { FormError } from "./job_form.js";

const LEADING_FIELDS = 4; // shown if a path declares no common fields
const FILTER_FROM = 12;

/**
 * Create a form. `values` are the current ones, and `submit(changes)` receives only the fields that the user changed.
 * `draft` has changes from another form. `topics` are the sections of the optional fields (see topics.js). Returns `{view(button, ...otherButtons), isDirty, readChanges}`.
 */
export function createForm({ fields: declared, values = {}, draft = {}, submit, id = "field", topics = {} }) {
	const fields = declared.filter((field) => !field.hasNoEffect);
	const initial = Object.fromEntries(fields.map((field) => [field.name, formatField(field, values[field.name])]));
	const state = {
		id,
		fields,
		texts: { ...initial },
		errors: {},
		error: null,
		raw: {},
		filter: "",
		openTopics: new Set(),
		isEditing: !isEmpty(values),
	};
	for (const field of fields.filter(({ required, enum: choices }) => required && choices))
		state.texts[field.name] ||= String(field.default ?? field.enum[0]);
	const drafted = fields.filter(({ name }) => name in draft);
	for (const field of drafted) state.texts[field.name] = formatField(field, draft[field.name]);
	const updateDefaults = trackDefaults(state, initial);
	updateDefaults();
	const pristine = { ...state.texts };
	state.controls = new Map(fields.map((field) => [field, createControl(state, field, values[field.name])]));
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
			field.isShown ||
			field.checkedUnless ||
			[...leading, ...drafted].includes(field) ||
			isSet(field),
	);
	const sections = groupByTopic(
		fields.filter((field) => !main.includes(field)),
		topics,
	);
	const listChanged = () => fields.filter(({ name }) => state.texts[name] !== initial[name]);

	function readChanges(errors = {}) {
		updateDefaults();
		return Object.fromEntries(
			listChanged().flatMap((field) => {
				const text = state.texts[field.name];
				const { read } = state.controls.get(field);
				try {
					if (read) return [[field.name, read()]];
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
			const isBlank = ({ name }) => state.texts[name] === "";
			const isAboutField = error.status !== 403 && !error.overwrite;
			const field = isAboutField && (error.field ?? findNamedField(fields, error.message, isBlank)?.name);
			Object.assign(state, { isSaved: false }, field ? { errors: { [field]: error.message } } : { error });
		}
		state.isBusy = false;
		revealError(state, sections);
	}

	function view(button, ...others) {
		updateDefaults();
		return h(
			"form",
			{ onsubmit },
			main.map((field) => Control(state, field)),
			sections.length > 0 && Sections(state, sections),
			state.error && FormError(state.error),
			h(
				"div",
				{ class: "actions" },
				Button({ kind: button.kind ?? "primary", type: "submit", busy: state.isBusy }, button.text),
				others,
			),
		);
	}
	return {
		view,
		readChanges,
		isDirty: () => !state.isSaved && fields.some(({ name }) => state.texts[name] !== pristine[name]),
	};
}

/** Return a function that updates the checkboxes whose default depends on other fields. */
function trackDefaults({ fields, texts, isEditing }, initial) {
	const defaults = new Map(fields.filter((field) => field.checkedUnless && !isEditing).map((field) => [field, false]));
	return () => {
		for (const [field, previous] of defaults) {
			if (texts[field.name] === previous) {
				texts[field.name] = !field.checkedUnless.some((name) => texts[name]);
				defaults.set(field, texts[field.name]);
			} else {
				defaults.delete(field);
				initial[field.name] = null; // the user's choice is sent even if it is false
			}
		}
	};
}

const Control = (state, field) => state.controls.get(field).view({ error: state.errors[field.name] });

function revealError(state, sections) {
	const [name] = Object.keys(state.errors);
	if (!name) return;
	for (const [title, fields] of sections) if (fields.some((field) => field.name === name)) state.openTopics.add(title);
	state.filter = "";
	redraw();
	queueMicrotask(() => document.getElementById(`${state.id}-${name}`)?.focus());
}

function Topic(state, title, fields) {
	const isOpen = state.openTopics.has(title);
	const ontoggle = (event) => state.openTopics[event.target.open ? "add" : "delete"](title);
	return h(
		"details",
		{ key: title, open: isOpen, ontoggle },
		h("summary", null, title),
		isOpen &&
			h(
				"div",
				{ class: "fields" },
				fields.map((field) => Control(state, field)),
			),
	);
}

function Sections(state, sections) {
	const fields = sections.flatMap(([, members]) => members);
	const filter = state.filter.toLowerCase().replaceAll("_", " ").trim();
	const matches = fields.filter(({ name, label, description }) =>
		`${name} ${label ?? ""} ${description}`.replaceAll("_", " ").toLowerCase().includes(filter),
	);
	return h(
		"div",
		{ class: "fields", key: "sections" },
		fields.length > FILTER_FROM &&
			h("input", {
				class: "filter",
				type: "search",
				"aria-label": "Find an option",
				placeholder: "Find an option",
				value: state.filter,
				oninput: (event) => (state.filter = event.target.value),
				onkeydown: (event) => event.key === "Enter" && event.preventDefault(),
			}),
		filter
			? [
					!matches.length && h("p", { class: "muted" }, "No option matches."),
					matches.map((field) => Control(state, field)),
				]
			: h(
					"div",
					{ class: "form-topics" },
					sections.map(([title, members]) => Topic(state, title, members)),
				),
	);
}
