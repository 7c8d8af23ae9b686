// The second step of a mount's setup: a role with the few settings that every role needs.

import { read, send } from "../../api.js";
import { createForm } from "../../components/form.js";
import { Page } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { Steps } from "../../components/steps.js";
import { navigate } from "../../router.js";
import { requireUnchanged } from "../../undo.js";
import { SETUP_STEPS } from "./common.js";

const DAY_SECONDS = 86_400;
const VALUES = { allow_subdomains: false, allow_bare_domains: true, ttl: 30 * DAY_SECONDS, max_ttl: 90 * DAY_SECONDS };
// The server's defaults allow these, although nothing in the form would say so.
const FIXED = { key_type: "ec", allow_localhost: false, allow_wildcard_certificates: false, allow_ip_sans: false };
const FIELDS = [
	{
		name: "name",
		label: "Role name",
		type: "string",
		required: true,
		isParameter: true,
		description: "A role limits the certificates that a client can get. Policies grant access to it by this name.",
	},
	{
		name: "allowed_domains",
		type: "array",
		isCommaSeparated: true,
		required: true,
		description:
			"Such as shop.example.com, or *.example.com for all names below it. The role uses ECDSA keys. Wildcard certificates and IP addresses can be allowed later.",
	},
	{ name: "allow_bare_domains", label: "Allow the domains themselves", type: "boolean" },
	{ name: "allow_subdomains", label: "Allow their subdomains", type: "boolean" },
	{ name: "ttl", label: "Default TTL", type: "integer", format: "seconds" },
	{ name: "max_ttl", type: "integer", format: "seconds" },
];

export function openRoleSetup(page) {
	const { mount, header, can } = page;
	function buildRequest({ name = "", ...changes }) {
		const hasGlob = [changes.allowed_domains].flat().join().includes("*");
		const body = { ...FIXED, ...VALUES, ...changes, allow_glob_domains: hasGlob };
		return { label: "Create role", method: "POST", name, path: `${mount.path}roles/${name || "NAME"}`, body };
	}
	async function submit(changes) {
		const request = buildRequest(changes);
		if (can(`${mount.path}roles/{name}`, "read")) await requireUnchanged(() => read(request.path), null, request.name);
		await send({ ...request, basis: null });
		announce(`Created ${request.name}.`);
		navigate(`${mount.path}issue/${request.name}`, { view: "setup" });
	}
	const form = createForm({ fields: FIELDS, values: VALUES, submit });
	page.guard(form.isDirty);
	const requests = () => [buildRequest(form.readChanges())];
	return () => Page({ ...header, requests }, Steps(SETUP_STEPS, 1), form.view({ text: "Create role" }));
}
