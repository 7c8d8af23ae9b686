// Generate a database user, and renew or revoke its lease. Opening the page generates nothing.

import { loadCapabilities, send, write } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { JobForm } from "../../components/job_form.js";
import { Failure, Page, Section } from "../../components/page.js";
import { Value } from "../../components/record.js";
import { maskAll, SecretValue } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { announce, reportErrors } from "../../components/status.js";
import { Steps } from "../../components/steps.js";
import { Properties } from "../../components/table.js";
import { formatDuration, formatLabel, formatSpan } from "../../format.js";
import { h } from "../../render.js";
import { openGenerated } from "../engine_header.js";
import { readIfAllowed, SETUP_STEPS } from "./common.js";
import { formatConnectionString, formatServer } from "./products.js";

const RENEW = "sys/leases/renew";
const REVOKE = "sys/leases/revoke";
const TICK_MS = 1000;

const computeExpiry = (response) => Date.now() + response.lease_duration * 1000;

async function generate({ request, role, connection }) {
	const response = await send(request);
	if (!response) throw new Error(`Nothing exists at ${request.path}.`);
	const { data, lease_id: id, renewable } = response;
	// A policy can allow revoking only the leases of one role through the second path.
	const paths = [REVOKE, `${REVOKE}/${id}`];
	const can = await loadCapabilities([RENEW, ...paths]).catch(() => () => true); // a failure must not lose the password
	return {
		id,
		data,
		url: connection && formatConnectionString(connection, role, data),
		expiresAt: computeExpiry(response),
		canRenew: renewable && can(RENEW, "update"),
		revokePath: paths.find((path) => can(path, "update")),
	};
}

async function renew(lease) {
	const response = await write(RENEW, { lease_id: lease.id });
	lease.expiresAt = computeExpiry(response);
	announce(`Renewed for ${formatSpan(response.lease_duration)}.`);
}

function confirmRevocation(state) {
	const { id, data, revokePath } = state.lease;
	async function run() {
		await write(revokePath, { lease_id: id, sync: true });
		state.lease = null;
		state.once.hold("");
		announce(`Revoked ${data.username}.`);
	}
	const text = `The user ${data.username} is removed from the database. Whatever uses it loses its access.`;
	return confirmAction({ title: "Revoke these credentials?", text, action: "Revoke", run });
}

function Lease(state) {
	const { lease } = state;
	const { username, ...secrets } = lease.data;
	const seconds = Math.floor((lease.expiresAt - Date.now()) / 1000);
	const actions = seconds > 0 && [
		lease.canRenew && Button({ icon: "clock", onclick: reportErrors(() => renew(lease)) }, "Renew"),
		lease.revokePath && Button({ kind: "danger", onclick: () => confirmRevocation(state) }, "Revoke"),
	];
	return Section(
		{ title: "Credentials", actions },
		seconds > 0 && state.once.view(),
		Properties([
			["Username", Value("username", username, {})],
			...Object.entries(secrets).map(([name, value]) => [
				formatLabel(name),
				SecretValue(name.replaceAll("_", " "), value),
			]),
			lease.url && ["Connection string", SecretValue("connection string", lease.url)],
			["Expires in", seconds > 0 ? h("span", { role: "timer" }, formatDuration(seconds)) : Badge("danger", "Expired")],
			["Lease", Value("lease ID", lease.id, {})],
		]),
	);
}

export async function openCredentials(page, name) {
	const { mount, path, query, signal } = page;
	if (name.startsWith("{")) return openGenerated(page);
	const request = { label: "Generate", method: "GET", path };
	const header = { title: `Credentials for ${name}`, crumbs: [[mount.path, mount.path], [`creds/${name}`]] };
	if (!(await loadCapabilities([path]))(path, "read")) return () => Page(header, Failure({ status: 403, request }));
	const role = await readIfAllowed(`${mount.path}roles/${name}`, signal);
	const connection = role && (await readIfAllowed(`${mount.path}config/${role.db_name}`, signal));
	const state = { lease: null, once: createShownOnce(page) };
	async function submit() {
		if (!(await state.once.confirmDiscard())) return;
		state.lease = await generate({ request, role, connection });
		const { password, rsa_private_key: rsaKey, private_key: key } = state.lease.data;
		maskAll();
		state.once.hold(password ? "password" : "private key", password ?? rsaKey ?? key);
	}
	page.every(TICK_MS, () => {}); // redraws the countdown
	const server = connection && formatServer(connection) !== "–" ? ` on ${formatServer(connection)}` : "";
	const ttl = role?.default_ttl ? `after ${formatSpan(role.default_ttl)}` : "when its lease expires";
	const summary = `Each request creates a database user${server}, which is removed ${ttl}.`;
	return () =>
		Page(
			{ ...header, summary, requests: () => [request] },
			query.view === "setup" && Steps(SETUP_STEPS, state.lease ? SETUP_STEPS.length : 2),
			state.lease && Lease(state),
			JobForm({
				state,
				submit,
				kind: state.lease ? "" : "primary",
				action: state.lease ? "Generate another" : "Generate credentials",
			}),
		);
}
