// Add a passkey, during a login or on the account page. It needs a proof: an invitation, a passkey or a passcode.

import { send } from "../../api.js";
import { focus } from "../../components/basics.js";
import { JobForm, SelectField, TextField } from "../../components/job_form.js";
import { createCredential, getAssertion, PASSKEY_API, requestChallenge } from "../../passkey.js";
import { h } from "../../render.js";
import { forgetInvitation, invitation, parseInvitation } from "./invitation.js";

const INVITATION = "invitation";
const PASSKEY = "passkey";

/**
 * Return the view of the form. `others` are the MFA methods that may authorize a first passkey, and `requestID`
 * identifies a pending login.
 * @param {{methodID: string, hasPasskey?: boolean, others?: any[], requestID?: string, onadded: () => unknown}} options
 */
export function createPasskeyForm({ methodID, hasPasskey, others = [], requestID, onadded }) {
	const secret = invitation.methodID === methodID ? invitation.secret : "";
	const proofs = [
		...(hasPasskey
			? [[PASSKEY, "A passkey that you already have"]]
			: others.map(({ id, name, type }) => [id, name || type])),
		[INVITATION, "An invitation"],
	];
	const state = {
		name: "",
		proof: secret ? INVITATION : proofs[0][0],
		secret,
		passcode: "",
		assertion: "",
		credential: "",
	};
	const subject = { method_id: methodID, mfa_request_id: requestID };
	const needsAssertion = () => state.proof === PASSKEY && !state.assertion;
	const usesPasscode = () => others.find(({ id }) => id === state.proof)?.uses_passcode;
	async function submit() {
		// Two clicks, so that the user knows which prompt is for which device, and can swap security keys.
		if (needsAssertion()) return (state.assertion = await getAssertion({ ...subject, purpose: "enroll" }));
		state.credential ||= await createCredential(await requestChallenge({ ...subject, purpose: "create" }));
		const proof = buildProof(state, methodID, usesPasscode());
		const body = { ...subject, ...proof, name: state.name.trim(), credential: state.credential };
		try {
			await send({ method: "POST", path: `${PASSKEY_API}enroll`, body, token: requestID ? "" : undefined });
		} catch (error) {
			state.assertion = "";
			// After a wrong proof, the device's new passkey can still be enrolled.
			if (error.status !== 403 || /challenge/.test(error.message)) state.credential = "";
			throw error;
		}
		if (proof.invitation) forgetInvitation();
		await onadded();
	}
	return (buttons) =>
		JobForm(
			{ state, action: needsAssertion() ? "Confirm with existing passkey" : "Create passkey", submit, others: buttons },
			TextField(state, "name", "Name of the new passkey", { required: true, placeholder: "Laptop", oncreate: focus }),
			proofs.length > 1 && SelectField(state, "proof", "Confirm with", proofs),
			state.proof === INVITATION &&
				TextField(state, "secret", "Invitation", {
					type: "password",
					required: true,
					help: "The link or code from an administrator.",
				}),
			usesPasscode() && TextField(state, "passcode", "Passcode", { required: true, inputmode: "numeric" }),
			state.proof === PASSKEY &&
				h("p", { "aria-live": "polite" }, state.assertion && "Confirmed. Now create the passkey on the new device."),
		);
}

function buildProof({ proof, secret, assertion, passcode }, methodID, usesPasscode) {
	if (proof === INVITATION) return { invitation: parseInvitation(secret) };
	if (proof === PASSKEY) return { mfa_payload: { [methodID]: [assertion] } };
	return { mfa_payload: { [proof]: usesPasscode ? [passcode.replaceAll(" ", "")] : [] } };
}
