// Enroll an authenticator app: show the QR code once, and test a passcode.

import { loadCapabilities, OWN_WARNINGS, write } from "../../api.js";
import { Button } from "../../components/basics.js";
import { openDialog } from "../../components/dialog.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { announce } from "../../components/status.js";
import { explainFactorError } from "../../explanations.js";
import { TOTP } from "./coverage.js";
import { SetupCode } from "./setup_code.js";

const PASSCODE = { required: true, inputmode: "numeric", help: "The test uses it up: log in with the next one." };

/**
 * Enroll a person in a TOTP method, or without `person` the caller. Resolves to whether they now have a secret.
 * @param {string} methodID
 * @param {{id: string, title: string}} [person]
 */
export async function enroll(methodID, person) {
	const prefix = person ? `${TOTP}admin-` : TOTP;
	const body = { method_id: methodID, entity_id: person?.id };
	const can = await loadCapabilities([`${prefix}verify`, `${TOTP}admin-destroy`]);
	const { data, warnings } = await write(`${prefix}generate`, body, null, OWN_WARNINGS);
	if (!data) throw new Error(warnings.join("\n"));
	const canTest = can(`${prefix}verify`, "update");
	const state = { passcode: "" };
	async function submit(close) {
		if (canTest)
			await write(`${prefix}verify`, { ...body, passcode: state.passcode.replaceAll(" ", "") }).catch((error) => {
				throw Object.assign(error, { message: explainFactorError(error) });
			});
		close(true);
	}
	const isFinished = await openDialog(person ? `Enroll ${person.title}` : "Enroll your device", (close) =>
		JobForm(
			{
				state,
				action: canTest ? "Test and finish" : "Finish",
				submit: () => submit(close),
				others: canTest && Button({ onclick: () => close(true) }, "Finish without a test"),
			},
			SetupCode(data),
			canTest && TextField(state, "passcode", "Passcode from the app", PASSCODE),
		),
	);
	if (isFinished) announce(person ? `Enrolled ${person.title}.` : "Enrolled your device.");
	else if (person && can(`${TOTP}admin-destroy`, "update")) {
		// A secret that no device has would count as an enrollment, and hide that the person is locked out.
		await write(`${TOTP}admin-destroy`, body);
		return false;
	} else announce("The secret was saved but not tested. If no device has it, an operator must reset it.", "warning");
	return true;
}
