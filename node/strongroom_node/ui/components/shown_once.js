// Values that the server returns only once, such as a private key or a secret ID.

import { Notice } from "./basics.js";
import { confirmAction } from "./dialog.js";

/**
 * Create the guard of a page. After `hold(what, ...values)`, leaving asks first until every value has been part of
 * something copied or downloaded. `view()` is the notice; draw the values below it, as `SecretValue` does.
 * @param {{signal: AbortSignal, questions: (() => unknown)[]}} page
 */
export function createShownOnce(page) {
	let subject = "";
	let pending = [];
	const markSaved = (text) => (pending = pending.filter((value) => !String(text).includes(value)));
	const { signal } = page;
	addEventListener("exported", (event) => markSaved(/** @type {CustomEvent} */ (event).detail), { signal });
	addEventListener("copy", () => markSaved(getSelection()), { signal });
	const getQuestion = (action) =>
		pending.length > 0 && {
			title: `${action} without copying?`,
			text: `You have not copied the ${subject}, and cannot see it again.`,
			action,
		};
	page.questions.push(() => getQuestion("Leave"));
	return {
		/** @type {(what: string, ...values: string[]) => void} */
		hold(what, ...values) {
			subject = what;
			pending = values.filter(Boolean).map((value) => value.trim());
		},
		/** Stop asking, as after a download that encodes the values differently. */
		release: () => (pending = []),
		/** Resolve to whether the values may be replaced or hidden. This closes any open dialog if it has to ask. */
		confirmDiscard: async () =>
			!pending.length || confirmAction({ ...getQuestion("Continue"), run: () => (pending = []) }),
		view: () => subject && Notice("warning", `Copy the ${subject} now. It is shown only once.`),
	};
}
