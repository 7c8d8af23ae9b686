// Download a snapshot, and verify or restore one from a file.

import { send } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { download, FileButton } from "../../components/files.js";
import { Section } from "../../components/page.js";
import { announce, reportErrors } from "../../components/status.js";
import { pluralize } from "../../format.js";
import { h } from "../../render.js";
import { reload } from "../../router.js";
import { refreshSeal } from "../../session.js";
import { addWarnings } from "../../warnings.js";
import { REPORT, ReportLists, splitWarning } from "./restore_report.js";
import { CheckboxField } from "./storage.js";

export const SNAPSHOT = "sys/storage/raft/snapshot";
export const VERIFY = `${SNAPSHOT}-verify`;
export const FORCE = `${SNAPSHOT}-force`;
export const DRY_RUN = `${SNAPSHOT}-preview`;
const TRANSFER_TIMEOUT_MS = 3_600_000; // the server's limit for one verification
const OTHER_KEYS = ["wrong_key", "key_required"];
const CREDENTIALS_TEXT = [
	"This brings back the snapshot's secrets, policies, roles, groups and mounts, and logs nobody out. What was revoked ",
	"stays revoked. Later tokens, users, keys, mounts and policies stay, even an intruder's.",
];
const EXACT_TEXT = [
	"Revoked credentials, deleted people and former passwords work again. Later tokens, users, keys, mounts and policies ",
	"are gone, and later leases are never revoked. Your own token may stop working.",
];
const HOLD_TEXT = "This cluster does not descend from the snapshot, so it starts on hold.";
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

const upload = (path, file, options) =>
	send({ method: "POST", path, body: file, timeoutMs: TRANSFER_TIMEOUT_MS, ...options });

async function verifyFile(state, local, file, signal) {
	if (!file.size) return (local.chosen = { file, verdict: { result: "bad", error: "the file is empty" } });
	const canVerify = state.can(VERIFY, "update");
	const unverified = (error) => ({ result: "not_verified", error });
	const chosen = (local.chosen = { file, verdict: canVerify ? null : unverified("your token may not verify it") });
	if (!canVerify) return;
	chosen.verdict = await upload(VERIFY, file, { signal }).then(
		({ data }) => data,
		(error) => unverified(error.message),
	);
}

// Another cluster's snapshot passes the verification if both use the same seal.
const needsForce = (error) => error.message.includes("use snapshot-force");

/** Return `{data, warnings}` of a dry run, or `{error}`. */
async function previewRestore({ can }, chosen, query, signal) {
	if (!can(DRY_RUN, "update")) return { error: new Error(`your token lacks update on ${DRY_RUN}`) };
	chosen.isPreviewing = true;
	try {
		return await upload(DRY_RUN, chosen.file, { query, signal, isPreview: true });
	} catch (error) {
		return { error };
	} finally {
		chosen.isPreviewing = false;
	}
}

function DryRun({ data, warnings, error }) {
	if (error) return Notice("info", `There is no dry run to show: ${error.message}`);
	return [
		data.starts_on_hold && Notice("warning", HOLD_TEXT),
		warnings?.map((warning) => Notice("warning", warning)),
		data.keeps_credentials && [h("p", null, "A dry run has this result:"), ReportLists(data, "restore-dry-run.csv")],
	];
}

function showRejection(file, { message }) {
	return openDialog(`${file.name} cannot be restored`, (close) =>
		h(
			"div",
			{ class: "stack tight" },
			Notice("danger", "Dry run: ", message.replace(/ Vault's CLI lacks .*/s, "")),
			message.includes("-exact") &&
				h("p", null, "Here, -exact is ", h("strong", null, "Restore exactly"), ". ", EXACT_TEXT),
			h("div", { class: "actions" }, Button({ "data-cancel": true, onclick: () => close() }, "Back")),
		),
	);
}

async function restoreFile(state, chosen, isForced, signal) {
	const { file } = chosen;
	const exact = chosen.exact || null;
	const preview = await previewRestore(state, chosen, { exact, force: isForced || null }, signal);
	const { error } = preview;
	if (signal.aborted) return;
	if (error && !isForced && needsForce(error)) return (chosen.rejection = error.message);
	// An active node of the previous release has no dry run, and takes the upload for JSON.
	if (error?.status === 400 && !error.message.includes("JSON input")) return showRejection(file, error);
	async function run() {
		try {
			const { warnings } = await upload(isForced ? FORCE : SNAPSHOT, file, { query: { exact }, ownWarnings: /.*/s });
			const lines = warnings?.flatMap((header) => splitWarning(header, state.can(REPORT, "read")));
			addWarnings(lines ?? [], false);
		} catch (error) {
			if (isForced || !needsForce(error)) throw error;
			chosen.rejection = error.message;
		}
	}
	const isExact = preview.data ? !preview.data.keeps_credentials : exact;
	const isConfirmed = await confirmAction({
		title: `Restore ${file.name}?`,
		text: [
			isExact ? ["This replaces all data of the cluster. ", EXACT_TEXT] : CREDENTIALS_TEXT,
			isForced && FORCE_TEXT,
		],
		fields: () => DryRun(preview),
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

function Restore(state, chosen, signal) {
	const { verdict } = chosen;
	const isForced = Boolean(chosen.rejection) || OTHER_KEYS.includes(verdict.reason);
	if ((verdict.result === "bad" && !isForced) || !state.can(isForced ? FORCE : SNAPSHOT, "update")) return null;
	const onclick = reportErrors(() => restoreFile(state, chosen, isForced, signal));
	return h(
		"div",
		{ class: "stack tight" },
		CheckboxField(
			chosen,
			"exact",
			"Restore exactly",
			"Takes the credentials from the snapshot too, even revoked ones.",
		),
		h(
			"div",
			null,
			Button(
				{ kind: "danger", busy: chosen.isPreviewing, onclick },
				isForced ? "Restore with its own keys" : "Restore this snapshot",
			),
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
				local.chosen && [Verdict(local.chosen), local.chosen.verdict && Restore(state, local.chosen, signal)],
			)
		);
	}
	return { view, saveAndVerify };
}
