// A secret value. It is not in the document until it is revealed, and is masked again soon.

import { formatValue } from "../format.js";
import { h, redraw } from "../render.js";
import { Button } from "./basics.js";
import { copyText } from "./status.js";

const REVEAL_MS = 30_000;
const timers = new Map();

const PNG_IN_BASE64 = "iVBORw0KGgo";
const MASK = "••••••••••••";
export const isRevealed = (id) => timers.has(id);

export function toggleRevealed(id) {
	clearTimeout(timers.get(id));
	if (!timers.delete(id))
		timers.set(
			id,
			setTimeout(() => toggleRevealed(id), REVEAL_MS),
		);
	redraw();
}

export function maskAll() {
	for (const id of [...timers.keys()]) toggleRevealed(id);
}

document.addEventListener("visibilitychange", maskAll);

export const RevealButton = (id, name) =>
	Button({
		kind: "quiet",
		icon: isRevealed(id) ? "hide" : "eye",
		label: `${isRevealed(id) ? "Hide" : "Reveal"} ${name}`,
		onclick: () => toggleRevealed(id),
	});

// A canvas keeps the QR code of a TOTP key out of the document's attributes.
async function drawImage(canvas, encoded) {
	const image = await createImageBitmap(new Blob([Uint8Array.from(atob(encoded), (byte) => byte.charCodeAt(0))]));
	Object.assign(canvas, { width: image.width, height: image.height }).getContext("2d").drawImage(image, 0, 0);
}

/** Draw a QR code from a PNG in base64. */
export const QRCode = (/** @type {string} */ encoded) =>
	h("canvas", { role: "img", "aria-label": "QR code", oncreate: (canvas) => drawImage(canvas, encoded) });

const Revealed = (name, text) =>
	name === "barcode" && text.startsWith(PNG_IN_BASE64) ? QRCode(text) : h("pre", { translate: "no" }, text);

/** Draw a masked value with buttons that reveal and copy it. `id` must be unique on the page. */
export function SecretValue(name, value, id = name) {
	const text = formatValue(value);
	return h(
		"div",
		{ class: "value" },
		isRevealed(id) ? Revealed(name, text) : h("span", { class: "mask", role: "img", "aria-label": "Hidden" }, MASK),
		RevealButton(id, name),
		Button({ kind: "quiet", icon: "copy", label: `Copy ${name}`, onclick: () => copyText(text, name) }),
	);
}
