// The webhooks, with the state of their queues.

import { list, loadCapabilities, read, remove, write } from "../../api.js";
import { Badge, Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { watchStatus } from "../../components/live_status.js";
import { Empty, Page, Section, Time } from "../../components/page.js";
import { SecretValue } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { announce, reportErrors } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { formatNames, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { parseFilter } from "./folder.js";
import { editWebhook, rotateSecret, WEBHOOKS } from "./forms.js";

const NEW_WEBHOOK = `${WEBHOOKS}new`; // stands for any name when the capabilities are looked up
const STATES = {
	ok: ["ok", "Healthy"],
	failing: ["danger", "Failing"],
	misconfigured: ["warning", "Misconfigured"],
	disabled: ["danger", "Disabled"],
	held: ["warning", "On hold"],
};

async function load(signal, options) {
	const { keys } = await list(WEBHOOKS, {}, signal, options);
	const paths = keys.flatMap((name) => ["", "/status", "/test", "/rotate-secret"].map((end) => WEBHOOKS + name + end));
	const can = await loadCapabilities([NEW_WEBHOOK, ...paths]);
	const readIfAllowed = (path) => (can(path, "read", "sudo") ? read(path, {}, signal, options) : null);
	const webhooks = await Promise.all(
		keys.map(async (name) => ({
			name,
			config: await readIfAllowed(WEBHOOKS + name),
			status: await readIfAllowed(`${WEBHOOKS}${name}/status`),
		})),
	);
	return { can, webhooks };
}

async function sendTest(state, name) {
	announce(`Sending a test event to ${name}…`, "info");
	const { data } = await write(`${WEBHOOKS}${name}/test`);
	await state.refresh();
	if (!data.delivered) throw new Error(`${name} did not accept the test event: ${data.error}`);
	announce(`${name} accepted the test event, with status ${data.status_code}.`);
}

const deleteWebhook = (state, { name, status }) =>
	confirmAction({
		title: `Delete the webhook ${name}?`,
		text: `Its URL, its secret and ${status ? pluralize(status.queued, "queued event") : "its queue"} are deleted.`,
		name,
		action: "Delete",
		run: () => remove(WEBHOOKS + name).then(state.refresh),
	});

/** Open a form that may return a new signing secret, and show that. */
async function showSecretOf(state, openForm) {
	if (!(await state.once.confirmDiscard())) return;
	const result = await openForm();
	if (!result) return;
	state.secret = result.secret ? result : null;
	state.once.hold("signing secret", result.secret);
	await state.refresh();
}

function Actions(state, webhook) {
	const { name, config, status } = webhook;
	const allows = (end, capability = "update") => state.can(WEBHOOKS + name + end, capability, "sudo");
	const Quiet = (icon, label, onclick) => Button({ kind: "quiet", icon, label, onclick });
	return [
		allows("/test") &&
			status?.state !== "held" &&
			Button({ onclick: reportErrors(() => sendTest(state, name)) }, "Send a test"),
		config && allows("") && Quiet("edit", `Edit ${name}`, () => showSecretOf(state, () => editWebhook(webhook))),
		allows("/rotate-secret") &&
			Quiet("key", `Rotate the secret of ${name}`, () => showSecretOf(state, () => rotateSecret(name))),
		allows("", "delete") && Quiet("trash", `Delete ${name}`, () => deleteWebhook(state, webhook)),
	];
}

const Chips = (values) =>
	h(
		"div",
		{ class: "row" },
		values.map((value) => h("code", { class: "chip" }, value)),
	);

const FailureNotice = (status) =>
	Notice(
		"danger",
		status.consecutive_failures ? "A delivery failed " : "A test failed ",
		Time(status.last_failure_time),
		`: ${status.last_error}`,
		status.queued > 0 && "\nThe events stay queued, and are retried.",
	);

function Webhook(state, webhook) {
	const { name, config, status } = webhook;
	const [tone, title] = STATES[status?.state] ?? [];
	const secret = state.secret?.name === name && state.secret.secret;
	const { folder, rest } = parseFilter(config?.filter ?? "");
	return Section(
		{ title: [name, " ", title && Badge(tone, title)], actions: Actions(state, webhook) },
		secret && state.once.view(),
		status?.state === "failing" && FailureNotice(status),
		status?.unmatched_event_types?.length > 0 &&
			Notice("warning", `No event has a type that matches ${formatNames(status.unmatched_event_types)}.`),
		status?.state === "disabled" &&
			Notice("danger", `${status.last_error}\nThe events stay queued. Edit and save the webhook to resume.`),
		Properties([
			secret && ["Signing secret", SecretValue("signing secret", secret)],
			config && ["Events", Chips(config.event_types)],
			config?.namespaces.length > 0 && ["Namespaces besides root", Chips(config.namespaces)],
			folder && ["Folder", h("code", null, folder.mount + folder.name)],
			rest && ["Filter", h("code", null, rest)],
			status && [
				"Deliveries",
				[
					`${status.delivered.toLocaleString("en")} delivered, ${status.queued.toLocaleString("en")} queued`,
					status.last_success_time &&
						h("span", { class: "muted" }, " (the last one ", Time(status.last_success_time), ")"),
				],
			],
			status?.dropped + status?.gaps > 0 && [
				"Lost",
				Badge("warning", `${pluralize(status.dropped, "event")} dropped, ${pluralize(status.gaps, "gap")}`),
			],
		]),
	);
}

export default async function openWebhooks(page) {
	const live = watchStatus(page.signal, async (options) => Object.assign(state, await load(page.signal, options)));
	const state = { can: null, webhooks: [], once: createShownOnce(page), secret: null, refresh: live.refresh };
	await live.start();
	const onclick = () => showSecretOf(state, () => editWebhook(null));
	const requests = () => [
		...state.webhooks.map(({ name }) => ({
			label: `Status of ${name}`,
			method: "GET",
			path: `${WEBHOOKS}${name}/status`,
			sudo: true,
		})),
		{ label: "List the webhooks", method: "LIST", path: WEBHOOKS, sudo: true },
	];
	return () => {
		const addButton =
			state.can(NEW_WEBHOOK, "update", "sudo") && Button({ kind: "primary", icon: "plus", onclick }, "Add a webhook");
		const text = "A webhook posts events to a URL, for example to tell approvers of a request in their chat.";
		return Page(
			{ title: "Webhooks", requests, actions: state.webhooks.length > 0 && addButton },
			state.webhooks.length
				? live.view(state.webhooks.map((webhook) => Webhook(state, webhook)))
				: live.view(Empty({ icon: "link", title: "No webhooks", text, action: addButton })),
		);
	};
}
