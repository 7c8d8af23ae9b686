// The state of a secondary, and its promotion. A secondary has no logins, so each action takes a token.

import { getToken, send } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { JobForm, TextField } from "../../components/job_form.js";
import { NodeLink } from "../../components/node_link.js";
import { copyText } from "../../components/status.js";
import { Steps } from "../../components/steps.js";
import { Properties } from "../../components/table.js";
import { h } from "../../render.js";
import { tabState } from "../../storage.js";
import {
	AccessFields,
	ActivationField,
	buildActivation,
	Connection,
	DR,
	formatLag,
	isConnected,
	SWITCHOVER_STEPS,
} from "./replication.js";
import { SITES } from "./role.js";
import { switchover } from "./switchover.js";

/** @type {Record<string, [string, string, string]>} */
const STATES = {
	"stream-wals": ["ok", "Following the primary", "This site has a copy of its data, and can take over."],
	copying: ["info", "Copying", "This site is taking a full copy of the primary."],
	revoked: ["danger", "Revoked", "The primary no longer has the link to this site. Link it again."],
	idle: ["warning", "Demoted", "Writes and logins fail until another site is promoted. This site then follows it."],
	fenced: [
		"danger",
		"Fenced",
		"Another site was promoted. Its Sites page says whether a write of this site was lost. Link this site to it.",
	],
	diverged: ["danger", "Diverged", "The primary has lost writes that this site has. Promote this site to keep them."],
};
const UNREACHABLE = ["warning", "The primary does not respond", "If it is lost, promote this site."];

/** Return this tab's token. After a reload, a secondary cannot look it up, so the session does not have it. */
export const findOwnToken = () => getToken() || tabState.load("login")?.token || "";

const readToken = (form) => form.token.trim() || findOwnToken();
const post = (path, token, body) => send({ method: "POST", path: DR + path, token, body, namespace: "" });

const TokenField = (form, id) =>
	TextField(form, "token", "Token", {
		id,
		type: "password",
		required: !findOwnToken(),
		placeholder: findOwnToken() && "Your current token",
		help: "A token of the primary, or a DR operation token from this site's key holders.",
	});

function describeLoss({ state, lag_seconds: lag }) {
	if (state === "idle" || state === "fenced")
		return "If another site has been promoted, both would accept writes, and those of one site would be lost.";
	const period = lag == null ? "that this site has not received" : `of about the last ${formatLag(lag)}`;
	return `Writes ${period} may be lost. First remove the old primary from the load balancer, and stop it if you can.`;
}

async function promote(form, status, onpromoted) {
	const token = readToken(form);
	async function run(force) {
		await post("secondary/promote", token, { force });
		await onpromoted(token);
	}
	form.force = null;
	// Even without `force`, the server gives up on a primary that does not respond, so that case needs a confirmation too.
	if (status.state !== "stream-wals" || !isConnected(status.primaries[0])) return confirmPromotion(status, run);
	await run(false).catch((error) => {
		form.force = /force=true/.test(error.message) && (() => confirmPromotion(status, run));
		throw error;
	});
}

const confirmPromotion = (status, run) =>
	confirmAction({
		title: "Promote this site by force?",
		text: describeLoss(status),
		name: "promote",
		action: "Promote",
		run: () => run(true),
	});

function relink(panel) {
	const form = { activation: "", token: panel.token };
	const submit = (close) => post("secondary/update-primary", readToken(form), buildActivation(form)).then(close);
	openDialog("Link to a primary", (close) =>
		JobForm(
			{ state: form, action: "Follow this primary", kind: "danger", submit: () => submit(close) },
			Notice("warning", "Unless this site can continue where it is, it saves a snapshot, and then replaces its data."),
			ActivationField(form),
			AccessFields(form, "primary"),
			TokenField(form, "link-token"),
		),
	);
}

function NextStep({ primaries }) {
	const link = switchover.target ?? primaries[0];
	return [
		Steps(SWITCHOVER_STEPS, 2),
		h(
			"div",
			{ class: "actions" },
			NodeLink({
				address: link?.api_address ?? "",
				path: SITES,
				text: `Promote ${link?.node_id ?? "a secondary"} on its page`,
				kind: "primary",
			}),
			findOwnToken() &&
				Button({ icon: "copy", onclick: () => copyText(findOwnToken(), "your token") }, "Copy my token"),
		),
	];
}

function Details(status) {
	const [primary] = status.primaries;
	return Properties([
		primary && ["Primary", NodeLink({ address: primary.api_address, path: SITES }) || primary.node_id],
		primary && ["Link", h("div", null, Connection(primary))],
		["Lag", status.lag_seconds == null ? "Unknown" : formatLag(status.lag_seconds)],
		status.last_error && status.last_error !== primary?.last_error && ["Last error", status.last_error],
	]);
}

/** Return the view of a secondary's status. `onpromoted` receives the token that has promoted the site. */
export function createSecondaryPanel(onpromoted) {
	const form = { token: "", force: null, error: null };
	let shownTitle = "";
	const Promotion = (status, action, kind) =>
		JobForm(
			{
				state: form,
				action,
				kind,
				submit: () => promote(form, status, onpromoted),
				others: [
					form.force && Button({ kind: "danger", onclick: form.force }, "Promote by force"),
					status.state !== "idle" && Button({ onclick: () => relink(form) }, "Link to a primary"),
				],
			},
			TokenField(form, "token"),
		);
	return (status) => {
		const isLost = status.state === "stream-wals" && !isConnected(status.primaries[0]);
		const [tone, title, text] = isLost ? UNREACHABLE : (STATES[status.state] ?? ["info", status.state, ""]);
		// The rejection of a promotion describes the state at its time.
		if (title !== shownTitle) Object.assign(form, { error: null, force: null });
		shownTitle = title;
		return [
			h("div", { "aria-live": "polite" }, Notice(tone, h("strong", null, title), `. ${text}`)),
			status.state === "idle"
				? [
						NextStep(status),
						h(
							"details",
							null,
							h("summary", null, "The other site cannot take over"),
							Promotion(status, "Undo the demotion", "danger"),
						),
					]
				: [
						Details(status),
						status.timeline > 0 && Promotion(status, "Promote this site", tone === "danger" ? "danger" : "primary"),
					],
		];
	};
}
