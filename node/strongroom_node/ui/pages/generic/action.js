// The page of an action: a form, with the response below it. Nothing is sent until the user submits the form.

import { loadCapabilities, send } from "../../api.js";
import { confirmAction } from "../../components/dialog.js";
import { createForm } from "../../components/form.js";
import { Failure, Page, Section } from "../../components/page.js";
import { Result } from "../../components/record.js";
import { maskAll } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { announce } from "../../components/status.js";
import { OPERATIONS } from "../../copy_as.js";
import { fillTemplate } from "../../openapi.js";
import { h } from "../../render.js";
import { confirmKeyChange } from "../transit/change_effects.js";
import { buildCrumbs, holdSecrets, isAllowed, listSecrets } from "./common.js";
import { navigate } from "./routes.js";
import { formatButton, formatTitle } from "./titles.js";

// Vault's names for operations that destroy something or cannot be reverted.
const IRREVERSIBLE = /\b(revoke|destroy|trim|tidy(?!-)|merge|batch-delete|rotate-root|replace)\b/;

// A read and a write with different fields are two operations, such as generating and validating a TOTP code.
const hasTwoOperations = ({ canRead, fields, queryFields }) =>
	canRead && fields.length > 0 && !queryFields.some((query) => fields.some(({ name }) => name === query.name));

const listMethods = ({ canRead, canWrite }) =>
	canRead || canWrite ? [canRead && "GET", canWrite && "POST"].filter(Boolean) : ["DELETE"];

export async function openAction(page) {
	const { endpoint, values, mount, path } = page;
	const open = endpoint.parameters.filter(({ name }) => !values[name]);
	const title = formatTitle(endpoint, mount.path);
	const header = {
		title,
		summary: endpoint.description !== `${title}.` && endpoint.description,
		crumbs: buildCrumbs(page),
	};
	if (endpoint.type === "list") {
		const form = createForm({
			fields: open,
			submit: (changes) => navigate(`${fillTemplate(path.replace(/\/$/, ""), changes)}/`),
		});
		return () => Page(header, form.view({ text: "List" }));
	}
	const can = await loadCapabilities([path]);
	const methods = listMethods(endpoint);
	const allowed = methods.filter((method) => open.length || isAllowed(can, endpoint, path, OPERATIONS[method]));
	if (!allowed.length) return () => Page(header, Failure({ status: 403, request: { method: methods[0], path } }));
	const state = { response: null, count: 0, once: createShownOnce(page) };
	// Of two methods for one operation, the write is better: its fields are not in the URL.
	const operations = (hasTwoOperations(endpoint) ? allowed : allowed.slice(-1)).map((method) =>
		createOperation(page, method, open, state),
	);
	const requests = () => operations.map((operation) => operation.describe());
	return () =>
		Page(
			{ ...header, requests },
			operations.map((operation, index) => operation.view(index)),
			state.response &&
				h(
					"div",
					{ key: state.count, oncreate: (element) => element.scrollIntoView({ block: "nearest" }) },
					Section({ title: "Result" }, state.once.view(), Result(state.response, endpoint.responseFields)),
				),
		);
}

function createOperation({ endpoint, values, mount, draft }, method, open, state) {
	const inputs = { GET: endpoint.queryFields.filter((field) => !field.isSecret), POST: endpoint.fields, DELETE: [] }[
		method
	];
	const isIrreversible = method === "DELETE" || IRREVERSIBLE.test(endpoint.template.slice(mount.path.length));
	const text = method === "GET" && hasTwoOperations(endpoint) ? "Read" : formatButton(endpoint);
	function buildRequest(changes) {
		const fields = Object.fromEntries(
			Object.entries(changes).filter(([key]) => !open.some(({ name }) => name === key)),
		);
		return {
			label: text,
			method,
			path: fillTemplate(endpoint.template, { ...changes, ...values }),
			sudo: endpoint.needsSudo,
			secrets: listSecrets(inputs).filter((name) => name in fields),
			[method === "POST" ? "body" : "query"]: fields,
		};
	}
	async function submit(changes) {
		const request = buildRequest(changes);
		const title = `${formatTitle(endpoint, mount.path)}?`;
		const confirmation = {
			title,
			text: `${endpoint.description} (${request.path})`,
			action: text,
			name: request.path.split("/").at(-1),
			run() {},
		};
		if (!(await state.once.confirmDiscard())) return;
		if (isIrreversible && !(await confirmAction(confirmation))) return;
		if (!(await confirmKeyChange(mount, request))) return;
		state.response = null;
		const response = await send({ ...request, isExact: true }); // an unwrapped secret has any numbers
		if (!response) throw new Error(`Nothing exists at ${request.path}.`);
		maskAll();
		Object.assign(state, { response, count: state.count + 1 });
		holdSecrets(state.once, endpoint, response);
		announce(`${formatTitle(endpoint, mount.path)}: completed.`);
	}
	const form = createForm({
		fields: [...open, ...inputs],
		draft,
		submit,
		id: method.toLowerCase(),
		topics: endpoint.topics,
	});
	return {
		describe: () => buildRequest(form.readChanges()),
		view: (index) => form.view({ text, kind: isIrreversible ? "danger" : index ? "" : "primary" }),
	};
}
