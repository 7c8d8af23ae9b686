// An editor for HCL, JSON and SQL: a transparent text area over highlighted lines, so that undo, selection and screen
// readers are the browser's own.

import { tokenize } from "../highlight.js";
import { h } from "../render.js";
import { VERBATIM } from "./basics.js";

/** @import { Content } from "../render.js" */
/** @typedef {{line?: number, message: Content, tone?: string}} Problem */
/** @typedef {{from: number, options: string[]}} Completions */

const HIGHLIGHT_CHARACTERS_MAX = 50_000; // every key press redraws all tokens
const COMPLETIONS_MAX = 8;

function Lines(text, language, problems = [], Attachment = (_index) => null) {
	return tokenize(text, text.length > HIGHLIGHT_CHARACTERS_MAX ? "" : language).map((tokens, index) => {
		const problem = problems.find(({ line }) => line === index + 1);
		return h(
			"span",
			{ class: problem ? `code-line ${problem.tone ?? "danger"}` : "code-line" },
			tokens.map((token) => (token.kind ? h("span", { class: `code-${token.kind}` }, token.text) : token.text)),
			"\n",
			Attachment(index),
		);
	});
}

/**
 * Draw highlighted code with line numbers. `language` is `hcl`, `json` or `sql`.
 * @param {string} text
 * @param {string} language
 * @param {Problem[]} [problems]
 */
export const CodeView = (text, language, problems) =>
	h("div", { class: "code-editor" }, h("pre", null, Lines(text.replace(/\n$/, ""), language, problems)));

/**
 * Create an editor; read and assign its `value`. `complete(textBeforeCaret)` returns, or resolves to, the `options` that
 * may replace the text between the offset `from` and the caret. `view` takes `problems`, whose lines count from 1.
 * The text is in the document, so mount the editor only while a secret is revealed.
 * @param {{id: string, label: Content, language: string, value?: string, help?: Content, rows?: number, placeholder?: string, required?: boolean, onchange?: (value: string) => unknown, complete?: (before: string) => Completions | null | Promise<Completions | null>}} options
 * @returns {{value: string, view: (options?: {error?: Content, problems?: Problem[]}) => any}}
 */
export function createCodeEditor({ value = "", rows = 12, ...options }) {
	const editor = { ...options, value, rows, completions: null, active: 0, view: null };
	editor.view = ({ error = null, problems = [] } = {}) =>
		Editor(editor, error ? [{ message: error }, ...problems] : problems);
	return editor;
}

async function updateCompletions(editor, area) {
	const before = area.value.slice(0, area.selectionStart);
	editor.completions = null;
	const result = await Promise.resolve(editor.complete?.(before)).catch(() => null); // only a convenience
	if (!result || before !== area.value.slice(0, area.selectionStart) || document.activeElement !== area) return;
	const options = result.options.filter((option) => option !== before.slice(result.from)).slice(0, COMPLETIONS_MAX);
	editor.completions = options.length ? { from: result.from, options, line: before.split("\n").length - 1 } : null;
	editor.active = 0;
}

function acceptCompletion(editor, option) {
	const area = /** @type {HTMLTextAreaElement} */ (document.getElementById(editor.id));
	area.setSelectionRange(editor.completions.from, area.selectionStart);
	document.execCommand("insertText", false, option); // unlike assigning the value, this can be undone
}

// Tab is left alone unless completions are shown, so that the keyboard can leave the editor.
function handleKey(editor, event) {
	const options = editor.completions?.options;
	const area = event.target;
	if (event.isComposing) return;
	if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) area.form?.requestSubmit();
	else if (options && event.key === "ArrowDown") editor.active = (editor.active + 1) % options.length;
	else if (options && event.key === "ArrowUp") editor.active = (editor.active + options.length - 1) % options.length;
	else if (options && (event.key === "Enter" || event.key === "Tab")) acceptCompletion(editor, options[editor.active]);
	else if (options && event.key === "Escape") editor.completions = null;
	else if (event.key === "Enter") {
		const line = area.value.slice(0, area.selectionStart).split("\n").at(-1);
		document.execCommand("insertText", false, `\n${line.match(/^[ \t]*/)[0]}`);
	} else {
		editor.completions = null;
		return;
	}
	event.preventDefault();
}

const CompletionList = (editor) =>
	h(
		"span",
		{
			class: "picker-popup",
			id: `${editor.id}-options`,
			role: "listbox",
			"aria-label": "Completions",
			onmousedown: (event) => event.preventDefault(),
		},
		editor.completions.options.map((option, index) =>
			h(
				"span",
				{
					id: `${editor.id}-option-${index}`,
					role: "option",
					"aria-selected": index === editor.active,
					onclick: () => acceptCompletion(editor, option),
				},
				option,
			),
		),
	);

function Editor(editor, problems) {
	const { id, help, completions } = editor;
	const close = () => (editor.completions = null);
	const area = h("textarea", {
		...VERBATIM,
		id,
		value: editor.value,
		placeholder: editor.placeholder,
		required: editor.required,
		"aria-invalid": problems.some(({ tone = "danger" }) => tone === "danger") ? true : null,
		"aria-describedby": [problems.length && `${id}-error`, help && `${id}-help`].filter(Boolean).join(" ") || null,
		"aria-controls": completions && `${id}-options`,
		"aria-activedescendant": completions && `${id}-option-${editor.active}`,
		oninput({ target }) {
			editor.value = target.value;
			return Promise.all([editor.onchange?.(editor.value), updateCompletions(editor, target)]);
		},
		onkeydown: (event) => handleKey(editor, event),
		onblur: close,
		onclick: close,
	});
	const Attachment = (index) => completions?.line === index && CompletionList(editor);
	return h(
		"div",
		{ class: "field", key: id },
		h("label", { for: id }, editor.label),
		h(
			"div",
			{ class: "code-editor", style: { "--rows": editor.rows } },
			h(
				"pre",
				{ "aria-hidden": completions ? null : true },
				Lines(editor.value, editor.language, problems, Attachment),
			),
			area,
		),
		problems.length > 0 &&
			h(
				"div",
				{ id: `${id}-error`, role: "alert" },
				problems.map(({ line, message, tone = "danger" }) =>
					h("p", { class: `error code-problem ${tone}` }, line > 0 && `Line ${line}: `, message),
				),
			),
		help && h("p", { class: "help", id: `${id}-help` }, help),
	);
}
