// Try a key's operations. A result fills the input of the operation that reverses or checks it.

import { send } from "../../api.js";
import { Button, Field, Notice } from "../../components/basics.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { Value } from "../../components/record.js";
import { maskAll, SecretValue } from "../../components/secret_value.js";
import { Properties } from "../../components/table.js";
import { decodeBase64, encodeBase64 } from "../../field_values.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { INPUTS } from "./operations.js";

// An HMAC does not depend on the context.
const needsContext = (key, operation) =>
	key.derived && !operation.hasNoContext && (operation.path !== "verify" || key.supports_signing);

function Output([field, label], data) {
	if (field !== "plaintext") return [label, Value(label.toLowerCase(), data[field], {})];
	const text = label === "Plaintext" ? decodeBase64(data[field]) : null;
	return text === null
		? [`${label}, in base64`, SecretValue(label.toLowerCase(), data[field])]
		: [label, SecretValue("plaintext", text)];
}

function Outcome({ outputs }, { data }) {
	const verdict = data.valid
		? Notice("ok", "Valid: this key produced it for this message.")
		: Notice("warning", "Not valid for this message and this key.");
	return outputs.length ? Properties(outputs.map((output) => Output(output, data))) : verdict;
}

function Inputs(state, key) {
	const { operation } = state;
	const onchange = (event) => (state.isBase64 = event.target.checked);
	function Input(name) {
		const { label, placeholder, isData } = INPUTS[name];
		return [
			TextField(state, name, label, {
				tag: "textarea",
				rows: 3,
				class: "mono transit-input",
				placeholder,
				required: !isData,
			}),
			isData &&
				Field({
					id: "is-base64",
					type: "checkbox",
					label: "This is already base64",
					checked: state.isBase64,
					onchange,
				}),
		];
	}
	return [
		operation.help && h("p", { class: "muted" }, operation.help),
		operation.inputs.map(Input),
		needsContext(key, operation) &&
			TextField(state, "context", "Context", {
				required: true,
				help: "The text from which the key is derived, such as a tenant's name.",
			}),
	];
}

/** Create the workbench for `operations`. `getKey` returns the key's current data, and `formatPath` an operation's path. */
export function createWorkbench({ operations, getKey, formatPath }) {
	const state = { operation: operations[0], isBase64: false, context: "", response: null, error: null };
	function buildRequest() {
		const { operation } = state;
		const context = needsContext(getKey(), operation) ? { context: encodeBase64(state.context) } : {};
		const body = { ...operation.buildBody(state, getKey()), ...context };
		const secrets = ["plaintext", "input"].filter((name) => name in body);
		return { label: operation.title, method: "POST", path: formatPath(operation), body, secrets };
	}
	async function submit() {
		const { operation } = state;
		state.response = null;
		const response = await send(buildRequest());
		maskAll();
		for (const [field, , input] of operation.outputs) if (input) state[input] = response.data[field];
		if (state.operation === operation) state.response = response;
	}
	function Choice(operation) {
		const onclick = () => Object.assign(state, { operation, response: null, error: null });
		return h("button", { type: "button", "aria-pressed": operation === state.operation, onclick }, operation.title);
	}
	const AllOptions = () =>
		Button({ kind: "quiet", href: link(formatPath(state.operation), { view: "all" }) }, "All options");
	// A verdict must not stay beside inputs that it is not about.
	const oninput = () => "valid" in (state.response?.data ?? {}) && (state.response = null);
	const view = () =>
		h(
			"section",
			{ class: "stack tight transit-workbench", "aria-label": "Workbench", oninput },
			h("div", { class: "transit-choices", role: "group", "aria-label": "Operation" }, operations.map(Choice)),
			JobForm({ state, action: state.operation.action, submit, others: AllOptions() }, Inputs(state, getKey())),
			h(
				"div",
				{ class: "stack tight", "aria-live": "polite" },
				state.response && Outcome(state.operation, state.response),
			),
		);
	return { view, buildRequest };
}
