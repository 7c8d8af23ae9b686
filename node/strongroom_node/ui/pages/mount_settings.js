// Tune or disable a mount.

import { loadCapabilities, read, send } from "../api.js";
import { catalog, loadDocument, refreshMounts } from "../catalog.js";
import { Button } from "../components/basics.js";
import { confirmDeletion } from "../components/deletion.js";
import { createForm } from "../components/form.js";
import { Empty, Page, Section } from "../components/page.js";
import { Record } from "../components/record.js";
import { announce } from "../components/status.js";
import { formatField, parseField } from "../field_values.js";
import { createRebase } from "../merge.js";
import { describeMount } from "../openapi.js";
import { h } from "../render.js";
import { link, navigate, reload } from "../router.js";
import { offerRevert } from "../undo.js";
import { describeSyncedDeletion } from "./kv/synced.js";
import { canDisable, findTunePath, formatMountPath, formatType, listMountPaths } from "./mount_header.js";

const TTLS = ["default_lease_ttl", "max_lease_ttl"];
const AUTH_ONLY = ["token_type", "user_lockout_config"];
// What resets a setting that was absent; an empty value would leave it unchanged.
const RESETS = { default_lease_ttl: "system", max_lease_ttl: "system", listing_visibility: "hidden" };
const TTL_FIELD = { type: "integer", format: "seconds", isCommon: true };
const OVERRIDES = {
	description: { isCommon: true, description: "" },
	listing_visibility: { enum: ["hidden", "unauth"] },
	default_lease_ttl: { ...TTL_FIELD, description: "Empty means the server's default." },
	max_lease_ttl: { ...TTL_FIELD, description: "Empty means the server's maximum." },
};

async function loadFields(mount) {
	const tune = describeMount(await loadDocument("sys/"), "sys/").find(
		({ template }) => template === "sys/mounts/{path}/tune",
	);
	return tune.fields
		.filter(({ name }) => name !== "plugin_version" && (mount.isAuth || !AUTH_ONLY.includes(name)))
		.map((field) => ({ ...field, ...OVERRIDES[field.name] }))
		.sort((a, b) => Number(b.name === "description") - Number(a.name === "description"));
}

export default async function openSettings(page) {
	await refreshMounts();
	const mount = catalog.mounts.find((each) => listMountPaths(each).slice(1).includes(page.path));
	if (!mount) return () => Page({ title: "Not found" }, Empty({ icon: "search", title: "No such mount" }));
	const [can, fields] = await Promise.all([
		loadCapabilities([...listMountPaths(mount), `${mount.path}config`]),
		loadFields(mount),
	]);
	const [readPath, writePath] = ["read", "update"].map((capability) => findTunePath(mount, can, capability));
	// The tune path returns the effective TTLs. Only the mount's entry shows whether they are inherited.
	async function readValues() {
		const [settings, entry] = await Promise.all([
			read(readPath ?? page.path),
			read(`sys/internal/ui/mounts/${mount.path}`),
		]);
		return { ...settings, ...Object.fromEntries(TTLS.map((name) => [name, entry.config[name]])) };
	}
	const values = readPath || !canDisable(mount, can) ? await readValues() : null;
	const buildRequest = (changes) => ({
		label: "Tune",
		method: "POST",
		path: writePath,
		sudo: writePath.startsWith("sys/auth/"),
		body: Object.fromEntries(Object.entries(changes).map(([name, value]) => [name, value || (RESETS[name] ?? value)])),
	});
	const rebase = createRebase({ name: mount.path, base: values, read: readValues, fields });
	async function submit(edited) {
		const { changes, current } = await rebase(edited);
		await send(buildRequest(changes));
		const previous = fields
			.filter(({ name }) => name in changes)
			.map((field) => [field.name, current[field.name] ?? parseField(field, formatField(field, undefined))]);
		await offerRevert({
			name: mount.path,
			path: page.path,
			text: `Saved the settings of ${mount.path}.`,
			effect: "Undo restores the previous settings.",
			read: readValues,
			revert: () => send(buildRequest(Object.fromEntries(previous))),
		});
		reload();
	}
	const form = values && writePath && createForm({ fields, values, submit });
	if (form) page.guard(form.isDirty);
	const requests = () => [
		{ label: "Read the settings", method: "GET", path: readPath ?? page.path },
		form && buildRequest(form.readChanges()),
		{
			label: "Disable",
			method: "DELETE",
			path: formatMountPath(mount),
			sudo: mount.isAuth,
			cli: [mount.isAuth ? "auth" : "secrets", "disable", mount.path.replace(/^auth\//, "")],
		},
	];
	const summary = [`${formatType(mount)}, accessor `, h("code", null, mount.accessor)];
	const actions =
		formatType(mount) === "kv v2" &&
		can(`${mount.path}config`, "read") &&
		Button({ href: link(mount.path, { view: "config" }) }, "Version settings");
	return () =>
		Page(
			{ title: "Mount settings", summary, crumbs: [[mount.path, mount.path]], requests, actions },
			form ? form.view({ text: "Save" }) : values && Record(values, fields),
			canDisable(mount, can) &&
				Section(
					{ title: "Disable this mount" },
					h("p", { class: "muted" }, describeLoss(mount)),
					h("div", null, Button({ kind: "danger", icon: "trash", onclick: () => confirmDisable(mount) }, "Disable")),
				),
		);
}

const describeLoss = ({ isAuth }) =>
	`Its data becomes inaccessible, and all of its ${isAuth ? "service tokens" : "leases"} are revoked.`;

async function confirmDisable(mount) {
	const path = formatMountPath(mount);
	// The server names only the secrets that the token may delete, and an operator often has no access to any.
	const synced = formatType(mount) === "kv v2" ? describeSyncedDeletion(null) : "";
	const outcome = await confirmDeletion({
		title: `Disable ${mount.path}?`,
		text: `${describeLoss(mount)} ${synced}`.trim(),
		action: "Disable",
		name: mount.path.replace(/^auth\/|\/$/g, ""),
		path,
		entry: { kind: mount.isAuth ? "auth" : "mount", path: mount.path },
		erase: { path: path.replace("sys/", "sys/trash/"), query: { accessor: mount.accessor } },
	});
	if (!outcome) return;
	announce(`Disabled ${mount.path}. ${outcome}`);
	navigate("");
}
