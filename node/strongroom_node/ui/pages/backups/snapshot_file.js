// Download a snapshot, and verify or restore one from a file.

import { send } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { download, FileButton } from "../../components/files.js";
import { Section } from "../../components/page.js";
import { announce, reportErrors } from "../../components/status.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { refreshSeal } from "../../session.js";
import { CheckboxField } from "./storage.js";

export const SNAPSHOT = "sys/storage/raft/snapshot";
export const VERIFY = `${SNAPSHOT}-verify`;
export const FORCE = `${SNAPSHOT}-force`;
const TRANSFER_TIMEOUT_MS = 3_600_000; // the server's limit for one verification
const OTHER_KEYS = ["wrong_key", "key_required"];
const DECISIONS_TEXT = [
	"Revoked credentials, deleted people, changed passwords and locks stay so. ",
	"Tokens and leases that were issued since the snapshot are revoked, except for your own token.",
];
const EXACT_TEXT = [
	"Revoked credentials, deleted people and former passwords work again, and credentials that were issued since the ",
	"snapshot are never revoked. Your own token may stop working.",
];
const FORCE_TEXT = [
	" All nodes then seal, and need the keys of the snapshot. ",
	"If it is another cluster's, its own tokens and people replace this cluster's, which then starts on hold.",
];

async function saveSnapshot(local, signal) {
	local.isSaving = true;
	try {
		const request = { method: "GET", path: SNAPSHOT, isBinary: true, timeoutMs: TRANSFER_TIMEOUT_MS, signal };
		const { data } = await send({ ...request, isPreview: true }); // an approval cannot return a file
		const file = new File([data.file], `strongroom-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}.snap`);
		download(file.name, file);
		return file;
	} catch (error) {
		if (!signal.aborted) throw error;
	} finally {
		local.isSaving = false;
	}
}

const upload = (path, file, signal, query) =>
	send({ method: "POST", path, query, body: file, timeoutMs: TRANSFER_TIMEOUT_MS, signal });

async function verifyFile(state, local, file, signal) {
	if (!file.size) return (local.chosen = { file, verdict: { result: "bad", error: "the file is empty" } });
	const canVerify = state.can(VERIFY, "update");
	const unverified = (error) => ({ result: "not_verified", error });
	const chosen = (local.chosen = { file, verdict: canVerify ? null : unverified("your token may not verify it") });
	if (!canVerify) return;
	chosen.verdict = await upload(VERIFY, file, signal).then(
		({ data }) => data,
		(error) => unverified(error.message),
	);
}

async function restoreFile(chosen, isForced) {
	const { file, exact } = chosen;
	async function run() {
		try {
			await upload(isForced ? FORCE : SNAPSHOT, file, undefined, { exact: exact || null });
		} catch (error) {
			// Another cluster's snapshot passes the verification if both use the same seal.
			if (isForced || !error.message.includes("use snapshot-force")) throw error;
			chosen.rejection = error.message;
		}
	}
	const isConfirmed = await confirmAction({
		title: `Restore ${file.name}?`,
		text: ["This replaces all data of the cluster. ", exact ? EXACT_TEXT : DECISIONS_TEXT, isForced && FORCE_TEXT],
		name: "restore",
		action: "Restore",
		run,
	});
	if (!isConfirmed || (chosen.rejection && !isForced)) return;
	announce(`Restored ${file.name}.`);
	await refreshSeal();
	reload();
}

function Verdict({ file, verdict, rejection }) {
	const name = h("strong", null, file.name);
	if (!verdict) return Notice("info", "Verifying ", name, "…");
	if (rejection) return Notice("danger", name, ` was not restored: ${rejection}.`);
	if (verdict.result === "bad") return Notice("danger", name, ` did not pass: ${verdict.error}`);
	if (verdict.result !== "good") return Notice("warning", name, ` was not verified: ${verdict.error}`);
	const contents = `${pluralize(verdict.mounts, "mount")} and ${pluralize(verdict.secrets, "secret")}`;
	return Notice(
		"ok",
		name,
		` can be restored. It has ${contents}, and all ${pluralize(verdict.records, "record")} decrypt.`,
	);
}

function Restore({ can }, chosen) {
	const { verdict } = chosen;
	const isForced = Boolean(chosen.rejection) || OTHER_KEYS.includes(verdict.reason);
	if ((verdict.result === "bad" && !isForced) || !can(isForced ? FORCE : SNAPSHOT, "update")) return null;
	const onclick = reportErrors(() => restoreFile(chosen, isForced));
	return h(
		"div",
		{ class: "stack tight" },
		CheckboxField(chosen, "exact", "Restore exactly", "Also undoes later revocations, password changes and locks."),
		h(
			"div",
			null,
			Button({ kind: "danger", onclick }, isForced ? "Restore with its own keys" : "Restore this snapshot"),
		),
	);
}

/** Return the `view` of the section, and `saveAndVerify`. `state` is the page's, and `signal` cancels a download or a verification. */
export function createFileSection(state, signal) {
	const local = { isSaving: false, chosen: null };
	const onclick = reportErrors(() => saveSnapshot(local, signal));
	const onfile = (_, file) => verifyFile(state, local, file, signal);
	async function saveAndVerify() {
		const file = await saveSnapshot(local, signal);
		if (!file) return;
		await verifyFile(state, local, file, signal);
		const { result, error } = local.chosen.verdict;
		if (result === "good") announce(`Downloaded and verified ${file.name}.`);
		else announce(`Downloaded ${file.name}, but it is not verified: ${error}`, result === "bad" ? "danger" : "warning");
		local.chosen = null; // no restore is offered
	}
	function view() {
		const canSave = state.can(SNAPSHOT, "read");
		const canUpload = state.can(VERIFY, "update") || state.can(SNAPSHOT, "update");
		const actions = [
			canSave && Button({ icon: "download", busy: local.isSaving, onclick }, "Download a snapshot"),
			canUpload && FileButton({ isBinary: true, onfile }, "Verify or restore a file"),
		];
		return (
			(canSave || canUpload) &&
			Section(
				{ title: "Snapshot files", actions },
				h(
					"p",
					{ class: "muted" },
					"Values in a snapshot are encrypted, but names are readable. Choosing a file only verifies it.",
				),
				local.chosen && [Verdict(local.chosen), local.chosen.verdict && Restore(state, local.chosen)],
			)
		);
	}
	return { view, saveAndVerify };
}
