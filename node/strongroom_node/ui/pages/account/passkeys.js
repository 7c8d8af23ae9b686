// The caller's own passkeys: add, rename and remove them.

import { write } from "../../api.js";
import { hasEndpoint } from "../../catalog.js";
import { Button, focus, Notice } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { JobForm, SelectField, TextField } from "../../components/job_form.js";
import { Section } from "../../components/page.js";
import { announce, reportErrors } from "../../components/status.js";
import { findObstacle, getAssertion, listOwnMethods, PASSKEY_API } from "../../passkey.js";
import { createPasskeyForm } from "../mfa/add_passkey.js";
import { invitation, parseInvitation } from "../mfa/invitation.js";
import { PasskeyTable } from "../mfa/passkey_table.js";

/** Return a view with a section for each passkey method. */
export async function openOwnPasskeys() {
	let methods = hasEndpoint(`${PASSKEY_API}passkeys`) ? await listOwnMethods() : [];
	const run = (action, ...parameters) =>
		reportErrors(async () => {
			if (await action(...parameters)) methods = await listOwnMethods();
		});
	function Method(method) {
		const title = methods.length > 1 ? `Passkeys (${method.name || method.rp_id})` : "Passkeys";
		const obstacle = findObstacle(method.allowed_origins);
		const isInvited = invitation.methodID === method.id;
		const Add = Button({ kind: isInvited ? "primary" : "", icon: "plus", onclick: run(add, method) }, "Add a passkey");
		return Section(
			{ title, actions: !obstacle && Add },
			obstacle && Notice("warning", obstacle),
			isInvited && Notice("info", "You are invited to add a passkey."),
			method.passkeys.length === 1 && Notice("info", "Add a second passkey, in case you lose this one."),
			PasskeyTable(title, method.passkeys, (passkey) => [
				Button({ "aria-label": `Rename ${passkey.name}`, onclick: run(rename, method, passkey) }, "Rename"),
				Button({ "aria-label": `Remove ${passkey.name}`, onclick: run(remove, method, passkey) }, "Remove"),
			]),
		);
	}
	return () => methods.map(Method);
}

async function add({ id, passkeys, enrollment_methods: others }) {
	let form = null;
	const isAdded = await openDialog("Add a passkey", (close) => {
		form ??= createPasskeyForm({ methodID: id, hasPasskey: passkeys.length > 0, others, onadded: () => close(true) });
		return form(Button({ onclick: () => close() }, "Cancel"));
	});
	if (isAdded) announce("Added the passkey.");
	return isAdded;
}

function rename(method, passkey) {
	const state = { name: passkey.name };
	async function submit(close) {
		await write(`${PASSKEY_API}rename`, { method_id: method.id, passkey_id: passkey.id, name: state.name.trim() });
		close(true);
	}
	return openDialog("Rename the passkey", (close) =>
		JobForm(
			{ state, action: "Rename", submit: () => submit(close) },
			TextField(state, "name", "Name", { required: true, oncreate: focus }),
		),
	);
}

async function remove(method, passkey) {
	const subject = { method_id: method.id, passkey_id: passkey.id };
	const state = { proof: "passkey", secret: "" };
	const proofs = [
		["passkey", "Any of your passkeys"],
		["invitation", "An invitation"],
	];
	async function run() {
		const proof =
			state.proof === "invitation"
				? { invitation: parseInvitation(state.secret) }
				: { mfa_payload: { [method.id]: [await getAssertion({ ...subject, purpose: "remove" })] } };
		await write(`${PASSKEY_API}remove`, { ...subject, ...proof });
	}
	const text = () => [
		method.passkeys.length === 1 &&
			Notice("warning", "This is your last passkey. Logins that require one fail until you have added another."),
		SelectField(state, "proof", "Confirm with", proofs),
		state.proof === "invitation" && TextField(state, "secret", "Invitation", { type: "password", required: true }),
	];
	const isRemoved = await confirmAction({ title: `Remove ${passkey.name}?`, text, action: "Remove", run });
	if (isRemoved) announce("Removed the passkey. You can delete it from the device too.");
	return isRemoved;
}
