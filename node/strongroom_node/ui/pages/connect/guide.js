// The frame of a guided connection: its steps, and the text that the user pastes on the other side.

import { Button } from "../../components/basics.js";
import { DropZone, download, FileButton } from "../../components/files.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { CodeBlock, Page } from "../../components/page.js";
import { Steps } from "../../components/steps.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { BASE } from "./connections.js";

/** @import { Content } from "../../render.js" */
/**
 * One step. Its button has the text `action`, runs `submit`, and opens the next step unless that throws. The last step
 * stays open, and `result` is drawn below its buttons.
 * @typedef {{title: string, view: () => Content, action?: string, submit?: () => unknown, result?: () => Content}} Step
 */

/**
 * Return the view of a guide. The user can go back from every step, so a `submit` must be repeatable (see resources.js).
 * @param {any} page
 * @param {{title: string, summary: string}} connection
 * @param {Step[]} steps
 */
export function createGuide(page, { title, summary }, steps) {
	const state = { index: 0, error: null, isBusy: false };
	const isLast = () => state.index === steps.length - 1;
	function openStep(index) {
		Object.assign(state, { index, error: null });
		scrollTo(0, 0);
		document.querySelector("h1")?.focus();
	}
	async function submit() {
		const index = state.index;
		await steps[index].submit?.();
		if (!isLast() && state.index === index) openStep(index + 1);
	}
	page.guard(() => !isLast() && page.hasInput);
	return () => {
		const step = steps[state.index];
		const others = [
			state.index > 0 && Button({ busy: state.isBusy, onclick: () => openStep(state.index - 1) }, "Back"),
			(isLast() || state.index === 0) && Button({ href: link(BASE) }, isLast() ? "Done" : "Cancel"),
		];
		const titles = steps.map((each) => each.title);
		return Page(
			{ title, summary },
			Steps(titles, state.index),
			h(
				"div",
				{ class: "stack guide", key: state.index },
				JobForm({ state, action: step.action ?? "Continue", submit, others }, step.view()),
				step.result?.(),
			),
		);
	};
}

/**
 * Draw text to paste elsewhere, with a button that copies it. With `file`, it can also be downloaded under that name.
 * @param {{title: string, text: string, help?: Content, file?: string}} options
 */
export const Snippet = ({ title, text, help, file }) =>
	h(
		"div",
		{ class: "field snippet" },
		h(
			"div",
			{ class: "title" },
			h("strong", null, title),
			file && Button({ kind: "quiet", icon: "download", onclick: () => download(file, text) }, `Download ${file}`),
		),
		CodeBlock(text.trimEnd(), title, { tabindex: 0 }), // so that the keyboard can scroll it
		help && h("p", { class: "help" }, help),
	);

/**
 * Draw a field for PEM certificates in `state[name]`, which can be pasted, dropped or chosen as a file.
 * @param {any} state
 * @param {string} name
 * @param {string} label
 */
export function CertificateField(state, name, label, options = {}) {
	const onfile = (text) => (state[name] = text);
	const placeholder = "Paste the PEM text, or drop a file here";
	const area = TextField(state, name, label, { tag: "textarea", rows: 2, class: "mono pem", placeholder, ...options });
	return h("div", { key: name }, DropZone({ onfile }, area, FileButton({ onfile, label: `Choose a file: ${label}` })));
}

/** Draw the field for a name that the guide derives unless `state.name` is set. Derived names can collide. */
export const OptionalNameField = (state, label) =>
	TextField(state, "name", label, {
		placeholder: "Derived from the fields above",
		help: "Only if that name is taken.",
	});

/** Return an issuer's URL from what people copy: its host, its URL, or the URL of its discovery document. */
export function parseIssuer(/** @type {string} */ text) {
	const address = text.trim().replace(/\/(\.well-known\/.*)?$/, "");
	return address.includes("://") ? address : `https://${address}`;
}

/**
 * Return the certificates in pasted text, or "" if it is blank. Everything else, such as a private key, is dropped.
 * @param {string | undefined} text
 * @param {string} label
 */
export function extractCertificates(text, label) {
	if (!text?.trim()) return "";
	const blocks = text.match(/-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----/g);
	if (!blocks) throw new Error(`${label} must be PEM text that starts with -----BEGIN CERTIFICATE-----.`);
	return `${blocks.join("\n").replace(/\s*[\r\n]\s*/g, "\n")}\n`;
}
