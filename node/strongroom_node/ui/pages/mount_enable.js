// Enable a secrets engine or an auth method.

import { loadCapabilities, read, send } from "../api.js";
import { catalog, findIcon, refreshMounts } from "../catalog.js";
import { Button, Icon } from "../components/basics.js";
import { createForm } from "../components/form.js";
import { Page } from "../components/page.js";
import { announce } from "../components/status.js";
import { h } from "../render.js";
import { link, navigate } from "../router.js";
import { PRESELECTED_TYPES } from "./login.js";

const ENGINES = {
	"kv-v2": ["Key/value", "Static secrets, with versions and undo."],
	pki: ["PKI", "A CA that issues X.509 certificates."],
	"pki-external-ca": ["Public certificates", "Order and renew certificates from an ACME CA."],
	transit: ["Transit", "Encrypt and sign data with keys that stay here."],
	database: ["Database", "Short-lived database users, and rotated passwords."],
	ssh: ["SSH", "Signed SSH keys and one-time passwords."],
	aws: ["AWS", "Short-lived IAM and STS credentials."],
	azure: ["Azure", "Short-lived service principals."],
	gcp: ["GCP", "Short-lived tokens and keys."],
	totp: ["TOTP", "Generate and validate one-time codes."],
	ldap: ["LDAP", "Directory accounts and passwords."],
	kubernetes: ["Kubernetes", "Service account tokens."],
	rabbitmq: ["RabbitMQ", "Short-lived RabbitMQ users."],
	consul: ["Consul", "Short-lived Consul tokens."],
	nomad: ["Nomad", "Short-lived Nomad tokens."],
	"kv-v1": ["Key/value, version 1", "Static secrets without versions."],
};
const METHODS = {
	userpass: ["Username and password", "Users that are stored here."],
	oidc: ["OIDC", "Single sign-on in the browser."],
	ldap: ["LDAP", "Users and groups of a directory."],
	approle: ["AppRole", "Applications with a role ID and a secret ID."],
	kubernetes: ["Kubernetes", "Pods with a service account token."],
	jwt: ["JWT", "CI jobs and workloads with a signed token."],
	cert: ["TLS certificate", "Clients with a certificate."],
	aws: ["AWS", "IAM principals and EC2 instances."],
	azure: ["Azure", "Managed identities."],
	gcp: ["GCP", "Service accounts and instances."],
	github: ["GitHub", "Members of an organization."],
	okta: ["Okta", "Users of an Okta organization."],
	radius: ["RADIUS", "Users of a RADIUS server."],
};
const CATALOG = "sys/plugins/catalog";

async function listTypes(isAuth) {
	const types = { ...(isAuth ? METHODS : ENGINES) };
	const plugins = (await loadCapabilities([CATALOG]))(CATALOG, "read") ? await read(CATALOG).catch(() => null) : null;
	for (const name of plugins?.[isAuth ? "auth" : "secret"] ?? []) {
		if (!["kv", "generic", "cubbyhole", "identity", "token"].includes(name))
			types[name] ??= [name, "An installed plugin."];
	}
	return types;
}

export default async function openEnable(page) {
	const isAuth = page.path === "sys/auth";
	const types = await listTypes(isAuth);
	const { type } = page.query;
	if (Object.hasOwn(types, type)) return openForm(page, isAuth, type, types[type]);
	return () =>
		Page(
			{ title: isAuth ? "Enable an auth method" : "Enable a secrets engine" },
			h(
				"ul",
				{ class: "cards" },
				Object.entries(types).map(([name, [title, description]]) =>
					h(
						"li",
						null,
						h(
							"a",
							{ class: "card", href: link(page.path, { type: name, for: page.query.for }) },
							h("span", { class: "tile" }, Icon(findIcon(name.split("-")[0], isAuth))),
							h("div", null, h("strong", null, title), h("p", { class: "help" }, description)),
						),
					),
				),
			),
		);
}

function suggestPath(name, isAuth) {
	const isUsed = (path) => catalog.mounts.some((mount) => mount.path.startsWith(`${isAuth ? "auth/" : ""}${path}/`));
	let path = name;
	for (let number = 2; isUsed(path); number++) path = `${name}-${number}`;
	return path;
}

function openForm(page, isAuth, type, [title, summary]) {
	const values = { path: suggestPath(type.split("-")[0], isAuth), listed: isAuth && PRESELECTED_TYPES.includes(type) };
	const fields = [
		{
			name: "path",
			type: "string",
			required: true,
			isParameter: true,
			description: "The first part of every path in the mount.",
		},
		{ name: "description", type: "string" },
		{ name: "default_lease_ttl", type: "integer", format: "seconds", description: "Empty means the server's default." },
		{ name: "max_lease_ttl", type: "integer", format: "seconds", description: "Empty means the server's maximum." },
		isAuth && { name: "listed", type: "boolean", label: "Offer on the login page" },
	].filter(Boolean);
	function buildRequest(changes) {
		const { path: typed, description, listed, ...ttls } = { ...values, ...changes };
		const path = typed.trim().replace(/^\/|\/$/g, "");
		const config = { ...ttls, ...(listed && { listing_visibility: "unauth" }) };
		const flags = Object.entries({ path, description, ...config })
			.filter(([, value]) => value)
			.map(([name, value]) => `-${name.replaceAll("_", "-")}=${value}`);
		return {
			label: "Enable",
			method: "POST",
			path: `${page.path}/${path}`,
			body: { type, description, config },
			sudo: isAuth,
			cli: [isAuth ? "auth" : "secrets", "enable", ...flags, type],
			mountPath: `${isAuth ? "auth/" : ""}${path}/`,
		};
	}
	async function submit(changes) {
		const request = buildRequest(changes);
		await send(request);
		await refreshMounts();
		announce(`Enabled ${request.mountPath}.`);
		// Every other auth method must be configured before a person can use it.
		if (page.query.for === "person" && type === "userpass") navigate("identity/entity", { mount: request.mountPath });
		else navigate(request.mountPath);
	}
	const form = createForm({ fields, values, submit });
	return () =>
		Page(
			{ title: `Enable ${title}`, summary, requests: () => [buildRequest(form.readChanges())] },
			form.view({ text: "Enable" }, Button({ href: link(page.path, { for: page.query.for }) }, "Back")),
		);
}
