// The MFA step of a login: passcodes, pushes and passkeys, and the enrollment of someone who has no factor yet.

import { send } from "../../api.js";
import { Button, Field, focus, Notice, Options, Standalone } from "../../components/basics.js";
import { StatusRegion } from "../../components/status.js";
import { explainFactorError } from "../../explanations.js";
import { getAssertion, isNotEnrolled, requestChallenge } from "../../passkey.js";
import { h } from "../../render.js";
import { logIn } from "../../session.js";
import { createPasskeyForm } from "./add_passkey.js";
import { invitation } from "./invitation.js";
import { SetupCode } from "./setup_code.js";

const isPasskey = ({ type }) => type === "webauthn";
const describe = (method) => method.name || (isPasskey(method) ? "Passkey" : method.type.toUpperCase());

/** Return the view that completes a pending login. `onback` returns to the first factor. */
export async function openMFAStep(requirement, onback) {
	const step = {
		requestID: requirement.mfa_request_id,
		constraints: Object.entries(requirement.mfa_constraints),
		values: {},
		setupCodes: {},
		passkeyForm: null,
		notice: "",
		error: "",
		isBusy: false,
	};
	const invited = step.constraints.flatMap(([, { any }]) => any).find(({ id }) => id === invitation.methodID);
	await run(step, () => (invited ? startEnrollment(step, invited) : loadSetupCodes(step)));
	const Enrollment = () =>
		Standalone(
			"Add a passkey",
			step.notice && Notice("info", step.notice),
			step.passkeyForm(Button({ onclick: () => run(step, () => endEnrollment(step, "")) }, "Back")),
		);
	return () => [step.passkeyForm ? Enrollment() : Verification(step, onback), StatusRegion()];
}

async function run(step, action) {
	if (step.isBusy) return;
	Object.assign(step, { isBusy: true, error: "" });
	await action().catch((error) => (step.error = explainFactorError(error)));
	step.isBusy = false;
}

// Any one method satisfies a constraint, and every constraint must be satisfied.
function listChoices({ constraints, values }) {
	return constraints.map(([name, { any }]) => {
		const chosen = any.find(({ id }) => id === values[`mfa-${name}`]);
		return { name, any, method: chosen ?? any.find((method) => method.self_enrollment_enabled) ?? any[0] };
	});
}

const listMethods = (step) => [...new Map(listChoices(step).map(({ method }) => [method.id, method])).values()];

async function loadSetupCodes(step) {
	for (const { id, self_enrollment_enabled: canEnroll } of listMethods(step)) {
		if (!canEnroll || step.setupCodes[id]) continue;
		const body = { mfa_request_id: step.requestID, mfa_method_id: id };
		const path = "identity/mfa/method/totp/self-enroll";
		step.setupCodes[id] = (await send({ method: "POST", path, body, token: "" })).data;
	}
}

async function startEnrollment(step, { id }, notice = "") {
	const challenge = await requestChallenge({ method_id: id, mfa_request_id: step.requestID, purpose: "create" });
	step.notice = notice;
	step.passkeyForm = createPasskeyForm({
		methodID: id,
		requestID: step.requestID,
		hasPasskey: challenge.options.excludeCredentials?.length > 0,
		others: challenge.enrollment_methods,
		onadded() {
			for (const [name] of step.constraints) step.values[`mfa-${name}`] = id;
			return run(step, () => endEnrollment(step, "Your passkey was added. Use it now to log in."));
		},
	});
}

function endEnrollment(step, notice) {
	Object.assign(step, { passkeyForm: null, notice });
	return loadSetupCodes(step);
}

async function verify(step) {
	const payload = {};
	for (const method of listMethods(step)) {
		const passcode = step.values[method.id]?.replaceAll(" ", "");
		payload[method.id] = passcode ? [passcode] : [];
		if (!isPasskey(method)) continue;
		try {
			payload[method.id] = [await getAssertion({ method_id: method.id, mfa_request_id: step.requestID })];
		} catch (error) {
			if (!isNotEnrolled(error)) throw error;
			return startEnrollment(step, method, "You have no passkey yet. An administrator can send you an invitation.");
		}
	}
	const body = { mfa_request_id: step.requestID, mfa_payload: payload };
	const { auth } = await send({ method: "POST", path: "sys/mfa/validate", body, token: "" });
	await logIn(auth.client_token, { isOwned: true });
}

function Verification(step, onback) {
	const methods = listMethods(step);
	const passkey = methods.find(isPasskey);
	const firstPasscode = methods.find((method) => method.uses_passcode);
	const enroll = () => run(step, () => startEnrollment(step, passkey));
	return Standalone(
		methods.some(({ id }) => step.setupCodes[id]) ? "Set up your authenticator app" : "Verify your identity",
		step.notice && Notice("ok", step.notice),
		h(
			"form",
			{ key: "verification", onsubmit: () => run(step, () => verify(step)) },
			listChoices(step).map((choice) => choice.any.length > 1 && MethodChoice(step, choice)),
			methods.map((method) => Factor(step, method, method === firstPasscode)),
			step.error && Notice("danger", step.error),
			Button(
				{ kind: "primary", type: "submit", busy: step.isBusy, oncreate: firstPasscode ? null : focus },
				passkey ? "Verify with passkey" : "Verify",
			),
			passkey && Button({ onclick: enroll }, "Add a passkey"),
			Button({ onclick: onback }, "Back"),
		),
	);
}

function MethodChoice(step, { name, any, method }) {
	const id = `mfa-${name}`;
	function onchange(event) {
		step.values[id] = event.target.value;
		return run(step, () => loadSetupCodes(step));
	}
	return Field(
		{ id, label: `Method for ${name}`, tag: "select", value: method.id, onchange },
		Options(any.map((each) => [each.id, describe(each)])),
	);
}

function Factor({ values, setupCodes }, method, hasFocus) {
	const { id } = method;
	if (isPasskey(method)) return h("p", { class: "muted" }, "Your browser will ask for your passkey.");
	if (!method.uses_passcode)
		return Notice("info", `Choose Verify, then approve the ${describe(method)} notification on your device.`);
	return [
		setupCodes[id] && SetupCode(setupCodes[id], id),
		Field({
			id,
			label: `Passcode (${describe(method)})`,
			required: true,
			value: values[id] ?? "",
			oninput: (event) => (values[id] = event.target.value),
			autocomplete: "one-time-code",
			inputmode: "numeric",
			oncreate: hasFocus ? focus : null,
		}),
	];
}
