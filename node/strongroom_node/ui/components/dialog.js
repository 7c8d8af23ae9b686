// Modal dialogs. The browser traps the focus in them, closes them on Escape, and returns the focus afterwards.

import { getJobContext } from "../jobs.js";
import { h, redraw } from "../render.js";
import { Button, Field, focus, Notice } from "./basics.js";

export const IRREVERSIBLE = "This cannot be undone.";

let current = null;

/** Open a dialog whose content is `view(close)`. Resolves to the argument of `close`, or undefined if dismissed. */
export function openDialog(title, view) {
	if (getJobContext()?.signal.aborted) return Promise.resolve(); // the login of its job has ended
	closeDialog();
	return new Promise((resolve) => {
		current = { title, view, resolve, element: null };
		redraw();
	});
}

export function closeDialog(result) {
	const dialog = current;
	current = null;
	dialog?.element?.close();
	dialog?.resolve(result);
	redraw();
}

/**
 * Show a `dialog` element at its top, where its warning is. Enter must do no harm, so the focus is on the first control of
 * a form that cannot be submitted yet, or else on the button that closes it. A control's own `oncreate` may take it.
 */
export function showDialog(element) {
	element.showModal();
	const control = element.querySelector("form:invalid :is(input, select, textarea):enabled:not([hidden])");
	(control ?? element.querySelector("[data-cancel]"))?.focus();
	queueMicrotask(() => element.scrollTo(0, 0));
}

export function DialogLayer() {
	const dialog = current;
	if (!dialog) return null;
	const oncreate = (element) => showDialog((dialog.element = element));
	const close = (result) => current === dialog && closeDialog(result);
	return h(
		"dialog",
		{ key: dialog, "aria-labelledby": "dialog-title", oncreate, onclose: () => close() },
		h("h2", { id: "dialog-title" }, dialog.title),
		dialog.view(close),
		Button({ kind: "quiet", icon: "close", label: "Close", "data-cancel": true, onclick: () => close() }),
	);
}

/**
 * Ask for confirmation, then `run`; an error stays in the dialog. With `name`, the user must type that name, and the
 * action is irreversible unless the view `outcome` says otherwise. `text` may be a view, and `fields` draws further
 * inputs. Resolves to whether the action succeeded.
 * @param {{title: string, text: any, action: string, name?: string, run: () => unknown, kind?: string,
 *   outcome?: () => any, fields?: () => any}} options
 */
export async function confirmAction({ title, text, action, name, run, kind = "danger", outcome, fields }) {
	const state = { typed: "", mismatch: "", error: "", isBusy: false };
	async function submit(close) {
		state.mismatch = name && state.typed.trim() !== name ? `This is not “${name}”.` : "";
		if (state.isBusy || state.mismatch) return;
		state.isBusy = true;
		try {
			await run();
			close(true);
		} catch (error) {
			Object.assign(state, { error: error.message, isBusy: false });
		}
	}
	return Boolean(
		await openDialog(title, (close) =>
			h(
				"form",
				{ onsubmit: () => submit(close) },
				name
					? Notice("warning", text, " ", outcome?.() ?? IRREVERSIBLE)
					: h("div", { class: "stack tight" }, text instanceof Function ? text() : text),
				fields?.(),
				name &&
					Field({
						id: "confirm-name",
						label: ["Type ", h("code", null, name), " to confirm"],
						oncreate: focus,
						value: state.typed,
						error: state.mismatch,
						oninput: (event) => (state.typed = event.target.value),
					}),
				state.error && Notice("danger", state.error),
				h(
					"div",
					{ class: "actions" },
					Button({ kind, type: "submit", busy: state.isBusy }, action),
					Button({ "data-cancel": true, onclick: () => close() }, "Cancel"),
				),
			),
		),
	);
}
