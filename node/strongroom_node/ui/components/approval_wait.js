// Wait for the approval of a held request, on any page. The page's call of `send` resolves once the request has run.
//
// The dialog has a layer of its own, because it often opens above the dialog that sent the request.

import { ApprovalError, setApprovalHandler } from "../api.js";
import { VERBS } from "../copy_as.js";
import { formatRelative } from "../format.js";
import { h, redraw } from "../render.js";
import { Factors, listPending, REASON_CHARACTERS_MAX } from "./approval.js";
import { Button, Field, focus, Notice } from "./basics.js";
import { showDialog } from "./dialog.js";
import { requestFactors } from "./step_up.js";
import { Properties } from "./table.js";

/** @import { HeldRequest } from "../api.js" */

const ACTION_WINDOW_MS = 10_000; // a later read comes from a timer, not from what the user did
const FAST_POLLS = 60;
const FAST_INTERVAL_MS = 2000;
const SLOW_INTERVAL_MS = 10_000; // every poll is an entry in the audit log
const NOT_APPROVED = "request needs further approval";
const INVALID_WRAPPING_TOKEN = "wrapping token is not valid or does not exist";
const APPROVAL_EXPIRED = "The request has expired or was withdrawn. It has not run.";

let current = null;
let controller = new AbortController();
let lastActionAt = 0;

// Several rows of a page can be held. After the user has declined one, the others do not ask.
function cancelAll() {
	controller.abort();
	controller = new AbortController();
	lastActionAt = 0;
}

/**
 * Handle requests that need approval or MFA until `signal` aborts. `isLoading` says whether a page is being opened.
 * @param {AbortSignal} signal
 * @param {() => boolean} isLoading
 */
export function watchApprovals(signal, isLoading) {
	const listen = (type, listener) => addEventListener(type, listener, { signal, capture: true });
	for (const type of ["click", "keydown"]) listen(type, () => current || (lastActionAt = Date.now()));
	for (const type of ["hashchange", "pagehide"]) listen(type, cancelAll);
	listen("beforeunload", (event) => current?.held && event.preventDefault());
	signal.addEventListener("abort", cancelAll);
	setApprovalHandler((request) => {
		const isRead = ["GET", "LIST"].includes(request.method);
		const isExpected = !isRead || isLoading() || Date.now() - lastActionAt < ACTION_WINDOW_MS;
		if (!isExpected) return null;
		// Taken now, so that a response that arrives after a navigation opens no dialog on the next page.
		const canceled = AbortSignal.any([signal, controller.signal, request.signal].filter(Boolean));
		return {
			waitForApproval: (hold) => requestApproval(request, hold, canceled),
			verify: (stepUp) => requestFactors(stepUp, canceled, cancelAll),
		};
	});
}

/** Resolve after `start` has called its argument, or throw once `signal` has aborted. */
async function waitUnlessAborted(signal, start) {
	signal.throwIfAborted();
	const { promise, resolve } = Promise.withResolvers();
	signal.addEventListener("abort", resolve);
	start(resolve);
	await promise;
	signal.removeEventListener("abort", resolve);
	signal.throwIfAborted();
}

/** @param {(reason: string) => Promise<{held?: HeldRequest, body?: any}>} hold */
async function requestApproval(request, hold, signal) {
	const dialog = {
		request,
		reason: "",
		held: null,
		state: null,
		problem: "",
		isBusy: false,
		confirm: null,
		element: null,
	};
	try {
		await waitUnlessAborted(signal, (confirm) => {
			current = Object.assign(dialog, { confirm });
			redraw();
		});
		dialog.isBusy = true;
		const { held, body } = await hold(dialog.reason.replace(/\s+/g, " ").trim());
		if (!held) return body; // the policies have changed
		Object.assign(dialog, { held, isBusy: false });
		return await runOnceApproved(dialog, signal);
	} catch (error) {
		if (dialog.held) await dialog.held.withdraw(); // without this tab's wrapping token, it could never run
		throw error === signal.reason ? new ApprovalError(request) : error;
	} finally {
		if (!signal.aborted) lastActionAt = Date.now();
		current = null;
		dialog.element?.close();
		redraw();
	}
}

async function runOnceApproved(dialog, signal) {
	for (let polls = 0; ; polls++) {
		await poll(dialog);
		signal.throwIfAborted();
		if (dialog.state?.approved) {
			dialog.isBusy = true;
			redraw();
			try {
				return await dialog.held.run();
			} catch (error) {
				if (error.message === INVALID_WRAPPING_TOKEN) throw new ApprovalError(dialog.request, APPROVAL_EXPIRED);
				if (error.message !== NOT_APPROVED) throw error; // an approver has just left the group
				dialog.isBusy = false;
			}
		}
		redraw();
		await waitUnlessAborted(signal, (wake) =>
			setTimeout(wake, polls < FAST_POLLS ? FAST_INTERVAL_MS : SLOW_INTERVAL_MS),
		);
	}
}

async function poll(dialog) {
	const { request, held } = dialog;
	try {
		dialog.state = (await listPending({ namespace: held.namespace })).find(
			({ accessor }) => accessor === held.accessor,
		);
		dialog.problem = "";
	} catch (error) {
		if (error.status >= 400 && error.status < 500 && error.status !== 429) throw error;
		dialog.problem = error.message; // the request survives a failover
		return;
	}
	if (!dialog.state) throw new ApprovalError(request, APPROVAL_EXPIRED);
	const { denial } = dialog.state;
	if (denial)
		throw new ApprovalError(
			request,
			`${denial.entity_display_name ?? denial.entity_name} denied the request${denial.reason ? `: ${denial.reason}` : "."}`,
		);
}

const Question = (dialog) =>
	h(
		"form",
		{ onsubmit: dialog.confirm },
		h(
			"p",
			null,
			`Others must approve before you ${VERBS[dialog.request.method]} `,
			h("code", null, dialog.request.path),
			".",
		),
		Field({
			id: "approval-reason",
			label: "Reason",
			help: "Optional. The approvers see it.",
			maxlength: REASON_CHARACTERS_MAX,
			value: dialog.reason,
			oncreate: focus, // Enter only asks others
			oninput: (event) => (dialog.reason = event.target.value),
		}),
		h(
			"div",
			{ class: "actions" },
			Button({ kind: "primary", type: "submit", busy: dialog.isBusy }, "Request approval"),
			Button({ onclick: cancelAll, busy: dialog.isBusy }, "Cancel"),
		),
	);

const Progress = ({ request, state, problem, isBusy }) =>
	h(
		"div",
		{ class: "stack tight approval-progress", "aria-live": "polite", tabindex: -1, oncreate: focus },
		h(
			"p",
			null,
			"Keep this tab open. It continues by itself after the approval. You can work in another tab meanwhile.",
		),
		Properties([
			["Request", h("code", null, `${VERBS[request.method]} ${request.path}`)],
			state && ["Approvals", Factors(state)],
			state && ["Expires", formatRelative(state.expire_time)],
		]),
		problem && Notice("warning", `${problem} Still waiting.`),
		h("div", null, Button({ onclick: cancelAll, busy: isBusy }, "Withdraw")),
	);

/** Draw the dialog of the request that is waiting, if there is one. */
export function ApprovalLayer() {
	const dialog = current;
	if (!dialog) return null;
	return h(
		"dialog",
		{
			key: dialog,
			"aria-labelledby": "approval-title",
			oncreate: (element) => showDialog((dialog.element = element)),
			onclose: () => current === dialog && cancelAll(),
		},
		h("h2", { id: "approval-title" }, dialog.held ? "Waiting for approval" : "Approval required"),
		dialog.held ? Progress(dialog) : Question(dialog),
	);
}
