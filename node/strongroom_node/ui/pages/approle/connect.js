// Connect an application: create its policy and role, and deliver its credentials.

import { loadCapabilities, read, remove, write } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Button, Notice } from "../../components/basics.js";
import { createDuration } from "../../components/duration.js";
import { JobForm, runWithRollback, SelectField, TextField } from "../../components/job_form.js";
import { CodeBlock, Page } from "../../components/page.js";
import { createPicker } from "../../components/picker.js";
import { POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { requireUnchanged } from "../../undo.js";
import { formatReadPolicy } from "./agent_config.js";
import { createDelivery } from "./delivery.js";

const POLICY = "sys/policies/acl/";
const ROLE_NAME = /^\w([\w.-]*\w)?$/;

export async function openConnect(page) {
	const { mount } = page;
	const canWritePolicy = (await loadCapabilities([`${POLICY}name`]))(`${POLICY}name`, "read", "update");
	const stores = catalog.mounts.filter(({ type }) => canWritePolicy && type === "kv");
	const state = { name: "", store: stores[0]?.path, path: "", isDone: false };
	const policies = createPicker({ id: "role-policies", label: "Existing policies", source: POLICIES });
	const tokenTTL = createDuration({
		id: "token-ttl",
		label: "Token TTL",
		value: "1h",
		help: "The agent renews the token.",
	});
	const secretTTL = createDuration({
		id: "secret-id-ttl",
		label: "Secret ID TTL",
		placeholder: "No expiry",
		help: "After this time, a running agent needs a new secret ID for its next login.",
	});
	const delivery = createDelivery(page);
	function describe() {
		const name = state.name.trim().toLowerCase();
		const path = state.path.trim().replace(/^\/+/, "");
		const secret = path ? { mount: stores.find((store) => store.path === state.store), path } : undefined;
		const role = {
			token_policies: [...(secret ? [name] : []), ...policies.values],
			token_ttl: tokenTTL.value || 0,
			secret_id_ttl: secretTTL.value || 0,
		};
		return { name, secret, policy: secret && formatReadPolicy(secret), role, rolePath: `${mount.path}role/${name}` };
	}
	async function submit() {
		await createApplication(describe(), delivery);
		state.isDone = true;
		scrollTo(0, 0);
	}
	page.guard(() => !state.isDone && page.hasInput);
	return () => {
		const application = describe();
		const header = { crumbs: [[mount.path, mount.path]], requests: () => listRequests(application) };
		if (state.isDone) {
			const actions = Button({ href: link(application.rolePath) }, "Open the role");
			return Page({ ...header, title: `Connect ${application.name}`, actions }, delivery.view());
		}
		return Page(
			{ ...header, title: "Connect an application" },
			JobForm(
				{ state, action: "Create role", submit, others: Button({ href: link(mount.path) }, "Cancel") },
				TextField(state, "name", "Name", { required: true, placeholder: "orders" }),
				stores.length > 0 && SecretFields(state, stores, application),
				policies.view(),
				tokenTTL.view(),
				secretTTL.view(),
			),
		);
	};
}

const SecretFields = (state, stores, { name, secret, policy }) => [
	SelectField(
		state,
		"store",
		"Secrets engine",
		stores.map(({ path }) => path),
	),
	TextField(state, "path", "Secret to read", {
		placeholder: "orders/db",
		help: "End it with a slash for a whole folder. Leave it empty to use only existing policies.",
	}),
	secret &&
		(policy
			? h(
					"div",
					{ class: "field" },
					h("p", null, `This creates the policy ${name}:`),
					CodeBlock(policy.trim(), "the policy"),
				)
			: Notice("warning", "A policy would read part of this path as a wildcard or a template.")),
];

const listRequests = ({ name, policy, role, rolePath }) => [
	{ label: "Create the role", method: "POST", path: rolePath, body: role, capabilities: ["create"] },
	policy && { label: "Create the policy", method: "POST", path: POLICY + name, body: { policy } },
	{ label: "Read the role ID", method: "GET", path: `${rolePath}/role-id` },
];

async function createApplication({ name, secret, policy, role, rolePath }, delivery) {
	if (!ROLE_NAME.test(name)) throw new Error("Use only letters, digits, dots, dashes and underscores in the name.");
	if (secret && !policy) throw new Error("Enter a path without wildcards.");
	if (!role.token_policies.length) throw new Error("Enter a secret to read, or choose a policy.");
	await requireUnchanged(() => read(rolePath), null, `The role ${name}`);
	if (policy) await requireUnchanged(() => read(POLICY + name), null, `The policy ${name}`);
	await runWithRollback(async (onFailure) => {
		if (policy) {
			await write(POLICY + name, { policy });
			onFailure("policy", () => remove(POLICY + name));
		}
		await write(rolePath, role);
		onFailure("role", () => remove(rolePath));
		await delivery.generate(name, secret);
	});
}
