// Save a secret as a file.

import { Button, Notice } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { download } from "../../components/files.js";
import { h } from "../../render.js";
import { formatVariable, isPortable } from "./formats/dotenv.js";
import { FORMATS } from "./formats/index.js";
import { isReserved } from "./formats/reserved_names.js";

const RESERVED_NOTE = "In .env, these keys control the programs that load the file, so check their values:";
const UNPORTABLE_NOTE = "From .env, a shell or python-dotenv would read another value for these keys:";

function tryFormat({ title, extension, format }, data) {
	const file = { title, extension };
	try {
		return { ...file, text: format(data), error: "" };
	} catch (error) {
		return { ...file, text: "", error: `${file.title} is not available. ${error.message}` };
	}
}

/**
 * Let the user choose a format, and download `data`. `name` is the file's name without an extension.
 * @param {string} name
 * @param {Record<string, unknown>} data
 */
export function openDownload(name, data) {
	const files = FORMATS.map((format) => tryFormat(format, data));
	const variables = files[0].error ? [] : Object.keys(data);
	const unportableKeys = variables.filter((key) => !isPortable(formatVariable(data[key])));
	const reservedKeys = variables.filter(isReserved);
	const Choice = ({ title, extension, text }, close) =>
		Button({ icon: "download", onclick: () => close(download(`${name}.${extension}`, text)) }, title);
	openDialog("Download", (close) =>
		h(
			"div",
			{ class: "stack tight" },
			h("p", null, "The file has the values in plain text."),
			h(
				"div",
				{ class: "actions" },
				files.map((file) => !file.error && Choice(file, close)),
			),
			files.map(({ error }) => error && Notice("info", error)),
			reservedKeys.length > 0 && Notice("warning", `${RESERVED_NOTE} ${reservedKeys.join(", ")}.`),
			unportableKeys.length > 0 && Notice("warning", `${UNPORTABLE_NOTE} ${unportableKeys.join(", ")}.`),
		),
	);
}
