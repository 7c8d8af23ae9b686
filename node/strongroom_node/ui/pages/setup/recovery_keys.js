// Create the first recovery keys of a cluster that initialized itself. The server returns them only once.

import { write } from "../../api.js";
import { Notice } from "../../components/basics.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { CodeBlock, Page } from "../../components/page.js";
import { createShownOnce } from "../../components/shown_once.js";
import { Properties } from "../../components/table.js";
import { h } from "../../render.js";
import { refreshSeal, session } from "../../session.js";
import { KeyRow, RecoveryUnsealField, SHARES_MAX } from "./key_shares.js";

const PATH = "sys/rotate/recovery/init";

const lacksKeys = () => session.seal.recovery_seal && session.seal.n === 0;
const buildBody = (state) => ({
	secret_shares: Number(state.shares),
	secret_threshold: Number(state.threshold),
	recovery_unseal: state.canUnseal,
});

async function createKeys(state, once) {
	await refreshSeal();
	if (!lacksKeys()) return; // another operator created them, and this request would start a rekey
	const response = await write(PATH, buildBody(state));
	state.keys = (response.data ?? response).keys_base64;
	if (state.keys) once.hold("recovery keys", ...state.keys);
	await refreshSeal().catch(() => {}); // a failure must not hide the keys
}

function Form(state, once) {
	const count = { type: "number", min: 1, required: true };
	return [
		Notice("warning", "This cluster has no recovery keys. Without them, no root token can replace a lost login."),
		JobForm(
			{ state, action: "Create recovery keys", submit: () => createKeys(state, once) },
			TextField(state, "shares", "Key shares", { ...count, max: SHARES_MAX, help: "One for each key holder." }),
			TextField(state, "threshold", "Threshold", {
				...count,
				max: state.shares,
				help: "This many key holders can generate a root token.",
			}),
			RecoveryUnsealField(state),
		),
	];
}

function Content(state, once) {
	if (state.keys)
		return [
			Notice("warning", "The shares are shown only once. Give each to a different person, and delete the files here."),
			Properties(state.keys.map((key, index) => KeyRow(`Share ${index + 1}`, key, state.downloaded))),
		];
	if (lacksKeys()) return Form(state, once);
	if (!session.seal.recovery_seal) return h("p", null, "The Shamir seal has unseal keys instead of recovery keys.");
	const { n, t } = session.seal;
	return [
		h("p", null, `This cluster has recovery keys. Replacing them needs ${t} of the ${n} shares:`),
		CodeBlock("strongroom operator rekey -target=recovery -init -recovery-unseal", "command"),
	];
}

export default async function openRecoveryKeys(page) {
	await refreshSeal();
	const state = { shares: "5", threshold: "3", canUnseal: true, keys: null, downloaded: new Set() };
	const once = createShownOnce(page);
	const requests = () => [
		lacksKeys()
			? { label: "Create recovery keys", method: "POST", path: PATH, body: buildBody(state), sudo: true }
			: { label: "Seal status", method: "GET", path: "sys/seal-status" },
	];
	return () => Page({ title: "Recovery keys", requests }, Content(state, once));
}
