// A file in place of one of the workbench's texts. It is `{name, size, value}`, with the value that a request sends.

import { Button } from "../../components/basics.js";
import { decodeDocument, download } from "../../components/files.js";
import { formatBytes } from "../../format.js";
import { h } from "../../render.js";

/** In base64, that stays below a listener's default limit of 32 MiB for a request. */
const DATA_MEBIBYTES_MAX = 16;
/** The ciphertext of that much data is a third longer. */
const CIPHERTEXT_MEBIBYTES_MAX = 22;
const CIPHERTEXT_EXTENSION = ".vault";

function readBase64(file) {
	return new Promise((resolve, reject) => {
		const reader = new FileReader();
		reader.onload = () => resolve(String(reader.result).split(",")[1] ?? "");
		reader.onerror = () => reject(reader.error);
		reader.readAsDataURL(new Blob([file])); // without the file's media type, which may contain a comma
	});
}

/** Read a file of any bytes if `isData`, and otherwise one that holds a ciphertext or a signature. */
export async function readInputFile(file, isData) {
	const { name, size } = file;
	const limit = isData ? DATA_MEBIBYTES_MAX : CIPHERTEXT_MEBIBYTES_MAX;
	if (size > limit * 2 ** 20)
		throw new Error(
			`${name} is larger than ${limit} MiB. Encrypt large files with age: see the manual's “Encrypt data”.`,
		);
	return { name, size, value: isData ? await readBase64(file) : decodeDocument(await file.arrayBuffer(), name).trim() };
}

/** Return the file of a response's `plaintext` or `ciphertext`, named after the file that it came from, if any. */
export function buildOutputFile(field, value, source) {
	const isEncrypted = source?.name.endsWith(CIPHERTEXT_EXTENSION) && source.value.startsWith("vault:");
	const stem = isEncrypted ? source.name.slice(0, -CIPHERTEXT_EXTENSION.length) : source?.name;
	if (field === "ciphertext") return { name: `${stem || field}${CIPHERTEXT_EXTENSION}`, size: value.length, value };
	return { name: (isEncrypted && stem) || field, size: Math.floor((value.replace(/=+$/, "").length * 3) / 4), value };
}

export function DownloadButton(field, { name, value }) {
	const decode = () => {
		const text = atob(value);
		return new Uint8Array(text.length).map((_, index) => text.charCodeAt(index));
	};
	const onclick = () => download(name, field === "plaintext" ? decode() : value);
	return Button({ kind: "quiet", icon: "download", label: `Download ${field}`, onclick });
}

export const FileName = ({ name, size }) =>
	h("span", { class: "transit-file" }, h("code", null, name), " ", h("span", { class: "muted" }, formatBytes(size)));
