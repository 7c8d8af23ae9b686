// Show and choose references to other things by their names (see references.js).

import { getChoices } from "../references.js";
import { h } from "../render.js";
import { link } from "../router.js";
import { Icon, VERBATIM } from "./basics.js";

/** @import { Source } from "../references.js" */
/** @import { Content } from "../render.js" */

const OPTIONS_MAX = 50; // drawn at once; typing narrows the rest down
const REFERENCES_MAX = 100;

const isMissing = (source, value) => getChoices(source).isKnown && !getChoices(source).find(value);
const getName = (source, value) => getChoices(source).find(value)?.name ?? value;
const keepFocus = (event) => event.preventDefault();
const Missing = () => h("span", { class: "warning picker-missing" }, Icon("warning"), "does not exist");

/**
 * Draw the name of what `value` refers to, as a link if the token can list and read such things.
 * @param {Source} source
 * @param {string} value
 */
export function Reference(source, value) {
	const { find, isLoading } = getChoices(source);
	const choice = find(value);
	const target = choice && !choice.isDenied && source.target?.(choice.value, choice);
	const name = choice?.name ?? (isLoading && source.isID ? "…" : value);
	return h(
		"span",
		{ class: "chip reference" },
		target ? h("a", { href: link(target) }, name) : name,
		isMissing(source, value) && Missing(),
	);
}

/**
 * Draw several references in a row.
 * @param {Source} source
 * @param {string[]} [values]
 */
export const References = (source, values) =>
	values?.length
		? h(
				"div",
				{ class: "row" },
				values.slice(0, REFERENCES_MAX).map((value) => Reference(source, value)),
				values.length > REFERENCES_MAX && h("span", { class: "muted" }, `and ${values.length - REFERENCES_MAX} more`),
			)
		: h("span", { class: "muted" }, "None");

/**
 * Create a combobox. `values` is always an array, also without `isMultiple`. A name that does not exist is accepted and
 * marked; with `allowsPatterns` it is not marked. `exclude` hides choices. `view` takes what changes between redraws.
 * @param {{id: string, label: Content, source: Source, values?: string[], isMultiple?: boolean, help?: Content, placeholder?: string, required?: boolean, allowsPatterns?: boolean, exclude?: (value: string) => boolean, onchange?: (values: string[]) => unknown}} options
 * @returns {{values: string[], view: (options?: {error?: Content}) => any}}
 */
export function createPicker({ values = [], isMultiple = true, ...options }) {
	const picker = { ...options, isMultiple, values: [...values], text: null, isOpen: false, active: -1, view: null };
	picker.view = ({ error = null } = {}) => Picker(picker, error);
	return picker;
}

function setValues(picker, values) {
	picker.values = [...new Set(values)];
	return picker.onchange?.(picker.values);
}

function choose(picker, values) {
	Object.assign(picker, { text: null, isOpen: false, active: -1 });
	return setValues(picker, picker.isMultiple ? [...picker.values, ...values] : values);
}

// Text that was typed but not chosen counts too, so that leaving the field never drops it.
function commitText(picker) {
	picker.isOpen = false;
	if (picker.text === null) return;
	const { find } = getChoices(picker.source);
	const whole = picker.text.trim();
	const names = (picker.isMultiple && !find(whole) ? whole.split(",") : [whole]).map((name) => name.trim());
	return choose(
		picker,
		names.filter(Boolean).map((name) => find(name)?.value ?? name),
	);
}

function findMatches({ source, text, values, isMultiple, exclude }) {
	const wanted = (text ?? "").trim().toLowerCase();
	const chosen = new Set(isMultiple ? values : []);
	const ranks = [[], [], []];
	for (const choice of getChoices(source).choices) {
		const name = choice.name.toLowerCase();
		const position = choice.value === wanted ? 0 : name.indexOf(wanted);
		if (position < 0 || chosen.has(choice.value) || exclude?.(choice.value)) continue;
		ranks[name === wanted ? 0 : position ? 2 : 1].push(choice);
	}
	return ranks.flat();
}

function handleKey(picker, matches, event) {
	const count = Math.min(matches.length, OPTIONS_MAX);
	const active = picker.isOpen && matches[picker.active];
	if (event.isComposing) return;
	if (event.key === "ArrowDown" || event.key === "ArrowUp") {
		const next = event.key === "ArrowDown" ? picker.active + 1 : Math.max(picker.active, 0) - 1 + count;
		Object.assign(picker, { isOpen: true, active: count ? next % count : 0 });
		document.getElementById(`${picker.id}-option-${picker.active}`)?.scrollIntoView({ block: "nearest" });
	} else if (event.key === "Enter" && (active || picker.text !== null)) {
		// Part of a name is no use as an ID, so the best match is meant.
		const choice = active || (picker.source.isID && picker.text.trim() && matches[0]);
		if (choice) choose(picker, [choice.value]);
		else commitText(picker);
	} else if (event.key === "Escape" && picker.isOpen) {
		Object.assign(picker, { isOpen: false, active: -1 });
	} else if (event.key === "Backspace" && picker.isMultiple && !picker.text && !event.repeat) {
		setValues(picker, picker.values.slice(0, -1));
	} else return;
	event.preventDefault();
}

function Chip(picker, value) {
	const name = getName(picker.source, value);
	function onclick() {
		document.getElementById(picker.id).focus();
		Object.assign(picker, { text: null, isOpen: false });
		return setValues(
			picker,
			picker.values.filter((other) => other !== value),
		);
	}
	return h(
		"span",
		{ class: "chip reference", key: value },
		name,
		!picker.allowsPatterns && isMissing(picker.source, value) && Missing(),
		h("button", { type: "button", "aria-label": `Remove ${name}`, onclick, onmousedown: keepFocus }, Icon("close")),
	);
}

// Of very many values, typing also finds the one to remove.
function Chips(picker) {
	const { source, values, text } = picker;
	const wanted = values.length > REFERENCES_MAX ? (text ?? "").trim().toLowerCase() : "";
	const shown = values.filter((value) => getName(source, value).toLowerCase().includes(wanted)).slice(-REFERENCES_MAX);
	return [
		shown.map((value) => Chip(picker, value)),
		values.length > shown.length && h("span", { class: "help" }, `and ${values.length - shown.length} more`),
	];
}

function describeMatches({ source, text }, matches) {
	const { isKnown, isLoading } = getChoices(source);
	if (isLoading) return "Loading…";
	if (!isKnown) return `Your token cannot list these. Type the ${source.isID ? "ID" : "name"}.`;
	if (!matches.length) return text ? `No ${source.noun} matches.` : "Nothing to choose from.";
	return (
		matches.length > OPTIONS_MAX && `${(matches.length - OPTIONS_MAX).toLocaleString("en")} more. Type to find them.`
	);
}

function Popup(picker, matches) {
	const Option = ({ value, name, detail }, index) =>
		h(
			"li",
			{
				id: `${picker.id}-option-${index}`,
				role: "option",
				"aria-selected": index === picker.active,
				onclick: () => choose(picker, [value]),
			},
			name,
			detail && h("span", { class: "help" }, detail),
		);
	const note = describeMatches(picker, matches);
	return h(
		"div",
		{ class: "picker-popup", onmousedown: keepFocus },
		h(
			"ul",
			{ id: `${picker.id}-options`, role: "listbox", "aria-label": "Choices", hidden: !matches.length },
			matches.slice(0, OPTIONS_MAX).map(Option),
		),
		note && h("p", { class: "help", "aria-live": "polite" }, note),
	);
}

function Picker(picker, error) {
	const { id, source, values, isMultiple, isOpen, help } = picker;
	getChoices(source);
	const matches = isOpen ? findMatches(picker) : [];
	const single = isMultiple ? undefined : values[0];
	const input = h("input", {
		...VERBATIM,
		id,
		key: id,
		role: "combobox",
		"aria-autocomplete": "list",
		"aria-expanded": isOpen,
		"aria-controls": isOpen ? `${id}-options` : null,
		"aria-activedescendant": matches[picker.active] ? `${id}-option-${picker.active}` : null,
		"aria-invalid": error ? true : null,
		"aria-describedby": [error && `${id}-error`, help && `${id}-help`].filter(Boolean).join(" ") || null,
		required: picker.required && !values.length,
		placeholder: values.length ? null : (picker.placeholder ?? "Search by name"),
		value: picker.text ?? (single ? getName(source, single) : ""),
		oninput: (event) => Object.assign(picker, { text: event.target.value, isOpen: true, active: -1 }),
		onclick: () => (picker.isOpen = true),
		onblur: () => commitText(picker),
		onkeydown: (event) => handleKey(picker, matches, event),
	});
	return h(
		"div",
		{ class: "field", key: id },
		h("label", { for: id }, picker.label),
		h(
			"div",
			{ class: "picker" },
			isMultiple && Chips(picker),
			input,
			single && picker.text === null && !picker.allowsPatterns && isMissing(source, single) && Missing(),
			isOpen && Popup(picker, matches),
		),
		error && h("p", { class: "error", id: `${id}-error`, role: "alert" }, error),
		help && h("p", { class: "help", id: `${id}-help` }, help),
	);
}
