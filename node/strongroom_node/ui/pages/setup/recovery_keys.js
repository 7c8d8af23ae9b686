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
const DISCARDED_ERROR = "these keys are not in effect";

const lacksKeys = () => session.seal.recovery_seal && session.seal.n === 0;
const buildBody = (state) => ({
	secret_shares: Number(state.shares),
	secret_threshold: Number(state.threshold),
	recovery_unseal: state.canUnseal,
});

async function createKeys(state, once) {
	await refreshSeal();
	if (!lacksKeys()) return; // another operator created them, and this request would start a rekey
	const response = await write(PATH, { ...buildBody(state), auto_verify: true });
	const { keys_base64: keys, verification_required: isUnverified } = response.data ?? response;
	Object.assign(state, { keys, isUnverified, downloaded: new Set() });
	if (keys) once.hold("recovery keys", ...keys);
	if (isUnverified) await verifyKeys(state, once);
	else await refreshSeal().catch(() => {}); // a failure must not hide the keys
}

/** Put the keys into effect. The server waits for this, so that a lost response leaves no keys that nobody has. */
async function verifyKeys(state, once) {
	try {
		await write(PATH, { keys: state.keys });
		state.isUnverified = false;
	} catch (error) {
		if (error.message.includes(DISCARDED_ERROR)) {
			state.keys = null;
			once.release();
		}
		throw error;
	} finally {
		await refreshSeal().catch(() => {});
	}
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
			state.isUnverified &&
				JobForm(
					{ state, action: "Activate the keys", submit: () => verifyKeys(state, once) },
					h("p", null, "The server has not confirmed yet that these keys are in effect."),
				),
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
