// The page of a sealed node. Key holders enter their shares in their own browsers, and all of them see the progress.

import { write } from "../../api.js";
import { Button, Field, focus, Notice, Standalone } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { CodeBlock } from "../../components/page.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { refreshSeal, session } from "../../session.js";
import { createInitialization } from "./initialize.js";

const POLL_INTERVAL_MS = 1000;
const RESTARTED = "The progress was reset, or one of the shares was wrong. All shares must be entered again.";

export default function openUnseal(page) {
	const state = { share: "", error: "", message: null, isBusy: false, isOffline: false, refreshing: Promise.resolve() };
	document.title = "Unseal · Strongroom";
	page.every(POLL_INTERVAL_MS, () => refresh(state));
	const initialization = createInitialization(page);
	const isNew = ({ initialized, self_init, removed_from_cluster }) =>
		!initialized && !self_init && !removed_from_cluster;
	return () =>
		initialization.isActive() || isNew(session.seal)
			? initialization.view()
			: Standalone(
					session.seal.initialized ? "Unseal this node" : "This node is not initialized",
					h("p", { class: "muted" }, h("code", null, location.host)),
					state.isOffline && Notice("danger", "The node is unreachable. Retrying…"),
					Content(state, session.seal),
				);
}

// Requests run one after another, because a late response would look like a reset.
function refresh(state) {
	return (state.refreshing = state.refreshing.then(async () => {
		const before = session.seal;
		const seal = await refreshSeal().catch(() => null);
		state.isOffline = !seal;
		if (seal?.sealed === false) session.notice = "This node is now unsealed.";
		else if (seal && before.progress && seal.nonce !== before.nonce) state.message = ["warning", RESTARTED];
	}));
}

/** Check whether the shares must replace an auto-unseal seal that has failed. */
const needsRecoveryUnseal = (seal) => Boolean(seal.seal_unavailable && seal.recovery_unseal && !seal.migration);

function explainShareError(message, threshold) {
	if (/^invalid key: (key is (short|long)er|invalid share length)|valid hex or base64/.test(message))
		return "This is not a valid key share. Check that you copied all of it. Earlier shares still count.";
	if (!/invalid key: /.test(message)) return message;
	return threshold > 1
		? "At least one of the shares is wrong. The server cannot tell which."
		: "This share is wrong. It may be from another cluster, or from before a rekey.";
}

async function submit(state) {
	if (state.isBusy) return;
	Object.assign(state, { isBusy: true, error: "", message: null });
	let seal;
	try {
		const options = needsRecoveryUnseal(session.seal) ? { recovery: true } : { migrate: session.seal.migration };
		seal = await write("sys/unseal", { key: state.share.trim(), ...options });
		state.share = "";
	} catch (error) {
		state.error = explainShareError(error.message, session.seal.t);
	}
	await refresh(state);
	if (seal?.duplicate_share) state.message = ["warning", "This share was already entered, and counts only once."];
	else if (seal?.progress) state.message = ["ok", "Share received. Shares are verified together, after the last one."];
	else if (seal?.sealed) state.message = ["info", "The node is joining its cluster, and unseals once it has the data."];
	state.isBusy = false;
}

const resetProgress = (state) =>
	confirmAction({
		title: "Start over?",
		text: `This discards the ${pluralize(session.seal.progress, "share")} that this node has received from all key holders.`,
		action: "Discard the shares",
		run: () => write("sys/unseal", { reset: true }).then(() => refresh(state)),
	});

function Content(state, seal) {
	if (seal.removed_from_cluster) {
		return Notice(
			"danger",
			"This node was removed from its cluster. It can rejoin only with an empty storage directory.",
		);
	}
	if (!seal.initialized) {
		const text = "Its configuration has initialize stanzas, so it will initialize itself or join its cluster.";
		return Notice("info", text, " Its log and ", h("code", null, "strongroom status"), " say what it is waiting for.");
	}
	const outage = seal.seal_unavailable;
	const failure =
		outage && Notice("warning", `Auto-unseal failed: ${outage.reason}\nNext attempt in ${outage.retry_seconds} s.`);
	const isRecovery = needsRecoveryUnseal(seal);
	if (outage && !seal.migration && !isRecovery) return failure;
	const flag = isRecovery ? " -recovery" : seal.migration ? " -migrate" : "";
	return [
		isRecovery && [failure, h("p", null, "If the seal does not come back, the recovery keys can unseal this node.")],
		seal.migration && Notice("warning", "Unsealing migrates this cluster to the newly configured seal."),
		h(
			"div",
			{ class: "stack tight", role: "status" },
			h(
				"div",
				{ class: "steps" },
				Array.from({ length: seal.t }, (_, index) => h("i", { class: index < seal.progress && "done" })),
			),
			h("p", null, h("strong", null, `${seal.progress} of ${pluralize(seal.t, "share")}`), " entered"),
			state.message && Notice(...state.message),
		),
		h(
			"form",
			{ onsubmit: () => submit(state) },
			Field({
				id: "share",
				label: seal.recovery_seal ? "Recovery key share" : "Unseal key share",
				type: "password",
				required: true,
				value: state.share,
				error: state.error,
				oncreate: focus,
				oninput: (event) => (state.share = event.target.value),
				help: "Each node counts its own shares, so do not use a load balancer's address.",
			}),
			Button({ kind: "primary", type: "submit", busy: state.isBusy }, "Enter share"),
			seal.progress > 0 && Button({ onclick: () => resetProgress(state) }, "Start over"),
		),
		CodeBlock(`strongroom operator unseal \\\n  -address=${location.origin}${flag}`, "command"),
	];
}
