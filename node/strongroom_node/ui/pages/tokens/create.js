// Create a token, and show it once.

import { loadCapabilities, read, write } from "../../api.js";
import { Button, Field, Notice } from "../../components/basics.js";
import { createDuration } from "../../components/duration.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { Page } from "../../components/page.js";
import { createPicker, References } from "../../components/picker.js";
import { SecretValue } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { Properties } from "../../components/table.js";
import { formatSpan } from "../../format.js";
import { POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { BASE } from "./token.js";

const CHILD = `${BASE}create`;
const ORPHAN = `${BASE}create-orphan`;
const PARENT_NOTE = "The token is revoked when yours expires or is revoked, which a logout can do.";

// As in Vault, a child token keeps its creator's entity. An orphan has none.
function IdentityNotice({ identity_policies: policies }) {
	const text = "The token acts as you. Whatever you choose, it also has all policies of your identity and its groups";
	return policies?.length
		? Notice("warning", `${text}, currently: `, References(POLICIES, policies))
		: Notice("info", `${text}, including later ones and those in other namespaces.`);
}

const Created = ({ auth }, creator) => [
	auth.entity_id && IdentityNotice(creator),
	Properties([
		["Token", SecretValue("token", auth.client_token)],
		["Policies", References(POLICIES, auth.policies)],
		["Expires", auth.lease_duration ? `In ${formatSpan(auth.lease_duration)}` : "Never"],
		["Accessor", h("code", null, auth.accessor)],
	]),
	!auth.orphan && h("p", { class: "muted" }, PARENT_NOTE),
	h("div", { class: "actions" }, Button({ href: link(BASE) }, "Done")),
];

export async function openCreate(page) {
	const canOrphan = (await loadCapabilities([ORPHAN]))(ORPHAN, "update");
	// The session has the policies from the time of the login.
	const creator = await read(`${BASE}lookup-self`);
	const state = { name: "", isOrphan: false, response: null };
	const once = createShownOnce(page);
	const help = "The token also gets the default policy.";
	const policies = createPicker({ id: "token-policies", label: "Policies", source: POLICIES, help });
	const ttl = createDuration({ id: "token-ttl", label: "TTL", value: "8h", required: true });
	const describe = () => ({
		method: "POST",
		path: state.isOrphan ? ORPHAN : CHILD,
		// Without a policy, the token would inherit all of the caller's.
		body: {
			display_name: state.name.trim(),
			policies: policies.values.length ? policies.values : ["default"],
			ttl: ttl.value,
		},
	});
	async function submit() {
		const { path, body } = describe();
		state.response = await write(path, body);
		once.hold("token", state.response.auth.client_token);
	}
	const Form = () =>
		JobForm(
			{ state, action: "Create", submit, others: Button({ href: link(BASE) }, "Cancel") },
			TextField(state, "name", "Name", { required: true, help: "Shown in the list and in the audit log." }),
			policies.view(),
			creator.entity_id && !state.isOrphan && IdentityNotice(creator),
			ttl.view(),
			canOrphan
				? Field({
						id: "token-orphan",
						type: "checkbox",
						label: "Keep it valid after my own token ends (orphan)",
						help: !state.isOrphan && PARENT_NOTE,
						checked: state.isOrphan,
						onchange: (event) => (state.isOrphan = event.target.checked),
					})
				: h("p", { class: "help" }, PARENT_NOTE),
			h("p", { class: "help" }, h("a", { href: link(CHILD, { view: "all" }) }, "Use the form with all options")),
		);
	page.guard(() => !state.response && page.hasInput);
	return () =>
		Page(
			{ title: "Create a token", crumbs: [[BASE, BASE]], requests: () => [describe()] },
			state.response ? [once.view(), Created(state.response, creator)] : Form(),
		);
}
