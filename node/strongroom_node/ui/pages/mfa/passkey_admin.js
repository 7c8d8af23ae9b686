// What an administrator does with passkeys: create the method, invite people, and remove their passkeys.

import { loadCapabilities, read, write } from "../../api.js";
import { Button, Field, Notice } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { Section, Time } from "../../components/page.js";
import { SecretValue } from "../../components/secret_value.js";
import { announce, reportErrors } from "../../components/status.js";
import { isIPAddress } from "../../passkey.js";
import { h } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { listAll } from "../people/directory.js";
import { formatEnrolledPath, formatMethod, isPasskeyMethod, METHODS, WEBAUTHN } from "./coverage.js";
import { formatInvitationLink } from "./invitation.js";
import { PasskeyTable } from "./passkey_table.js";

// A browser treats `localhost` as secure, so a dev server needs no certificate.
function proposeOrigin() {
	const url = new URL(location.origin);
	if (["127.0.0.1", "[::1]"].includes(url.hostname)) url.hostname = "localhost";
	if (isIPAddress(url.hostname)) return null;
	if (url.hostname !== "localhost") url.protocol = "https:";
	return url;
}

/** Create a passkey method. `methods` are the existing MFA methods. Resolves to whether it was created. */
export function createPasskeyMethod(methods) {
	const origin = proposeOrigin();
	const state = { name: "passkey", host: origin?.hostname ?? "", origins: origin?.origin ?? "" };
	const enrollers = new Set();
	async function submit(close) {
		const name = state.name.trim();
		// A write with the name of an existing method would replace its settings.
		if ((await listAll(METHODS)).some((method) => method.name === name)) throw new Error(`${name} already exists.`);
		await write(WEBAUTHN.slice(0, -1), {
			method_name: name,
			rp_id: state.host.trim(),
			allowed_origins: state.origins.split(/[\s,]+/).filter(Boolean),
			enrollment_method_ids: [...enrollers],
		});
		close(true);
	}
	const Enroller = (method) =>
		Field({
			id: `enroller-${method.id}`,
			type: "checkbox",
			label: `People may add their first passkey with ${formatMethod(method)}`,
			help: "Otherwise they need an invitation. Someone who phishes that factor could add a passkey too.",
			checked: enrollers.has(method.id),
			onchange: () => enrollers.delete(method.id) || enrollers.add(method.id),
		});
	return openDialog("Add a passkey method", (close) =>
		JobForm(
			{ state, action: "Create", submit: () => submit(close) },
			origin?.origin !== location.origin &&
				Notice("warning", `Passkeys need HTTPS and a host name, so they do not work at ${location.origin}.`),
			TextField(state, "name", "Name", { required: true }),
			TextField(state, "host", "Host name (relying party ID)", {
				required: true,
				help: "Passkeys are bound to it, so it cannot be changed. A parent domain covers all hosts below it.",
			}),
			TextField(state, "origins", "Allowed origins", {
				required: true,
				help: "Each address at which people open this UI or point the CLI, separated by commas.",
			}),
			methods.filter((method) => !isPasskeyMethod(method)).map(Enroller),
		),
	);
}

/** Invite a person to add a passkey, and show the link once. */
export async function invite(method, person) {
	const { data } = await write(`${WEBAUTHN}admin-invite`, { method_id: method.id, entity_id: person.id });
	const origin = method.allowed_origins.includes(location.origin) ? location.origin : method.allowed_origins[0];
	const url = formatInvitationLink(origin, currentNamespace(), method.id, data.invitation);
	await openDialog(`Invitation for ${person.title}`, (close) =>
		h(
			"div",
			{ class: "stack tight" },
			h("p", null, "Send this link privately. With it and their usual login, the person can add one passkey."),
			SecretValue("invitation link", url),
			h(
				"p",
				{ class: "help" },
				"It is shown only once, replaces any earlier link, and expires ",
				Time(data.expire_time),
				".",
			),
			h("div", { class: "actions" }, Button({ kind: "primary", onclick: () => close() }, "Done")),
		),
	);
}

/** Load a person's passkeys in one method. Return `{view, isEnrolled}`, or null if the token may not read them. */
export async function openPersonPasskeys(method, person) {
	const path = formatEnrolledPath(method) + person.id;
	const verbs = ["invite", "revoke-invitation", "destroy"];
	const can = await loadCapabilities([path, ...verbs.map((verb) => `${WEBAUTHN}admin-${verb}`)]);
	if (!can(path, "read")) return null;
	const load = async () => ({ passkeys: [], ...(await read(path)) });
	let record = await load();
	const subject = { method_id: method.id, entity_id: person.id };
	function Action(verb, text, action, label) {
		const onclick = reportErrors(async () => {
			await action(`${WEBAUTHN}admin-${verb}`);
			record = await load();
		});
		return can(`${WEBAUTHN}admin-${verb}`, "update") && Button({ "aria-label": label, onclick }, text);
	}
	const revoke = (route) => write(route, subject).then(() => announce("Revoked the invitation."));
	const remove = (passkey) => (route) =>
		confirmAction({
			title: `Remove the passkey ${passkey.name} of ${person.title}?`,
			text: "It stops working at once. The person's tokens stay valid.",
			action: "Remove",
			run: () => write(route, { ...subject, passkey_id: passkey.id }),
		});
	const title = `Passkeys (${formatMethod(method)})`;
	const view = () =>
		Section(
			{
				title,
				actions: [
					Action("invite", "Invite", () => invite(method, person)),
					record.invitation_expire_time && Action("revoke-invitation", "Revoke invitation", revoke),
				],
			},
			record.invitation_expire_time &&
				Notice("info", "An invitation expires ", Time(record.invitation_expire_time), "."),
			PasskeyTable(title, record.passkeys, (row) => Action("destroy", "Remove", remove(row), `Remove ${row.name}`)),
		);
	return { view, isEnrolled: () => record.passkeys.length > 0 };
}
