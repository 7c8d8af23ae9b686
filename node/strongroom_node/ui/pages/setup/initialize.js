// Initialize a new cluster, and hand out its key shares and root token, which the server returns only once.

import { write } from "../../api.js";
import { Button, Notice, Standalone } from "../../components/basics.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { CodeBlock } from "../../components/page.js";
import { createShownOnce } from "../../components/shown_once.js";
import { Steps } from "../../components/steps.js";
import { Properties } from "../../components/table.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { isSealed, refreshSeal, session, sessionEvents } from "../../session.js";
import { KeyRow, RecoveryUnsealField, SHARES_MAX } from "./key_shares.js";

const PGP_FLAGS = "-key-shares=3 -key-threshold=2 \\\n  -pgp-keys=a.asc,b.asc,c.asc";
const RECOVERY_PGP_FLAGS =
	"-recovery-shares=3 -recovery-threshold=2 -recovery-unseal \\\n  -recovery-pgp-keys=a.asc,b.asc,c.asc";

const isShamir = () => session.seal.type === "shamir";
const listSteps = () => ["Initialize", "Save the keys", isShamir() ? "Unseal" : "Log in"];
const Frame = (title, step, ...content) =>
	Standalone(title, h("div", { class: "setup-screen" }, Steps(listSteps(), step)), content);

async function initialize(state, once) {
	const prefix = isShamir() ? "secret" : "recovery";
	const body = { [`${prefix}_shares`]: Number(state.shares), [`${prefix}_threshold`]: Number(state.threshold) };
	// A node with auto-unseal is unsealed before the response arrives. The login would then replace the keys.
	session.isScreenPinned = true;
	try {
		const response = await write("sys/init", isShamir() ? body : { ...body, recovery_unseal: state.canUnseal });
		const shares = isShamir() ? response.keys_base64 : response.recovery_keys_base64;
		state.keys = { shares, threshold: body[`${prefix}_threshold`], token: response.root_token };
		once.hold("key shares and the root token", ...shares, response.root_token);
	} catch (error) {
		// Without a response the keys may be lost, and the unseal page must not hide that error.
		if (error.status !== 0) session.isScreenPinned = false;
		if (!isSealed()) sessionEvents.dispatchEvent(new Event("change")); // initialized in the meantime
		throw error;
	}
}

function Form(state, once) {
	const count = { type: "number", min: 1, required: true };
	const noun = isShamir() ? "Key shares" : "Recovery key shares";
	return Frame(
		"Initialize a new cluster",
		0,
		Notice(
			"warning",
			"Do not initialize a node that should join an existing cluster. Its log says why it has not joined yet.",
		),
		JobForm(
			{ state, action: "Initialize", submit: () => initialize(state, once) },
			TextField(state, "shares", noun, { ...count, max: SHARES_MAX, help: "One for each key holder." }),
			TextField(state, "threshold", "Threshold", {
				...count,
				max: state.shares,
				help: isShamir()
					? "This many key holders must unseal each node after every start."
					: "This many key holders can generate a root token. The node unseals itself.",
			}),
			!isShamir() && RecoveryUnsealField(state),
		),
		h("p", { class: "help" }, "You will see all shares. To encrypt each one for its holder, use the CLI:"),
		CodeBlock(`strongroom operator init ${isShamir() ? PGP_FLAGS : RECOVERY_PGP_FLAGS}`, "command"),
	);
}

async function leaveKeys(once) {
	if (!(await once.confirmDiscard())) return;
	await refreshSeal().catch(() => {}); // the unseal page reports an unreachable node
	session.isScreenPinned = false;
	sessionEvents.dispatchEvent(new Event("change"));
}

function Keys({ keys, downloaded }, once) {
	const loss = isShamir() ? "the data is lost" : "no new root token can be generated";
	return Frame(
		"Save the keys",
		1,
		Notice(
			"warning",
			`They are shown only once. Without ${keys.threshold} of ${pluralize(keys.shares.length, "share")}, ${loss}. `,
			"Give each share to a different person, and delete the files from this computer.",
		),
		Properties([
			...keys.shares.map((share, index) => KeyRow(`Share ${index + 1}`, share, downloaded)),
			keys.token && KeyRow("Root token", keys.token, downloaded),
		]),
		Button(
			{ kind: "primary", onclick: () => leaveKeys(once) },
			isShamir() ? "Continue to unseal" : "Continue to log in",
		),
	);
}

/** Create the flow. It `isActive()` from the request until the user has saved the keys. */
export function createInitialization(page) {
	const state = {
		shares: "5",
		threshold: "3",
		canUnseal: true,
		keys: null,
		downloaded: new Set(),
		isBusy: false,
		error: null,
	};
	const once = createShownOnce(page);
	const isActive = () => session.isScreenPinned;
	addEventListener("beforeunload", (event) => isActive() && event.preventDefault(), { signal: page.signal });
	return { isActive, view: () => (state.keys ? Keys(state, once) : Form(state, once)) };
}
