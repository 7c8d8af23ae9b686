// Try a key's operations. A result fills the input of the operation that reverses or checks it.

import { send } from "../../api.js";
import { Button, Field, Notice } from "../../components/basics.js";
import { DropZone, FileButton } from "../../components/files.js";
import { JobForm, SelectField, TextField } from "../../components/job_form.js";
import { Value } from "../../components/record.js";
import { maskAll, SecretValue } from "../../components/secret_value.js";
import { Properties } from "../../components/table.js";
import { decodeBase64, encodeBase64 } from "../../field_values.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { buildOutputFile, DownloadButton, FileName, readInputFile } from "./files.js";
import { ALGORITHMS, INPUTS } from "./operations.js";

// An HMAC does not depend on the context.
const needsContext = (key, operation) =>
	key.derived && !operation.hasNoContext && (operation.path !== "verify" || key.supports_signing);

function Output([field, label], { data, source }) {
	if (label === "Data key") return [`${label}, in base64`, SecretValue("data key", data[field])];
	if (field !== "plaintext" && field !== "ciphertext") return [label, Value(label.toLowerCase(), data[field], {})];
	const file = buildOutputFile(field, data[field], source);
	const Row = (title, value) => [title, h("div", { class: "value" }, value, DownloadButton(field, file))];
	if (source) return Row(label, FileName(file)); // it may have many megabytes
	if (field === "ciphertext") return Row(label, Value(label.toLowerCase(), data[field], {}));
	const text = decodeBase64(data[field]);
	return Row(text === null ? `${label}, in base64` : label, SecretValue("plaintext", text ?? data[field]));
}

function Verdict({ data, body, isSignature }) {
	const kind = body.hmac ? `this ${body.hash_algorithm} HMAC` : "this signature";
	if (data.valid) return Notice("ok", `Valid: this key produced ${kind} for this message.`);
	const hint = "A signature with another hash, padding or encoding than the default needs All options.";
	return Notice("warning", "Not valid for this message and this key. ", isSignature && hint);
}

const Outcome = ({ outputs }, result) =>
	outputs.length ? Properties(outputs.map((output) => Output(output, result))) : Verdict(result);

function Input(state, name) {
	const { label, placeholder, isData } = INPUTS[name];
	function setFile(file) {
		state.files[name] = file;
		discardResult(state);
	}
	const reader = { isBinary: true, onfile: async (_, file) => setFile(await readInputFile(file, isData)) };
	const noun = label[0].toLowerCase() + label.slice(1);
	if (state.files[name]) {
		const remove = Button({
			kind: "quiet",
			icon: "close",
			label: `Remove the file of the ${noun}`,
			onclick: () => setFile(null),
		});
		const row = h("div", { class: "row" }, FileName(state.files[name]), remove);
		return h("div", { key: `file-${name}`, class: "stack tight" }, h("strong", null, label), row);
	}
	const options = { tag: "textarea", rows: 3, class: "mono transit-input", placeholder, required: !isData };
	const onchange = (event) => (state.isBase64 = event.target.checked);
	return [
		DropZone(
			reader,
			TextField(state, name, label, options),
			FileButton({ ...reader, label: `Choose a file for the ${noun}` }),
		),
		isData &&
			Field({ id: "is-base64", type: "checkbox", label: "This is already base64", checked: state.isBase64, onchange }),
	];
}

function Inputs(state, key) {
	const { operation } = state;
	return [
		operation.help && h("p", { class: "muted" }, operation.help),
		operation.inputs.map((name) => Input(state, name)),
		operation.hasAlgorithm && SelectField(state, "algorithm", "Algorithm", ALGORITHMS),
		needsContext(key, operation) &&
			TextField(state, "context", "Context", {
				required: true,
				help: "The text from which the key is derived, such as a tenant's name.",
			}),
	];
}

/** A result must not stay beside inputs that it is not about, even if it arrives after their change. */
function discardResult(state) {
	state.result = null;
	state.revision++;
}

/** Put a result into the inputs that reverse or check it. That of a file stays a file. */
function fillInputs(state, { outputs }, { data, source }) {
	for (const [field, , input] of outputs.filter(([, , name]) => name)) {
		const isFile = source && field === "ciphertext";
		state.files[input] = isFile ? buildOutputFile(field, data[field], source) : null;
		state[input] = isFile ? "" : data[field];
	}
}

/** Create the workbench for `operations`. `getKey` returns the key's current data, and `formatPath` an operation's path. */
export function createWorkbench({ operations, getKey, formatPath }) {
	const settings = { isBase64: false, context: "", algorithm: "sha2-256" };
	const state = { operation: operations[0], ...settings, files: {}, revision: 0, result: null, error: null };
	function listRequests() {
		const { operation } = state;
		const context = needsContext(getKey(), operation) ? { context: encodeBase64(state.context) } : {};
		return operation.listBodies(state, getKey()).map((fields) => {
			const body = "hmac" in fields ? fields : { ...fields, ...context };
			const secrets = ["plaintext", "input"].filter((name) => name in body);
			return { label: operation.title, method: "POST", path: formatPath(operation), body, secrets };
		});
	}
	async function submit() {
		discardResult(state);
		const { operation, revision } = state;
		const source = state.files[operation.inputs[0]];
		const requests = listRequests();
		/** @type {any} */
		let result;
		for (const request of requests) {
			const { data } = await send(request);
			result = { data, source, body: request.body, isSignature: "signature" in requests[0].body };
			if (data.valid) break;
		}
		if (state.revision !== revision) return;
		maskAll();
		fillInputs(state, operation, result);
		if (state.operation === operation) state.result = result;
	}
	function Choice(operation) {
		const onclick = () => Object.assign(state, { operation, result: null, error: null });
		return h("button", { type: "button", "aria-pressed": operation === state.operation, onclick }, operation.title);
	}
	const AllOptions = () =>
		Button({ kind: "quiet", href: link(formatPath(state.operation), { view: "all" }) }, "All options");
	const Form = ({ action, fileAction, inputs }) =>
		JobForm(
			{ state, action: (state.files[inputs[0]] && fileAction) || action, submit, others: AllOptions() },
			Inputs(state, getKey()),
		);
	const view = () =>
		h(
			"section",
			{ class: "stack tight transit-workbench", "aria-label": "Workbench", oninput: () => discardResult(state) },
			h("div", { class: "transit-choices", role: "group", "aria-label": "Operation" }, operations.map(Choice)),
			Form(state.operation),
			h("div", { class: "stack tight", "aria-live": "polite" }, state.result && Outcome(state.operation, state.result)),
		);
	return { view, buildRequest: () => listRequests()[0] };
}
