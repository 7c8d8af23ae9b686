// Why a request is denied: the deciding rules, a rule that allows it, and a preview of a policy with that rule.

import { loadCapabilities, write } from "../api.js";
import { Badge, Button, Field, Notice, Options } from "../components/basics.js";
import { CodeBlock, Empty, Failure, Page, Section } from "../components/page.js";
import { createPicker } from "../components/picker.js";
import { reportErrors } from "../components/status.js";
import { Table } from "../components/table.js";
import { POLICIES as POLICY_NAMES } from "../references.js";
import { h } from "../render.js";
import { link } from "../router.js";
import { session } from "../session.js";
import { PEOPLE, readLogin } from "./people/directory.js";
import { listTargets, previewRule, Verdict } from "./policies/suggested_rule.js";

const PATH = "sys/explain";
const POLICIES = "sys/policies/acl/";
const OPERATIONS = ["read", "list", "scan", "write", "create", "update", "patch", "delete"];
// By API field: the choice, the label of its value, and the CLI's flag.
const SUBJECTS = {
	"": ["My token"],
	entity_id: ["A person or application", "Name", "entity-id"],
	policies: ["A token with these policies", "Policies, separated by commas", "policy"],
	accessor: ["A token by its accessor", "Accessor", "accessor"],
	token: ["Another token", "Token", "token-file"],
};

const splitNames = (text) => text.split(/[\s,]+/).filter(Boolean);

function buildCaller({ subject, value, entity, loginPolicies }) {
	if (subject === "entity_id") return { entity_id: entity.values[0] ?? "", policies: loginPolicies.values };
	return subject ? { [subject]: subject === "policies" ? splitNames(value) : value.trim() } : {};
}

const buildBody = (state) => ({
	path: state.path.trim().replace(/^\/?(v1\/)?/, ""),
	operation: state.operation,
	...buildCaller(state),
});

function buildRequest(state) {
	const { subject } = state;
	const body = buildBody(state);
	const flags = Object.entries(buildCaller(state)).flatMap(([field, values]) =>
		[field === "token" ? "-" : values].flat().map((value) => `-${SUBJECTS[field][2]}=${value}`),
	);
	return {
		label: "Explain",
		method: "POST",
		path: PATH,
		body,
		sudo: Boolean(subject),
		secrets: subject === "token" ? ["token"] : [],
		cli: ["policy", "explain", ...flags, body.operation, body.path || "PATH"],
	};
}

/** Return the parameters that open the page with the same caller. A token stays out of the browser's history. */
function buildQuery({ subject }, /** @type {any} */ { path, operation, entity_id: entity, policies, accessor }) {
	// An empty parameter would be omitted, which means that the policies are filled in.
	const caller = { entity, policies: policies && (policies.join(",") || ","), accessor };
	return { path, operation, ...caller, caller: subject === "token" ? subject : null };
}

async function explain(state) {
	await state.loginPoliciesLoaded;
	const body = (state.body = buildBody(state));
	const outcome = { result: null, error: null };
	if (!state.signal.aborted) history.replaceState(null, "", link(PATH, buildQuery(state, body)));
	try {
		const result = (await write(PATH, body)).data;
		const entityID = state.subject ? body.entity_id : session.token.entity_id;
		const [can, targets] = await Promise.all([
			loadCapabilities(result.policies.map((name) => POLICIES + name)),
			result.suggested_rule ? listTargets(result.policies, entityID) : [],
		]);
		Object.assign(outcome, { result, can, targets, policy: targets.find(({ entity }) => entity)?.name ?? "" });
	} catch (error) {
		outcome.error = error;
	}
	if (body === state.body) Object.assign(state, outcome);
}

async function preview(state) {
	const { body, result, signal } = state;
	const target = state.targets.find(({ name }) => name === state.policy);
	const explainWith = async (policies) => (await write(PATH, { ...body, proposed_policies: policies })).data;
	const onchange = () => signal.aborted || explain(state);
	await previewRule({ target, rule: result.suggested_rule, explainWith, onchange });
}

function Result(state) {
	const { result, can, targets } = state;
	const Policy = (name) => (can(POLICIES + name, "read") ? h("a", { href: link(POLICIES + name) }, name) : name);
	const rows = [
		...result.rules.map((rule) => ({ ...rule, effect: Badge(result.allowed ? "ok" : "danger", "Decides") })),
		...result.overridden_rules.map((rule) => ({ ...rule, effect: Badge("", "Overridden") })),
		...result.skipped_rules.map((rule) => ({
			...rule,
			effect: Badge("warning", rule.reason === "expired" ? "Expired" : "Template has no value"),
		})),
	];
	return [
		h(
			"div",
			{ class: "stack tight" },
			Verdict(result),
			result.hints.map((hint) => Notice("info", hint)),
			result.policies.length > 0 &&
				h(
					"p",
					{ class: "muted" },
					"Policies: ",
					result.policies.map((name, index) => [index > 0 && ", ", Policy(name)]),
				),
		),
		rows.length > 0 &&
			Section(
				{ title: "Matching rules" },
				Table({
					label: "Matching rules",
					rows,
					columns: [
						{ title: "Path", cell: (rule) => h("code", { title: rule.resolved_path }, rule.path) },
						{ title: "Capabilities", cell: (rule) => rule.capabilities.join(", ") },
						{ title: "Policy", cell: (rule) => [Policy(rule.policy), `, line ${rule.line}`] },
						{ title: "Effect", cell: (rule) => rule.effect },
					],
				}),
				result.overridden_rules.length > 0 &&
					h("p", { class: "help" }, "Only the most specific matching path applies."),
			),
		result.suggested_rule &&
			Section(
				{ title: "Add this rule to allow it" },
				CodeBlock(result.suggested_rule.trimEnd(), "rule"),
				targets.length
					? h(
							"form",
							{ class: "inline", onsubmit: reportErrors(() => preview(state)) },
							Field(
								{
									id: "policy",
									label: "Add it to",
									tag: "select",
									required: true,
									value: state.policy,
									onchange: (event) => (state.policy = event.target.value),
								},
								Options([["", "Choose a policy"], ...targets.map(({ name, label }) => [name, label])]),
							),
							Button({ type: "submit" }, "Preview"),
						)
					: h("p", { class: "muted" }, "Send it to someone who manages your policies."),
			),
	];
}

// An entity lacks the policies that a login adds to its token. Without them, an allowed request is explained as denied.
function createEntityPickers(state, query) {
	async function loadLoginPolicies([id]) {
		const login = id ? await readLogin(id) : null;
		if (id !== state.entity.values[0]) return;
		state.login = login;
		state.loginPolicies.values = login?.policies ?? [];
	}
	state.entity = createPicker({
		id: "entity",
		label: SUBJECTS.entity_id[1],
		source: PEOPLE,
		values: query.entity ? [query.entity] : [],
		isMultiple: false,
		required: true,
		onchange: (ids) => (state.loginPoliciesLoaded = reportErrors(loadLoginPolicies)(ids)),
	});
	state.loginPolicies = createPicker({
		id: "login-policies",
		label: "Policies from their login",
		source: POLICY_NAMES,
		values: splitNames(query.policies ?? ""),
		help: "Their own and their groups' policies always count. These are those of the user or role.",
	});
	return query.entity && !query.policies && loadLoginPolicies([query.entity]);
}

const LoginSource = ({ path }) =>
	path
		? h("p", { class: "help" }, "Filled in from ", h("a", { href: link(path) }, path), ".")
		: Notice(
				"warning",
				"No user or role of their login was found that you may read. Add its policies, or a denial can be wrong.",
			);

function Form(state, can) {
	const bind = (id, label, props, ...options) =>
		Field({ id, label, value: state[id], oninput: (event) => (state[id] = event.target.value), ...props }, options);
	// Clear the value, which would otherwise show a token as text.
	const oninput = (event) => Object.assign(state, { subject: event.target.value, value: "" });
	const isEntity = state.subject === "entity_id";
	return h(
		"form",
		{ class: "full", onsubmit: () => explain(state) },
		h(
			"div",
			{ class: "query" },
			bind("operation", "Operation", { tag: "select" }, Options(OPERATIONS)),
			bind("path", "API path", { class: "mono", required: true, placeholder: "secret/data/team/db" }),
		),
		can(PATH, "update", "sudo") &&
			h(
				"div",
				{ class: "query" },
				bind(
					"subject",
					"Caller",
					{ tag: "select", oninput },
					Options(Object.entries(SUBJECTS).map(([name, [text]]) => [name, text])),
				),
				isEntity
					? state.entity.view()
					: state.subject &&
							bind("value", SUBJECTS[state.subject][1], {
								required: true,
								type: state.subject === "token" ? "password" : "text",
							}),
			),
		isEntity && [state.loginPolicies.view(), state.login && LoginSource(state.login)],
		state.error?.status === 400 && Notice("danger", state.error.message),
		h("div", null, Button({ kind: "primary", type: "submit" }, "Explain")),
	);
}

export default async function openDenied({ query, signal }) {
	const operation = OPERATIONS.includes(query.operation) ? query.operation : "read";
	const named = { entity_id: query.entity, policies: query.policies, accessor: query.accessor, token: query.caller };
	const subject = Object.keys(named).find((name) => named[name]) ?? "";
	const state = { signal, path: query.path ?? "", operation, subject, value: query.policies ?? query.accessor ?? "" };
	await createEntityPickers(state, query);
	const [can] = await Promise.all([loadCapabilities([PATH]), state.path && subject !== "token" && explain(state)]);
	const Outcome = () =>
		state.result
			? Result(state)
			: state.error
				? state.error.status !== 400 && Failure(state.error)
				: Empty({
						icon: "help",
						title: "Why is a request denied?",
						text: "Enter its path to see the deciding rule, and a rule that would allow it.",
					});
	return () =>
		Page(
			{
				title: "Explain access",
				summary: "Evaluate a request without sending it. To include its parameters, use the CLI.",
				requests: () => [buildRequest(state)],
			},
			Form(state, can),
			h("div", { class: "stack", "aria-live": "polite" }, Outcome()),
		);
}
