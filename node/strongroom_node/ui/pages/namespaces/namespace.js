// One child namespace: its usage and limits, and the actions that lock and delete it.

import { list, loadCapabilities, read, write } from "../../api.js";
import { refreshNamespaces } from "../../catalog.js";
import { Button, Muted, Notice } from "../../components/basics.js";
import { confirmDeletion } from "../../components/deletion.js";
import { confirmAction } from "../../components/dialog.js";
import { TextField } from "../../components/job_form.js";
import { watchStatus } from "../../components/live_status.js";
import { Empty, Page, Section, splitCrumbs } from "../../components/page.js";
import { SecretValue } from "../../components/secret_value.js";
import { createShownOnce } from "../../components/shown_once.js";
import { announce } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { formatBytes, pluralize } from "../../format.js";
import { h } from "../../render.js";
import { link, navigate, reload } from "../../router.js";
import { editLimits, LIMITS } from "./limits.js";
import { loadUsage, NAMESPACES, RESOURCES, resolveNamespace, State, USAGE, Usage } from "./usage.js";

const LOCK = `${NAMESPACES}api-lock/lock/`;
const UNLOCK = `${NAMESPACES}api-lock/unlock/`;
const POLL_INTERVAL_MS = 3000;

function lock(state) {
	const { name } = state;
	async function run() {
		state.unlockKey = (await write(LOCK + name)).data.unlock_key;
		state.once.hold("unlock key", state.unlockKey);
		state.record.locked = true;
	}
	const text = `Every request to ${name} and to the namespaces below it fails until you unlock it, including logins. Leases still expire.`;
	return confirmAction({ title: `Lock ${name}?`, text, action: "Lock", run });
}

async function unlock({ name, can, once, unlockKey }) {
	const form = { key: unlockKey };
	const hasSudo = can(UNLOCK + name, "sudo");
	const help = hasSudo && "Your token has sudo, so it needs no key unless the lock was set from further up.";
	const text = () => TextField(form, "key", "Unlock key", { type: "password", required: !hasSudo, help });
	const run = () => write(UNLOCK + name, { unlock_key: form.key.trim() });
	if (!(await confirmAction({ title: `Unlock ${name}`, text, action: "Unlock", kind: "primary", run }))) return;
	once.release();
	announce(`Unlocked ${name}.`);
	reload();
}

async function deleteNamespace({ name, record, usage, once }) {
	const text = usage
		? `This revokes ${pluralize(usage.leases, "lease")}, and deletes ${pluralize(usage.mounts, "mount")} and ${formatBytes(usage.bytes)} of data.`
		: "This revokes all of its leases, and deletes all of its data.";
	const outcome = await confirmDeletion({
		title: `Delete ${name}?`,
		text,
		action: "Delete",
		name,
		path: NAMESPACES + name,
		entry: { kind: "namespace", path: `${name}/` },
		erase: { path: `sys/trash/namespaces/${name}`, query: { id: record.id } },
	});
	if (!outcome) return;
	once.release();
	await refreshNamespaces();
	announce(`Started deleting ${name}. ${outcome}`);
	navigate(NAMESPACES);
}

function Actions(state) {
	const { name, record, usage, can } = state;
	if (record.tainted) return null;
	return [
		// The server deletes only a namespace without children.
		!usage?.namespaces &&
			can(NAMESPACES + name, "delete") &&
			Button({ kind: "danger", icon: "trash", onclick: () => deleteNamespace(state) }, "Delete"),
		record.locked
			? can(UNLOCK + name, "update") && Button({ kind: "primary", onclick: () => unlock(state) }, "Unlock")
			: [
					can(LOCK + name, "update") && Button({ icon: "lock", onclick: () => lock(state) }, "Lock"),
					Button({ kind: "primary", href: link("", { namespace: resolveNamespace(name) }) }, "Open"),
				],
	];
}

function Limits({ name, usage, record, can }) {
	const canEdit = !record.tainted && can(LIMITS + name, "update");
	const actions = canEdit && Button({ icon: "edit", onclick: () => editLimits(name, usage) }, "Edit limits");
	const Value = (resource) => [Usage(usage, resource), !usage[`max_${resource}`] && Muted(", no limit")];
	return Section(
		{ title: "Usage and limits", actions },
		Properties([
			...Object.entries(RESOURCES).map(([resource, title]) => [title, Value(resource)]),
			["Request rate", usage.rate ? `At most ${usage.rate.toLocaleString("en")} per second on each node` : "No limit"],
		]),
		usage.namespaces > 0 &&
			h("p", { class: "help" }, "These include the namespaces below it. Delete those before this one."),
	);
}

const Details = ({ id, path, custom_metadata: metadata }) =>
	Section(
		{ title: "Details" },
		Properties([["Path", h("code", null, path)], ["ID", h("code", null, id)], ...Object.entries(metadata ?? {})]),
	);

const Deletion = ({ leases_left: count }) =>
	Notice(
		"warning",
		`Leases left to revoke: ${count}. The deletion waits while an external system rejects a revocation.`,
	);

/** @type {(page: any, name: string) => Promise<() => unknown>} */
export async function openNamespace(page, name) {
	const path = NAMESPACES + name;
	const can = await loadCapabilities([path, USAGE, LIMITS + name, LOCK + name, UNLOCK + name]);
	// A token that may only list namespaces gets the same record from the listing.
	const load = async (options) =>
		can(path, "read")
			? read(path, {}, page.signal, options)
			: (await list(NAMESPACES, {}, page.signal, options)).key_info[`${name}/`];
	const state = { name, can, record: null, usage: null, unlockKey: "", once: createShownOnce(page) };
	const getIntervalMs = () => (state.record?.tainted ? POLL_INTERVAL_MS : Infinity);
	const live = watchStatus(page.signal, async (options) => (state.record = await load(options)), getIntervalMs);
	[state.usage] = await Promise.all([can(USAGE, "list") ? loadUsage(name, page.signal) : null, live.start()]);
	const requests = () => [
		{ label: "Read the namespace", method: "GET", path },
		{ label: "Set a limit", method: "POST", path: LIMITS + name, body: { max_leases: state.usage?.max_leases ?? 0 } },
		{ label: "Lock it", method: "POST", path: LOCK + name },
	];
	const header = { title: name, crumbs: splitCrumbs(NAMESPACES, path) };
	return () =>
		state.record
			? Page(
					{ ...header, badge: State(state.record), actions: Actions(state), requests },
					state.record.tainted && live.view(Deletion(state.record)),
					state.unlockKey && [
						state.once.view(),
						Properties([["Unlock key", SecretValue("unlock key", state.unlockKey)]]),
					],
					state.usage && Limits(state),
					Details(state.record),
				)
			: Page(header, Empty({ icon: "search", title: "This namespace does not exist" }));
}
