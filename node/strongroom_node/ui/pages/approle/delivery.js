// The three files that an application's agent needs: the role ID, a wrapped secret ID and the configuration.

import { read, send } from "../../api.js";
import { Button } from "../../components/basics.js";
import { download } from "../../components/files.js";
import { CodeBlock, Section, Time } from "../../components/page.js";
import { SecretValue } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { Properties } from "../../components/table.js";
import { formatCLI } from "../../copy_as.js";
import { h } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { formatAgentConfig } from "./agent_config.js";

const WRAP_SECONDS = 900; // enough to copy three files to a host by hand

export const listRolePaths = (path) => [path, `${path}/role-id`, `${path}/secret-id`];
export const canDeliver = (can, path) => can(`${path}/role-id`, "read") && can(`${path}/secret-id`, "update");

/** Create the section. It is empty until `generate(role, secret)` has created a secret ID. */
export function createDelivery(page) {
	const once = createShownOnce(page);
	const mountPath = page.mount.path;
	let files = null;
	async function generate(role, secret) {
		if (!(await once.confirmDiscard())) return;
		const path = `${mountPath}role/${role}`;
		const { role_id: roleID } = await read(`${path}/role-id`);
		const { wrap_info: wrapped } = await send({
			method: "POST",
			path: `${path}/secret-id`,
			body: {},
			wrapTTL: WRAP_SECONDS,
		});
		const config = formatAgentConfig({
			address: location.origin,
			namespace: currentNamespace(),
			mountPath,
			role,
			secret,
		});
		files = {
			roleID,
			token: wrapped.token,
			expiresAt: Date.now() + wrapped.ttl * 1000,
			config,
			login: formatLogin(mountPath),
		};
		once.hold("wrapped secret ID", wrapped.token);
	}
	return { generate, view: () => files && [once.view(), Files(files)] };
}

// The wrapping token works once, so the secret ID goes to a file that only its owner can read.
function formatLogin(mountPath) {
	const format = (...cli) => formatCLI({ cli }, currentNamespace());
	return [
		`(umask 077; VAULT_TOKEN="$(cat secret-id)" ${format("unwrap", "-field", "secret_id")} > unwrapped-id)`,
		format("write", `${mountPath}login`, "role_id=@role-id", "secret_id=@unwrapped-id"),
	].join("\n");
}

const Download = (name, text) =>
	Button({ kind: "quiet", icon: "download", label: `Download ${name}`, onclick: () => download(name, text) });
const File = (name, what, text) => [
	h("code", null, name),
	h("div", { class: "value" }, SecretValue(what, text), Download(name, text)),
];

const Files = ({ roleID, token, expiresAt, config, login }) => [
	Section(
		{ title: "1. Put the credentials on the application's host" },
		Properties([File("role-id", "role ID", roleID), File("secret-id", "wrapped secret ID", token)]),
		h(
			"p",
			{ class: "muted" },
			"The secret ID is wrapped in a token that works once, and expires ",
			Time(expiresAt),
			". The agent keeps it only in memory, so each start needs a new one.",
		),
	),
	Section(
		{ title: "2. Save agent.hcl beside them", actions: Download("agent.hcl", config) },
		CodeBlock(config, "the configuration"),
	),
	Section({ title: "3. Start the agent there" }, CodeBlock("strongroom agent -config=agent.hcl", "the command")),
	Section(
		{ title: "Or log in without the agent" },
		h("p", { class: "muted" }, "A login rejects the wrapped secret ID. Unwrap it first:"),
		CodeBlock(login, "the login commands"),
	),
];
