// Connect an application: create its policy and role, deliver its credentials, and test it.

import { catalog } from "../../catalog.js";
import { createDuration } from "../../components/duration.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { h } from "../../render.js";
import { createAccess } from "../connect/access.js";
import { createGuide } from "../connect/guide.js";
import { createSaver, ensureMount, parseName } from "../connect/resources.js";
import { TestResult } from "../connect/result.js";
import { createDelivery } from "./delivery.js";
import { testApplication } from "./diagnosis.js";

function createRoleStep(page, delivery) {
	const mounts = catalog.mounts.filter(({ type }) => type === "approle").map(({ path }) => path);
	const selected = mounts.find((path) => path === `auth/${page.query.mount}/`);
	const state = { name: "", mount: selected ?? mounts[0] ?? "auth/approle/" };
	const access = createAccess();
	const save = createSaver();
	const tokenTTL = createDuration({
		id: "token-ttl",
		label: "Token TTL",
		value: "1h",
		help: "The agent renews the token.",
	});
	const maxTTL = createDuration({
		id: "token-max-ttl",
		label: "Maximum token TTL",
		value: "24h",
		help: "Then the agent logs in again. Until then, a token outlives its secret ID.",
	});
	const secretTTL = createDuration({
		id: "secret-id-ttl",
		label: "Secret ID TTL",
		placeholder: "No expiry",
		help: "After this time, the agent needs a new secret ID for its next login.",
	});
	async function submit() {
		const name = parseName(state.name, "The name");
		const { secret, resource, policies } = await access.describe(name);
		const body = {
			token_policies: policies,
			token_ttl: tokenTTL.value || 0,
			token_max_ttl: maxTTL.value || 0,
			secret_id_ttl: secretTTL.value || 0,
		};
		await ensureMount(state.mount, ["approle"]);
		await save([resource, { what: `role ${name}`, path: `${state.mount}role/${name}`, body }]);
		await delivery.generate(state.mount, name, secret);
	}
	const view = () => [
		TextField(state, "name", "Name", {
			required: true,
			placeholder: "orders",
			help: "The role and its policy are named after it.",
		}),
		mounts.length > 1 && SelectField(state, "mount", "Auth method", mounts),
		access.view(),
		h(
			"details",
			null,
			h("summary", null, "Lifetimes"),
			h("div", { class: "fields" }, tokenTTL.view(), maxTTL.view(), secretTTL.view()),
		),
	];
	return { title: "Access", action: "Create role", view, submit };
}

export default async function openConnect(page, connection) {
	const delivery = createDelivery(page);
	const test = { output: "", outcome: null };
	const outputOptions = { tag: "textarea", rows: 3, class: "mono", help: "It stays in this browser." };
	return createGuide(page, connection, [
		createRoleStep(page, delivery),
		{ title: "Host", view: delivery.Settings, submit: delivery.readServer },
		{ title: "Files", view: delivery.view, submit: () => Object.assign(test, { output: "", outcome: null }) },
		{
			title: "Test",
			action: "Run the test",
			view: () => [
				h("p", null, "The test checks that the host has reached this server, and then logs in with the role."),
				TextField(test, "output", "Output of a command that failed, if any", outputOptions),
			],
			async submit() {
				test.outcome = null;
				test.outcome = await testApplication(delivery.credentials, test.output);
			},
			result: () => TestResult(test.outcome),
		},
	]);
}
