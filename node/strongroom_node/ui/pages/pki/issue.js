// Issue a certificate with a role, and download it with its private key.

import { loadCapabilities, send } from "../../api.js";
import { Button, Field, Options } from "../../components/basics.js";
import { download } from "../../components/files.js";
import { createForm } from "../../components/form.js";
import { Failure, Page, Section } from "../../components/page.js";
import { Moment, Value } from "../../components/record.js";
import { SecretValue } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { reportErrors } from "../../components/status.js";
import { Steps } from "../../components/steps.js";
import { Properties } from "../../components/table.js";
import { formatSpan } from "../../format.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { openGenerated } from "../engine_header.js";
import { readPreview } from "../preview.js";
import { CertificateFields, DownloadButton, formatCertificateName, loadUsableRoles, SETUP_STEPS } from "./common.js";
import { parseCertificate } from "./x509.js";

function describeDomains(role) {
	if (role?.allow_any_name) return "This role allows any name.";
	if (role?.allow_glob_domains && !role.allow_subdomains) return `This role allows ${role.allowed_domains.join(", ")}.`;
	const scope = [role?.allow_bare_domains && "", role?.allow_subdomains && "subdomains of "].filter(
		(text) => typeof text === "string",
	);
	const domains = role?.allowed_domains?.join(", ");
	return domains && scope.length
		? `This role allows ${scope[0]}${domains}${scope[1] ? ", with subdomains" : ""}.`
		: null;
}

/** Return the fields that the role accepts. `role` is null if the token may not read it. */
const listFields = (role) =>
	[
		{ name: "common_name", type: "string", required: role?.require_cn, description: describeDomains(role) },
		{
			name: "alt_names",
			label: "Other names",
			type: "string",
			description: "Further host names, separated by commas.",
		},
		role?.allow_ip_sans !== false && { name: "ip_sans", label: "IP addresses", type: "array", isCommaSeparated: true },
		role?.key_type === "any" && { name: "key_type", type: "string", required: true, enum: ["ec", "rsa", "ed25519"] },
		{
			name: "ttl",
			type: "integer",
			format: "seconds",
			description: [
				role?.ttl && `Default: ${formatSpan(role.ttl)}.`,
				role?.max_ttl && `At most ${formatSpan(role.max_ttl)}.`,
			]
				.filter(Boolean)
				.join(" "),
		},
		{
			name: "pkcs12_password",
			label: "PKCS #12 password",
			type: "string",
			isSecret: true,
			description: "With a password, you get a PKCS #12 keystore for Java or Windows, instead of PEM files.",
		},
	]
		.filter(Boolean)
		.map((field) => ({ ...field, isCommon: true }));

function IssuedKeystore({ data, name }, once) {
	function onclick() {
		download(
			`${name.replace(/[^\w.-]+/g, "_")}.p12`,
			Uint8Array.from(atob(data.certificate), (byte) => byte.charCodeAt(0)),
		);
		once.release();
	}
	return Section(
		{ title: `Issued ${name}` },
		once.view(),
		h("div", { class: "actions" }, Button({ kind: "primary", icon: "download", onclick }, "Download keystore")),
		h("p", { class: "help" }, "The keystore has the certificate, its chain and the private key."),
		Properties([
			["Expires", Moment(data.expiration * 1000)],
			["Serial number", Value("serial number", data.serial_number, {})],
		]),
	);
}

function Issued({ data, certificate }, once) {
	const chain = [data.certificate, ...(data.ca_chain ?? [data.issuing_ca])];
	const Download = (suffix, blocks, text, kind) => DownloadButton({ certificate, suffix, blocks, kind }, text);
	return Section(
		{ title: `Issued ${formatCertificateName(certificate)}` },
		once.view(),
		h(
			"div",
			{ class: "actions" },
			Download("-bundle.pem", [...chain, data.private_key], "Download bundle", "primary"),
			Download("-chain.pem", chain, "Certificate with chain"),
			Download(".key", [data.private_key], "Private key"),
			Download("-ca.pem", chain.slice(-1), "CA certificate"),
		),
		h("p", { class: "help" }, "The bundle has the certificate, its chain and the private key."),
		Properties([["Private key", SecretValue("private key", data.private_key)]]),
		CertificateFields(certificate),
	);
}

const addFormat = (changes) => (changes.pkcs12_password ? { ...changes, format: "pkcs12_bundle" } : changes);

export async function openIssue(page, roleName) {
	const { mount, path, query, signal } = page;
	if (roleName.startsWith("{")) return openGenerated(page);
	const rolePath = `${mount.path}roles/${roleName}`;
	const [can, usable] = await Promise.all([loadCapabilities([path, rolePath]), loadUsableRoles(mount.path, signal)]);
	const header = { title: "Issue a certificate", crumbs: [[mount.path, mount.path], [`issue/${roleName}`]] };
	if (!can(path, "update")) return () => Page(header, Failure({ status: 403, request: { method: "POST", path } }));
	const role = await readPreview(can, rolePath, signal);
	const once = createShownOnce(page);
	const buildRequest = (changes) => ({
		label: "Issue",
		method: "POST",
		path,
		body: addFormat(changes),
		secrets: changes.pkcs12_password ? ["pkcs12_password"] : [],
	});
	let result = null;
	let allOptions = null;
	async function submit(changes) {
		const { data } = await send(buildRequest(changes));
		if (changes.pkcs12_password) {
			once.hold("keystore", data.certificate);
			result = () => IssuedKeystore({ data, name: changes.common_name || data.serial_number }, once);
		} else {
			once.hold("private key", data.private_key);
			const certificate = parseCertificate(data.certificate);
			result = () => Issued({ data, certificate }, once);
		}
	}
	// The route stays, because it could not carry what was typed, such as a password.
	const showAll = reportErrors(async () => {
		allOptions = await openGenerated({ ...page, draft: addFormat(form.readChanges()) });
	});
	const form = createForm({ fields: listFields(role), submit });
	const roles = [...new Set([roleName, ...usable])].sort();
	const onchange = (event) => navigate(`${mount.path}issue/${event.target.value}`);
	const RoleSelect = () =>
		h(
			"form",
			null,
			Field({ id: "issue-role", label: "Role", tag: "select", value: roleName, onchange }, Options(roles)),
		);
	return () =>
		allOptions?.() ??
		Page(
			{
				...header,
				requests: () => [buildRequest(form.readChanges())],
				actions: result && Button({ href: link(mount.path) }, "All certificates"),
			},
			query.view === "setup" && Steps(SETUP_STEPS, result ? SETUP_STEPS.length : 2),
			result
				? result()
				: [
						roles.length > 1 && RoleSelect(),
						form.view({ text: "Issue" }, Button({ kind: "quiet", onclick: showAll }, "All options")),
					],
		);
}
