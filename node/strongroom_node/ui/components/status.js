// The one status region, which announces each change and offers to undo it.

import { h, redraw } from "../render.js";
import { currentRoute, reload } from "../router.js";
import { Button, Icon } from "./basics.js";

const MESSAGE_MS = 4000;
let current = null;

function show(message) {
	current = message;
	redraw();
}

const findOffer = () => (current?.undo ? current : current?.pending);

/** Show a short message; a success disappears by itself. It ends the offer to undo, unless that is passed as `pending`. */
export function announce(text, tone = "ok", pending = null) {
	const message = { text, tone, pending };
	show(message);
	if (tone === "ok") setTimeout(() => current === message && show(pending), MESSAGE_MS);
}

/**
 * Report a change and offer to undo it. `effect` says what undoing does. `undo` throws if the data has changed again;
 * after it succeeds, `afterUndo` runs. `path`, and `view` if only one shows it, are the route of the changed item.
 */
export const offerUndo = (offer) => show({ tone: "ok", afterUndo: reload, ...offer });

/** Return whether the current page shows the item that undoing would change, and is not its editor. */
export function isUndoOnPage() {
	const offer = findOffer();
	const { path, query } = currentRoute();
	return path === offer?.path && (offer.view ? query.view === offer.view : query.view !== "edit" && !query.edit);
}

export const isUndoKey = (event) =>
	event.key === "z" && (event.ctrlKey || event.metaKey) && !event.shiftKey && !event.altKey;

export const clearStatus = () => show(null);

/** Undo the last change, if there is one. */
export async function undoLast() {
	const offer = findOffer();
	if (!offer) return;
	show({ text: "Undoing…", tone: "info" });
	try {
		await offer.undo();
		announce("Undone.");
		await offer.afterUndo();
	} catch (error) {
		announce(`Not undone: ${error.message}`, "danger");
	}
}

/** Wrap an event handler so that its failure is shown instead of thrown. */
export const reportErrors = (handler) => async (event) => {
	try {
		await handler(event);
	} catch (error) {
		announce(error.message, "danger");
	}
};

/** Copy text to the clipboard. `what` names it in the confirmation. */
export async function copyText(text, what) {
	// The Clipboard API needs HTTPS or localhost; the copy event also works over plain HTTP.
	const fill = (event) => {
		event.clipboardData.setData("text/plain", text);
		event.preventDefault();
	};
	document.addEventListener("copy", fill);
	let isCopied = document.execCommand("copy");
	document.removeEventListener("copy", fill);
	isCopied ||= await navigator.clipboard?.writeText(text).then(
		() => true,
		() => false,
	);
	if (isCopied) dispatchEvent(new CustomEvent("exported", { detail: text })); // see shown_once.js
	if (isCopied) announce(`Copied ${what}.`, "ok", findOffer());
	else announce("The browser does not allow copying. Select the text instead.", "warning", findOffer());
	return isCopied;
}

/** Draw the current message. `hasShortcut` says whether the keyboard shortcut would undo the change now. */
export function StatusRegion({ hasShortcut = false } = {}) {
	return h(
		"div",
		{ class: "status", role: "status" },
		current &&
			h(
				"div",
				{ class: `toast ${current.tone}` },
				Icon(current.tone),
				h("div", null, current.text, current.effect && h("p", { class: "help" }, current.effect)),
				current.undo &&
					Button(
						{ icon: "undo", onclick: undoLast, "aria-keyshortcuts": hasShortcut ? "Control+Z Meta+Z" : null },
						"Undo",
						hasShortcut && h("kbd", { "aria-hidden": true }, navigator.platform.startsWith("Mac") ? "⌘Z" : "Ctrl Z"),
					),
				Button({ kind: "quiet", icon: "close", label: "Dismiss", onclick: () => show(current.pending) }),
			),
	);
}
