// Link two sites. The user carries an activation token from the primary's page to the secondary's.

import { write } from "../../api.js";
import { Field, Notice } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { NodeLink } from "../../components/node_link.js";
import { Section, Time } from "../../components/page.js";
import { SecretValue } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { Properties } from "../../components/table.js";
import { h } from "../../render.js";
import { discardSession } from "../../session.js";
import { AccessFields, ActivationField, buildActivation, DR, isConnected } from "./replication.js";
import { SITES } from "./role.js";

function requestToken(state) {
	const form = { name: "", address: "", caFile: "" };
	async function submit(close) {
		const name = form.name.trim();
		const address = form.address.trim();
		if (state.status.mode === "disabled") await write(`${DR}primary/enable`).finally(state.refresh);
		const body = { id: name, secondary_api_addr: address, ca_file: form.caFile.trim() };
		const { token, ttl } = (await write(`${DR}primary/secondary-token`, body)).wrap_info;
		await state.refresh();
		close({ name, address, token, expiresAt: Date.now() + ttl * 1000 });
	}
	return openDialog("Add a secondary", (close) =>
		JobForm(
			{ state: form, action: "Create activation token", submit: () => submit(close) },
			h("p", null, "The cluster that uses the token receives all data and the keys. Protect it like a root token."),
			TextField(form, "name", "Name", { required: true, placeholder: "west" }),
			AccessFields(form, "secondary"),
		),
	);
}

/** Create the flow at the primary. `view()` shows the new token until its site has connected. */
export function createActivation(state, page) {
	const once = createShownOnce(page);
	let issued = null;
	async function open() {
		if (!(await once.confirmDiscard())) return;
		const result = await requestToken(state);
		if (!result) return;
		issued = result;
		once.hold("activation token", issued.token);
	}
	function view() {
		const link = state.status.secondaries?.find(({ node_id: name }) => name === issued?.name);
		if (!link || isConnected(link)) {
			issued = null;
			once.release();
			return null;
		}
		const { name, address, token, expiresAt } = issued;
		return Section(
			{ title: `Activate ${name}` },
			once.view(),
			Properties([
				["Activation token", SecretValue("activation token", token)],
				["Expires", Time(expiresAt)],
				[
					"Next step",
					h(
						"p",
						null,
						NodeLink({ address, path: SITES, text: `Open the Sites page of ${name}` }),
						", and choose “Make this cluster a secondary”, or “Link to a primary” if it was linked before.",
					),
				],
			]),
		);
	}
	return { open, view };
}

/** Make this unlinked cluster a secondary. */
export function followPrimary() {
	const form = { activation: "", isForced: false };
	async function submit() {
		await write(`${DR}secondary/enable`, { ...buildActivation(form), force: form.isForced });
		discardSession();
	}
	openDialog("Make this cluster a secondary", () =>
		JobForm(
			{ state: form, action: "Replace all data", kind: "danger", submit },
			Notice("warning", "The primary's data replaces all data here, including your token. The seal and its keys stay."),
			ActivationField(form),
			AccessFields(form, "primary"),
			Field({
				id: "force",
				type: "checkbox",
				label: "Discard the mounts, policies and entities of this cluster (force)",
				help: "Without this, only an empty cluster becomes a secondary.",
				checked: form.isForced,
				onchange: (event) => (form.isForced = event.target.checked),
			}),
		),
	);
}
