// The files that an application's agent needs: the role ID, a wrapped secret ID, the CA and the configuration.

import { read, send } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { download } from "../../components/files.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { CodeBlock, Section, Time } from "../../components/page.js";
import { SecretValue } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { Properties } from "../../components/table.js";
import { h } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { CertificateField, extractCertificates, Snippet } from "../connect/guide.js";
import { formatAgentConfig, formatLogin, formatUnwrap } from "./agent_config.js";

const WRAP_SECONDS = 900; // enough to copy the files to a host by hand
const CA_LABEL = "CA certificate of this server";
const STORAGE = [
	["file", "In a file, so that the agent can restart"],
	["memory", "Only in memory: each start needs a new one"],
];

export const listRolePaths = (path) => [path, `${path}/role-id`, `${path}/secret-id`];
export const canDeliver = (can, path) => can(`${path}/role-id`, "read") && can(`${path}/secret-id`, "update");

function parseServer(state) {
	const address = state.address.trim().replace(/\/(ui\/?)?(#.*)?$/, "");
	if (!/^https?:\/\/[^\s/@]+(\/\S*)?$/.test(address))
		throw new Error("The address must be a URL that starts with https:// or http://.");
	const ca = address.startsWith("https:") ? extractCertificates(state.ca, CA_LABEL) : "";
	return { address, ca, hasCA: Boolean(ca), namespace: currentNamespace() };
}

/**
 * Create the delivery. `Settings` draws what the files depend on. `view` is empty until `generate` has created a
 * secret ID, which `credentials` then describes. With `isReplacement`, the host may have a configuration already,
 * whose templates this page does not know.
 */
export function createDelivery(page, { isReplacement = false } = {}) {
	const once = createShownOnce(page);
	const state = { address: location.origin, ca: "", storage: "file" };
	async function generate(mountPath, role, secret) {
		const path = `${mountPath}role/${role}`;
		const { role_id: roleID } = await read(`${path}/role-id`);
		const request = { method: "POST", path: `${path}/secret-id`, body: {}, wrapTTL: WRAP_SECONDS };
		const { token, ttl } = (await send(request)).wrap_info;
		delivery.credentials = { mountPath, role, secret, roleID, token, expiresAt: Date.now() + ttl * 1000 };
		once.hold("wrapped secret ID", token);
	}
	const Settings = () => [
		TextField(state, "address", "Address of this server", {
			required: true,
			help: "As the application's host reaches it. For a cluster, use its load balancer.",
		}),
		state.address.trim().startsWith("https:") &&
			CertificateField(state, "ca", CA_LABEL, { help: "Needed for a private CA that the host does not trust yet." }),
		SelectField(state, "storage", "Keep the secret ID", STORAGE),
	];
	function view() {
		if (!delivery.credentials) return null;
		try {
			return [once.view(), Files(delivery.credentials, parseServer(state), state.storage === "file", isReplacement)];
		} catch (error) {
			return Notice("warning", error.message);
		}
	}
	const delivery = {
		credentials: null,
		confirmDiscard: once.confirmDiscard,
		generate,
		readServer: () => parseServer(state),
		Settings,
		view,
	};
	return delivery;
}

const File = (name, text, content) => [
	h("code", null, name),
	h(
		"div",
		{ class: "value" },
		content,
		Button({ kind: "quiet", icon: "download", label: `Download ${name}`, onclick: () => download(name, text) }),
	),
];

function Files({ mountPath, role, secret, roleID, token, expiresAt }, server, isKept, isReplacement) {
	const config = formatAgentConfig({ server, mountPath, role, isKept, secret });
	const help = isReplacement
		? "Keep the host's agent.hcl as it is."
		: `The agent writes its token${secret ? " and secrets.json" : ""} there, and keeps ${secret ? "them" : "it"} current.`;
	const Config = () => CodeBlock(config.trimEnd(), "the configuration");
	return [
		Section(
			{ title: "1. Put these files in one directory on the application's host" },
			Properties([
				File("role-id", roleID, SecretValue("role ID", roleID)),
				File("secret-id", token, SecretValue("wrapped secret ID", token)),
				server.hasCA && File("ca.pem", server.ca, h("span", { class: "muted" }, "The CA certificate")),
				!isReplacement && File("agent.hcl", config, h("span", { class: "muted" }, "The agent's configuration")),
			]),
			h(
				"p",
				{ class: "help" },
				"The secret ID is wrapped in a token that works once, and expires ",
				Time(expiresAt),
				".",
			),
			isReplacement
				? h(
						"details",
						null,
						h("summary", null, "If the host has no agent.hcl yet"),
						h(
							"p",
							{ class: "help" },
							"This configuration writes only the token. Add a template for each file of secrets.",
						),
						Config(),
					)
				: h("details", null, h("summary", null, "Show agent.hcl"), Config()),
		),
		Section(
			{ title: "2. Run in that directory, as the application's user" },
			isKept && Snippet({ title: "Unwrap the secret ID, once", text: formatUnwrap(server) }),
			Snippet({
				title: `${isReplacement ? "Restart" : "Start"} the agent`,
				text: "strongroom agent -config=agent.hcl",
				help,
			}),
			isKept &&
				h(
					"details",
					null,
					h("summary", null, "Or log in without the agent"),
					CodeBlock(formatLogin(server, mountPath), "the login command"),
				),
		),
	];
}
