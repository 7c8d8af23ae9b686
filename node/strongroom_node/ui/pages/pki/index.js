// The pages of a PKI mount: its setup, certificates, issuers and roles.

import { list } from "../../api.js";
import { Button } from "../../components/basics.js";
import { Empty, Page } from "../../components/page.js";
import { link } from "../../router.js";
import { loadEngineHeader, openGenerated } from "../engine_header.js";
import { openCertificate } from "./certificate.js";
import { loadUsableRoles } from "./common.js";
import { listCAKinds, listCAPaths } from "./create_ca.js";
import { openInventory } from "./inventory.js";
import { openIssue } from "./issue.js";
import { openIssuers } from "./issuers.js";
import { openCASetup } from "./setup_ca.js";
import { openRoleSetup } from "./setup_role.js";

const TABS = [
	["Certificates", "", "inventory", "read"],
	["Issuers", "issuers/"],
	["Roles", "roles/", "roles/", "list"],
];

export default async function openPKI(page) {
	const { mount, query, signal } = page;
	const [section, name] = page.path.slice(mount.path.length).split("/");
	if (section === "cert") return openCertificate(page, name);
	if (section === "issue") return openIssue(page, name);
	const { header, can } = await loadEngineHeader(page, TABS, [...listCAPaths(mount), `${mount.path}roles/{name}`]);
	const context = { ...page, header, can };
	if (section === "roles") return openGenerated(page, header);
	if (section === "issuers") return query.view === "create" ? openCASetup(context, false) : openIssuers(context);
	const hasIssuer = (await list(`${mount.path}issuers`, { limit: 1 }, signal)).keys.length > 0;
	if (!hasIssuer && listCAKinds(mount, can).length) return openCASetup(context, true);
	const mayAddRole = can(`${mount.path}roles/`, "list") && can(`${mount.path}roles/{name}`, "update");
	if (hasIssuer && mayAddRole && query.view === "setup") return openRoleSetup(context);
	return can(`${mount.path}inventory`, "read") ? openOverview(context, hasIssuer, mayAddRole) : openGenerated(page);
}

async function openOverview({ mount, header, signal }, hasIssuer, mayAddRole) {
	const empty = () =>
		Empty({
			icon: "certificate",
			title: "No unexpired certificates",
			text: hasIssuer ? "Certificates from roles with no_store are not listed." : "This mount has no CA yet.",
		});
	const [roles, { view, requests }] = await Promise.all([
		hasIssuer ? loadUsableRoles(mount.path, signal) : [],
		openInventory({ mounts: [mount.path], signal, empty }),
	]);
	const Primary = (href, text) => Button({ kind: "primary", icon: "plus", href }, text);
	const action = roles.length
		? Primary(link(`${mount.path}issue/${roles[0]}`), "Issue a certificate")
		: hasIssuer && mayAddRole && Primary(link(mount.path, { view: "setup" }), "Create a role");
	return () => Page({ ...header, actions: [header.actions, action], requests }, view());
}
