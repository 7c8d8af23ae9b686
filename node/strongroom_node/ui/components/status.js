// The one status region, which announces each change, offers to undo it, and shows the server's warnings.

import { formatTimesIn } from "../format.js";
import { h, redraw } from "../render.js";
import { currentRoute, reload } from "../router.js";
import { dismissWarnings, leaveWarnings, listWarnings } from "../warnings.js";
import { Button, Icon } from "./basics.js";

const MESSAGE_MS = 4000;
const AWAY_MS = 10_000; // long enough to read a message that arrives on, or is carried to, another page
let current = null;

function show(message) {
	current = message;
	redraw();
}

const findOffer = () => (current?.undo ? current : current?.pending);

/** Show a short message; a success disappears by itself. It ends the offer to undo, unless that is passed as `pending`. */
export function announce(text, tone = "ok", pending = null) {
	const message = { text, tone, pending, home: identifyPage() };
	show(message);
	if (tone === "ok") setTimeout(() => remove(message), MESSAGE_MS);
}

function identifyPage() {
	const { path, query } = currentRoute();
	return `${path}?${query.view ?? ""}&${query.edit ?? ""}`;
}

function remove(message) {
	if (current === message) show(message.pending ?? null);
	else if (current?.pending === message) current.pending = null;
}

/** Remove the messages of the page that has closed. The shell calls this whenever it opens a route. */
export function leaveStatus() {
	leaveWarnings(identifyPage());
	for (const message of [current?.pending, current]) {
		if (!message || message.home === identifyPage()) continue;
		// A change may open one other page: its result, or the folder or list of a deleted item.
		if (message.undo && (isItemPage(message) || (!message.hasMoved && isListOf(message))))
			message.home = identifyPage();
		else if (message.undo || message.hasMoved) remove(message);
		else setTimeout(() => remove(message), AWAY_MS);
		message.hasMoved = true;
	}
}

/**
 * Report a change and offer to undo it. `effect` says what undoing does. `undo` throws if the data has changed again;
 * after it succeeds, `afterUndo` runs. `path`, and `view` if only one shows it, are the route of the changed item.
 * The offer ends when the user leaves that item, or with `staysOnPage` the page from which it was changed. With
 * `isResumable`, it stays after `undo` has failed.
 */
export function offerUndo(offer) {
	const message = { tone: "ok", afterUndo: reload, home: identifyPage(), ...offer };
	show(message);
	// The change may have finished after the user left.
	setTimeout(() => offer.staysOnPage || isItemPage(offer) || isListOf(offer) || remove(message), AWAY_MS);
}

function isListOf(offer) {
	const { path } = currentRoute();
	return path.endsWith("/") && offer.path?.startsWith(path);
}

function isItemPage(offer) {
	const { path, query } = currentRoute();
	return path === offer?.path && (offer.view ? query.view === offer.view : query.view !== "edit" && !query.edit);
}

/** Return whether the current page shows the item that undoing would change, and is not its editor. */
export const isUndoOnPage = () => isItemPage(findOffer());

export const isUndoKey = (event) =>
	event.key === "z" && (event.ctrlKey || event.metaKey) && !event.shiftKey && !event.altKey;

/** Remove the message and its offer to undo. The text of a failure stays, and so do the server's warnings. */
export function clearUnlessFailure() {
	if (["warning", "danger"].includes(current?.tone)) announce(current.text, current.tone);
	else show(null);
}

export function clearStatus() {
	dismissWarnings();
	show(null);
}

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
		const text = `Not undone: ${error.message}`;
		if (offer.isResumable) offerUndo({ ...offer, text, tone: "danger", effect: "Undo continues with the rest." });
		else announce(text, "danger");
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

const Warnings = (texts) =>
	texts.length > 0 &&
	h(
		"div",
		{ class: "toast warning", key: "warnings" },
		Icon("warning"),
		h(
			"div",
			{ class: "warnings", tabindex: 0 },
			texts.map((text) => h("p", null, " ", formatTimesIn(text))),
		),
		Button({ kind: "quiet", icon: "close", label: "Dismiss the warnings", onclick: dismissWarnings }),
	);

/** Draw the current message and the warnings. `hasShortcut` says whether the keyboard shortcut would undo the change now. */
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
		Warnings(listWarnings()),
	);
}
