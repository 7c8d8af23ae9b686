// Ask for the second factors that a policy's `mfa_methods` requires for a request, and send the request again.
//
// The dialog has a layer of its own, because it often opens above the dialog that sent the request.

import { PREVIEW } from "../api.js";
import { OPERATIONS, VERBS } from "../copy_as.js";
import { explainFactorError } from "../explanations.js";
import { requestChallenge, signChallenge } from "../passkey.js";
import { h, redraw } from "../render.js";
import { Button, Field, Notice } from "./basics.js";
import { showDialog } from "./dialog.js";

let current = null;

/**
 * Resolve to the result of `resend(header)`, or throw `denial` if the user cancels. `hints` are the server's
 * `METHOD[:KIND]` of each factor. `cancel` aborts `signal`.
 * @param {{request: any, hints: string[], denial: Error, resend: (header: string) => Promise<any>}} stepUp
 */
export async function requestFactors(stepUp, signal, cancel) {
	if (signal.aborted) throw stepUp.denial;
	const { promise, resolve, reject } = Promise.withResolvers();
	const factors = stepUp.hints.map((hint) => hint.split(":")).map(([name, kind]) => ({ name, kind, passcode: "" }));
	const dialog = { ...stepUp, factors, signal, cancel, resolve, reject, error: "", isSent: false, element: null };
	// A request that was sent may have run, so its own result is reported.
	signal.addEventListener("abort", () => dialog.isSent || reject(stepUp.denial));
	current = dialog;
	redraw();
	return promise.finally(() => {
		current = null;
		dialog.element?.close();
		redraw();
	});
}

async function formatFactor({ request, signal }, { name, kind, passcode }) {
	if (!kind) return name;
	if (kind !== "ASSERTION") return `${name}:${passcode.replaceAll(" ", "")}`;
	const body = { method_id: name, purpose: "request", operation: OPERATIONS[request.method], path: request.path };
	// A prompt for the challenge would wait for this one to close.
	const challenge = await requestChallenge(body, { ...PREVIEW, namespace: request.namespace, token: request.token });
	return `${name}:${await signChallenge(challenge, signal)}`;
}

async function submit(dialog) {
	if (dialog.isBusy) return;
	Object.assign(dialog, { isBusy: true, error: "" });
	try {
		const values = [];
		for (const factor of dialog.factors) values.push(await formatFactor(dialog, factor));
		dialog.signal.throwIfAborted();
		dialog.isSent = true;
		dialog.resolve(await dialog.resend(values.join(",")));
	} catch (error) {
		const canRetry = !dialog.isSent || (error.status === 403 && error.message.includes("MFA method"));
		if (!canRetry || dialog.signal.aborted) dialog.reject(error);
		Object.assign(dialog, { error: explainFactorError(error), isBusy: false, isSent: false });
	}
}

function Factor(factor, index) {
	if (factor.kind === "ASSERTION") return h("p", { class: "muted" }, "Your browser will ask for your passkey.");
	if (!factor.kind) return h("p", { class: "muted" }, `Choose Verify, then approve the ${factor.name} notification.`);
	return Field({
		id: `step-up-${index}`,
		label: `Passcode (${factor.name})`,
		required: true,
		pattern: "[ -+\\--~]+", // what a header can carry, without its separator
		inputmode: "numeric",
		value: factor.passcode,
		oninput: (event) => (factor.passcode = event.target.value),
	});
}

/** Draw the dialog of the request that needs a second factor, if there is one. */
export function StepUpLayer() {
	const dialog = current;
	if (!dialog) return null;
	const { request, factors, error, isBusy, cancel } = dialog;
	return h(
		"dialog",
		{
			key: dialog,
			"aria-labelledby": "step-up-title",
			oncreate: (element) => showDialog((dialog.element = element)),
			onclose: () => current === dialog && cancel(),
		},
		h("h2", { id: "step-up-title" }, "Verify your identity"),
		h(
			"form",
			{ onsubmit: () => submit(dialog) },
			h("p", null, `You need a second factor to ${VERBS[request.method]} `, h("code", null, request.path), "."),
			factors.map(Factor),
			error && Notice("danger", error),
			h(
				"div",
				{ class: "actions" },
				Button({ kind: "primary", type: "submit", busy: isBusy }, "Verify"),
				Button({ "data-cancel": true, onclick: cancel }, "Cancel"),
			),
		),
	);
}
