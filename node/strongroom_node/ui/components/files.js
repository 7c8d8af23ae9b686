// Read files that the user chooses or drops, and save files.

import { formatCSV } from "../csv.js";
import { h } from "../render.js";
import { Button } from "./basics.js";
import { reportErrors } from "./status.js";

/** @typedef {{onfile: (text: string, file: File) => unknown, isBinary?: boolean}} Reader */

const TEXT_MEBIBYTES_MAX = 1;

/**
 * Save text or binary data as a file.
 * @param {string} name
 * @param {BlobPart} content
 */
export function download(name, content, type = "application/octet-stream") {
	const href = URL.createObjectURL(new Blob([content], { type }));
	Object.assign(document.createElement("a"), { href, download: name }).click();
	URL.revokeObjectURL(href);
	dispatchEvent(new CustomEvent("exported", { detail: content })); // see shown_once.js
}

/**
 * Save rows, the first of which has the titles. The byte order mark tells Excel that the file is UTF-8.
 * @param {string} name
 * @param {unknown[][]} rows
 */
export const downloadCSV = (name, rows) => download(name, `\uFEFF${formatCSV(rows)}`, "text/csv");

async function readFile(file, { onfile, isBinary = false }) {
	if (!file) return;
	if (isBinary) return onfile("", file);
	if (file.size > TEXT_MEBIBYTES_MAX * 2 ** 20)
		throw new Error(`${file.name} is larger than ${TEXT_MEBIBYTES_MAX} MiB.`);
	return onfile(decodeDocument(await file.arrayBuffer(), file.name), file);
}

/** Decode a file as UTF-8, by the rules of the CLI's `decode_document`. Throws an Error with the cause and the remedy. */
export function decodeDocument(bytes, name) {
	if (new Uint8Array(bytes).includes(0))
		throw new Error(`${name} is not UTF-8 text: it has NUL bytes, like UTF-16 or binary data. Save it as UTF-8.`);
	let text;
	try {
		text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
	} catch {
		throw new Error(`${name} is not UTF-8 text. Save it as UTF-8.`);
	}
	if (/\r[^\r\n]/.test(text)) throw new Error(`${name} has a CR without LF. Save it with LF or CRLF line endings.`);
	if (text.endsWith("\x1a"))
		throw new Error(`${name} ends with Ctrl+Z, the end-of-file mark of DOS. Remove that character.`);
	return text;
}

/**
 * Draw a button that opens the file picker. `onfile` receives the text without a byte order mark; with `isBinary`, the
 * file is not read and has no size limit.
 * @param {Reader & {accept?: string, kind?: string, label?: string}} options
 */
export function FileButton({ accept, kind, label, ...reader }, text = "Choose a file") {
	const onchange = reportErrors(({ target }) => {
		const [file] = target.files;
		target.value = ""; // so that the same file can be chosen again
		return readFile(file, reader);
	});
	return h(
		"span",
		{ class: "file-button" },
		Button(
			{ kind, icon: "file", "aria-label": label, onclick: (event) => event.currentTarget.nextSibling.click() },
			text,
		),
		h("input", { type: "file", accept, hidden: true, onchange }),
	);
}

/**
 * Draw `content` as an area on which a file can be dropped.
 * @param {Reader} reader
 */
export function DropZone(reader, ...content) {
	const mark = (event, isOver) => {
		if (!event.dataTransfer.types.includes("Files")) return;
		event.preventDefault();
		event.currentTarget.toggleAttribute("data-over", isOver);
	};
	const ondrop = reportErrors((event) => {
		mark(event, false);
		return readFile(event.dataTransfer.files[0], reader);
	});
	return h(
		"div",
		{
			class: "drop-zone",
			ondragover: (event) => mark(event, true),
			ondragleave: (event) => mark(event, false),
			ondrop,
		},
		content,
	);
}
