// The page of a share link, which needs no login. Only a click unwraps the token, so a link preview cannot use it up.

import { send } from "../../api.js";
import { Button, Notice, Standalone } from "../../components/basics.js";
import { DialogLayer } from "../../components/dialog.js";
import { Time } from "../../components/page.js";
import { SecretValue } from "../../components/secret_value.js";
import { StatusRegion } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { h } from "../../render.js";
import { currentRoute } from "../../router.js";
import { openDownload } from "../kv/download.js";
import { WRAP_PATH } from "./create.js";

async function lookUp(token) {
	if (!token) return { problem: "This link is incomplete. Copy all of it, including the part after #." };
	try {
		const { data } = await send({ method: "POST", path: "sys/wrapping/lookup", token: "", body: { token } });
		// Unwrapping any other token could log in, or run a request that awaits approval.
		if (!data.creation_path.endsWith(WRAP_PATH)) return { problem: "This link does not have a shared value." };
		return { expiresAt: Date.parse(data.creation_time) + data.creation_ttl * 1000 };
	} catch (error) {
		return describeError(error);
	}
}

function describeError({ status, message }) {
	if (status !== 400 && status !== 403) return { error: message };
	return {
		problem: "This link has expired, was withdrawn, or was already opened. If you did not open it, tell the sender.",
	};
}

/** Return the view of the link in the address bar, which lives until `signal` aborts. */
export async function openReceive(/** @type {AbortSignal} */ signal) {
	const { token } = currentRoute().query;
	const state = { problem: "", error: "", expiresAt: 0, data: null, isBusy: false, ...(await lookUp(token)) };
	async function unwrap() {
		Object.assign(state, { isBusy: true, error: "" });
		try {
			state.data = (await send({ method: "POST", path: "sys/wrapping/unwrap", token, isExact: true })).data;
			history.replaceState(null, "", location.pathname);
			addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
		} catch (error) {
			Object.assign(state, describeError(error));
		}
		state.isBusy = false;
	}
	const Values = () => [
		Notice("warning", "Save what you need now. The link is used up, and this page cannot be loaded again."),
		h(
			"div",
			{ class: "share-values" },
			Properties(Object.entries(state.data).map(([key, value]) => [h("code", null, key), SecretValue(key, value)])),
		),
		h(
			"div",
			{ class: "actions" },
			Button({ icon: "download", onclick: () => openDownload("shared", state.data) }, "Download"),
		),
	];
	function Content() {
		if (state.data) return Values();
		if (state.problem) return Notice("warning", state.problem);
		return [
			state.error && Notice("danger", state.error),
			state.expiresAt
				? [
						h("p", { class: "muted" }, "You can open it once. The link expires ", Time(state.expiresAt), "."),
						Button({ kind: "primary", icon: "eye", busy: state.isBusy, onclick: unwrap }, "Open the secret"),
					]
				: Button({ onclick: () => location.reload() }, "Retry"),
		];
	}
	document.title = "Shared secret · Strongroom";
	return () => [
		Standalone(state.problem ? "This link does not work" : "A secret was shared with you", Content()),
		StatusRegion(),
		DialogLayer(),
	];
}
