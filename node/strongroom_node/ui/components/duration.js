// A duration as a number with a unit.

import { h } from "../render.js";
import { Options, VERBATIM } from "./basics.js";

/** @import { Content } from "../render.js" */

const UNITS = { seconds: 1, minutes: 60, hours: 3600, days: 86400, years: 31_536_000 };
const SUFFIXES = { s: 1, m: 60, h: 3600, d: 86400 };

/** Return the seconds in a number or in text such as `1h30m`, or NaN. */
export function parseDuration(value) {
	const text = String(value ?? "").trim();
	if (/^\d*$/.test(text)) return Number(text);
	if (!/^(\d+[smhd])+$/.test(text)) return Number.NaN;
	return [...text.matchAll(/(\d+)(.)/g)].reduce((sum, [, count, suffix]) => sum + Number(count) * SUFFIXES[suffix], 0);
}

function splitDuration(value) {
	const seconds = parseDuration(value);
	if (!seconds) return { text: seconds === 0 ? "" : String(value), unit: "hours" };
	const unit = Object.keys(UNITS).findLast((name) => seconds % UNITS[name] === 0);
	return { text: String(seconds / UNITS[unit]), unit };
}

/**
 * Create the control. `value` is seconds or text such as `1h30m`, which the user may also type. Afterwards `value` is what
 * the server accepts, such as `5400s`, or empty; `seconds` is 0 if the control is empty, and NaN if its text is invalid.
 * @param {{id: string, label: Content, value?: number | string, help?: Content, placeholder?: string, required?: boolean, onchange?: (value: string) => unknown}} options
 */
export function createDuration({ id, label, value, help, placeholder, required, onchange }) {
	const state = splitDuration(value);
	const hasUnit = () => !/^\s*(\d+\.?\d*|\.\d+)?\s*$/.test(state.text);
	const update = (changes) => Object.assign(state, changes) && onchange?.(control.value);
	const control = {
		get seconds() {
			return hasUnit() ? parseDuration(state.text) : Math.round(Number(state.text) * UNITS[state.unit]);
		},
		get value() {
			return hasUnit() || !state.text.trim() ? state.text.trim() : `${control.seconds}s`;
		},
		view: ({ error = null } = {}) =>
			h(
				"div",
				{ class: "field", key: id },
				h("label", { for: id }, label),
				h(
					"div",
					{ class: "duration" },
					h("input", {
						...VERBATIM,
						id,
						placeholder,
						required,
						value: state.text,
						"aria-invalid": error ? true : null,
						"aria-describedby": [error && `${id}-error`, help && `${id}-help`].filter(Boolean).join(" ") || null,
						oninput: (event) => update({ text: event.target.value }),
					}),
					h(
						"select",
						{
							"aria-label": "Unit",
							disabled: hasUnit(),
							value: state.unit,
							onchange: (event) => update({ unit: event.target.value }),
						},
						Options(Object.keys(UNITS)),
					),
				),
				error && h("p", { class: "error", id: `${id}-error`, role: "alert" }, error),
				help && h("p", { class: "help", id: `${id}-help` }, help),
			),
	};
	return control;
}
