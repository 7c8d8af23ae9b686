// The form that sets a user's password.

import { write } from "../../api.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { announce } from "../../components/status.js";
import { explainCredentialError } from "../../explanations.js";

const PASSWORD = { type: "password", autocomplete: "new-password", required: true };

/**
 * Create the form for the user at `userPath`, and return its view.
 * @param {string} userPath
 * @param {string} action
 * @param {{needsCurrent: boolean, onsaved?: () => unknown}} options `needsCurrent`: for one's own user, without sudo.
 */
export function createPasswordForm(userPath, action, { needsCurrent, onsaved }) {
	const state = { current: "", password: "", repeated: "" };
	async function submit() {
		if (state.password !== state.repeated) throw new Error("The two passwords differ.");
		const body = { password: state.password, current_password: state.current || undefined };
		await write(`${userPath}/password`, body).catch((error) => {
			throw Object.assign(error, { message: explainCredentialError(error) });
		});
		Object.assign(state, { current: "", password: "", repeated: "" });
		announce("Changed the password.");
		onsaved?.();
	}
	return () =>
		JobForm(
			{ state, action, submit },
			needsCurrent &&
				TextField(state, "current", "Current password", { ...PASSWORD, autocomplete: "current-password" }),
			TextField(state, "password", "New password", { ...PASSWORD, help: "Existing tokens stay valid." }),
			TextField(state, "repeated", "Repeat the password", PASSWORD),
		);
}
