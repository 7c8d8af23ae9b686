// The frame of a handwritten form, and writes that succeed or fail together.

import { h } from "../render.js";
import { cleanUp } from "../warnings.js";
import { Button, Field, Notice, Options } from "./basics.js";
import { WhyDenied } from "./page.js";

/** Draw why a form was not saved. After a conflict (see merge.js), only a button of its own overwrites the other change. */
export function FormError(/** @type {any} */ error) {
	function onclick({ currentTarget }) {
		error.overwrite();
		currentTarget.form.requestSubmit();
	}
	return [
		Notice("danger", error.message, " ", WhyDenied(error)),
		error.overwrite && h("div", null, Button({ kind: "danger", onclick }, "Overwrite with my value")),
	];
}

/**
 * Draw a form around `fields`. It keeps `isBusy` and `error` in `state`, and shows what `submit` throws.
 * @param {{state: any, action: string, kind?: string, submit: () => unknown, others?: any}} options
 */
export function JobForm({ state, action, kind = "primary", submit, others }, ...fields) {
	async function onsubmit() {
		if (state.isBusy) return;
		Object.assign(state, { isBusy: true, error: null });
		try {
			await submit();
		} catch (error) {
			state.error = error;
		}
		state.isBusy = false;
	}
	return h(
		"form",
		{ onsubmit },
		fields,
		state.error && FormError(state.error),
		h("div", { class: "actions" }, Button({ kind, type: "submit", busy: state.isBusy }, action), others),
	);
}

/**
 * Draw a field that edits the text in `state[name]`. Other options go to `Field`.
 * @param {any} state
 * @param {string} name
 * @param {string} label
 */
export const TextField = (state, name, label, options = {}, ...children) =>
	Field(
		{
			id: `job-${name}`,
			label,
			value: state[name] ?? "",
			oninput: (event) => (state[name] = event.target.value),
			...options,
		},
		...children,
	);

/**
 * Draw a field that selects `state[name]` among `choices` (see `Options`).
 * @param {any} state
 * @param {string} name
 * @param {string} label
 * @param {any[]} choices
 */
export const SelectField = (state, name, label, choices, options = {}) =>
	TextField(state, name, label, { tag: "select", ...options }, Options(choices));

/** The options of a field whose text becomes one segment of a path. With a slash, it could address another endpoint. */
export const PATH_SEGMENT = { required: true, pattern: "[^\\/]+", title: "A name has no slash." };

/**
 * Run `task(onFailure)`. If it throws, delete what it has created: call the functions that it passed, the last one first.
 * @param {(onFailure: (what: string, revert: () => Promise<unknown>) => void) => Promise<any>} task
 */
export async function runWithRollback(task) {
	const steps = [];
	try {
		return await task((what, revert) => steps.unshift({ what, revert }));
	} catch (error) {
		for (const { what, revert } of steps)
			await cleanUp(revert).catch(
				() => (error.message += `\nThe new ${what} remains, because it could not be deleted.`),
			);
		throw error;
	}
}
