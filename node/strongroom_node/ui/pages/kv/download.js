// Save a secret as a file.

import { Button, Notice } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { download } from "../../components/files.js";
import { h } from "../../render.js";
import { FORMATS } from "./formats/index.js";

const LINE_BREAK_NOTE =
	"In .env, a line break is written as \\n. Docker Compose and dotenv libraries decode it; a shell does not.";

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
	const hasLineBreak = Object.values(data).some((value) => typeof value === "string" && /[\n\r]/.test(value));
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
			hasLineBreak && !files[0].error && h("p", { class: "help" }, LINE_BREAK_NOTE),
		),
	);
}
