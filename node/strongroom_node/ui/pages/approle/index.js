// An AppRole mount: its applications, and the page of one role.

import { loadCapabilities, read, remove } from "../../api.js";
import { Button } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page, splitCrumbs } from "../../components/page.js";
import { References } from "../../components/picker.js";
import { announce, reportErrors } from "../../components/status.js";
import { Properties } from "../../components/table.js";
import { formatSpan, pluralize } from "../../format.js";
import { POLICIES } from "../../references.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { openGenerated } from "../engine_header.js";
import { describeMountHeader, listMountPaths } from "../mount_header.js";
import { AllOperations, createFilteredTable } from "../people/common.js";
import { listAll } from "../people/directory.js";
import { canDeliver, createDelivery, listRolePaths } from "./delivery.js";

export default function openAppRole(page) {
	if (page.query.view === "edit") return openGenerated(page);
	if (page.path !== page.mount.path) return openRole(page);
	return openRoles(page);
}

async function openRoles(page) {
	const { mount, signal } = page;
	const base = `${mount.path}role/`;
	const can = await loadCapabilities([...listMountPaths(mount), base, ...listRolePaths(`${base}name`)]);
	if (!can(base, "list")) return openGenerated(page); // it shows the paths in the token's policies
	const roles = await listAll(base, signal);
	const Connect = () =>
		can(`${base}name`, "read", "create") &&
		canDeliver(can, `${base}name`) &&
		Button(
			{
				kind: "primary",
				icon: "plus",
				href: link("sys/connect/application", { mount: mount.path.slice("auth/".length, -1) }),
			},
			"Connect an application",
		);
	const table = createFilteredTable({
		label: "Roles",
		searchText: ({ id }) => id,
		columns: [{ title: "Role", cell: ({ id }) => h("a", { href: link(base + id) }, id) }],
	});
	return () => {
		const header = describeMountHeader(mount, can);
		return Page(
			{
				...header,
				requests: () => [{ method: "LIST", path: base.slice(0, -1) }],
				actions: [AllOperations(mount.path), header.actions, roles.length > 0 && Connect()],
			},
			roles.length
				? table(roles)
				: Empty({
						title: "No applications yet",
						text: "Give an application a policy, a role and a secret ID, and get the configuration of its agent.",
						action: Connect(),
					}),
		);
	};
}

async function openRole(page) {
	const { path, mount } = page;
	const name = path.split("/").at(-1);
	const can = await loadCapabilities([...listRolePaths(path), `${path}/secret-id/`]);
	const role = can(path, "read") && (await read(path));
	if (!role) return openGenerated(page);
	const delivery = createDelivery(page, { isReplacement: true });
	const deliver = reportErrors(async () => (await delivery.confirmDiscard()) && delivery.generate(mount.path, name));
	const formatTTL = (seconds, fallback) => (seconds ? formatSpan(seconds) : fallback);
	const networks = [...(role.secret_id_bound_cidrs ?? []), ...(role.token_bound_cidrs ?? [])];
	return () =>
		Page(
			{
				title: name,
				crumbs: splitCrumbs(mount.path, path),
				requests: () => [{ method: "GET", path }],
				actions: [
					can(path, "delete") &&
						Button({ kind: "danger", icon: "trash", onclick: () => deleteRole(page, name) }, "Delete"),
					can(path, "update") && Button({ icon: "edit", href: link(path, { view: "edit" }) }, "Edit"),
					role.bind_secret_id &&
						canDeliver(can, path) &&
						Button({ kind: "primary", onclick: deliver }, "New secret ID"),
				],
			},
			delivery.credentials && h("form", { onsubmit() {} }, delivery.Settings()),
			delivery.view(),
			Properties([
				["Policies", References(POLICIES, role.token_policies)],
				["Token TTL", formatTTL(role.token_period || role.token_ttl, "The mount's default")],
				...(role.bind_secret_id
					? [
							["Secret ID TTL", formatTTL(role.secret_id_ttl, "No expiry")],
							[
								"Logins per secret ID",
								role.secret_id_num_uses ? pluralize(role.secret_id_num_uses, "login") : "Unlimited",
							],
						]
					: [["Secret ID", "Not required"]]),
				networks.length > 0 && ["Restricted to", [...new Set(networks)].join(", ")],
			]),
			h(
				"div",
				{ class: "actions" },
				can(`${path}/secret-id/`, "list") && Button({ href: link(`${path}/secret-id/`) }, "Secret IDs"),
				AllOperations(path),
			),
		);
}

async function deleteRole({ path, mount }, name) {
	const isDone = await confirmAction({
		title: `Delete ${name}?`,
		text: "Its secret IDs and tokens stop working. Their leased secrets run to their expiry, and its policies stay.",
		action: "Delete",
		name,
		run: () => remove(path),
	});
	if (!isDone) return;
	navigate(mount.path);
	announce(`Deleted ${name}.`);
}
