// ACL policies: the list, and one policy with its holders.

import { loadCapabilities } from "../../api.js";
import { catalog, hasEndpoint } from "../../catalog.js";
import { Button, Notice } from "../../components/basics.js";
import { CodeView } from "../../components/code_editor.js";
import { confirmAction } from "../../components/dialog.js";
import { openNameList } from "../../components/name_list.js";
import { Empty, Page, Section } from "../../components/page.js";
import { copyText, reportErrors } from "../../components/status.js";
import { h } from "../../render.js";
import { link, navigate } from "../../router.js";
import { PolicyWarning } from "../people/team_names.js";
import { isAvailable } from "../registry.js";
import { openEditor, Warnings } from "./editor.js";
import { HOLDERS, openHolders } from "./holders.js";
import { loadImpact } from "./impact.js";
import { checkRules, isJSON } from "./rules.js";
import { BASE, buildCrumbs, deletePolicy, readText } from "./store.js";

export default async function openPolicies(page) {
	const name = page.path.slice(BASE.length);
	if (page.query.view === "edit") return openEditor(page, name);
	return name ? openPolicy(page, name) : openList(page);
}

async function openList({ signal }) {
	const [can, names] = await Promise.all([
		loadCapabilities([`${BASE}new`]),
		openNameList({ path: BASE, signal, icon: "shield", target: (name) => BASE + name }),
	]);
	const actions =
		can(`${BASE}new`, "update") &&
		Button({ kind: "primary", icon: "plus", href: link(BASE, { view: "edit" }) }, "Create policy");
	const requests = () => [{ label: "List", method: "LIST", path: BASE, cli: ["policy", "list"] }];
	return () =>
		Page({ title: "Policies", summary: "A token may do only what its policies grant.", actions, requests }, names());
}

async function openPolicy({ signal }, name) {
	const path = BASE + name;
	const [can, text] = await Promise.all([loadCapabilities([path, HOLDERS + name]), readText(name)]);
	const Edit = (label) =>
		name !== "root" &&
		can(path, "update") &&
		Button({ kind: "primary", icon: "edit", href: link(path, { view: "edit" }) }, label);
	const onclick = reportErrors(() => confirmDeletion(name, text, can(path, "update"), signal));
	const actions = text !== null && [
		!["root", "default"].includes(name) &&
			can(path, "delete") &&
			Button({ kind: "danger", icon: "trash", onclick }, "Delete"),
		Edit("Edit"),
	];
	const hasHolders = name !== "root" && hasEndpoint(`${HOLDERS}{name}`) && can(HOLDERS + name, "read", "sudo");
	const holders = hasHolders ? openHolders(name, signal) : () => null;
	const requests = () => [
		{ label: "Read", method: "GET", path, cli: ["policy", "read", name] },
		hasHolders && {
			label: "List the holders",
			method: "GET",
			path: HOLDERS + name,
			sudo: true,
			cli: ["policy", "holders", name],
		},
		{ label: "Delete", method: "DELETE", path, cli: ["policy", "delete", name] },
	];
	const warnings = checkRules(text ?? "", catalog.mounts);
	return () =>
		Page(
			{ title: name, crumbs: buildCrumbs(name), actions, requests },
			text === null && Empty({ icon: "shield", title: "No such policy", action: Edit("Create") }),
			name === "root" && Notice("info", "The root policy allows everything, and cannot be changed."),
			PolicyWarning(name, text),
			text && Rules(text, warnings),
			holders(),
		);
}

function Rules(text, warnings) {
	const actions = [
		isAvailable("denied") && Button({ kind: "quiet", icon: "help", href: link("sys/explain") }, "Check a request"),
		Button({ kind: "quiet", icon: "copy", label: "Copy policy", onclick: () => copyText(text, "the policy") }),
	];
	return Section(
		{ title: "Rules", actions },
		Warnings(warnings),
		CodeView(text, isJSON(text) ? "json" : "hcl", warnings),
	);
}

async function confirmDeletion(name, text, isReversible, signal) {
	const impact = await loadImpact(name, "", signal);
	if (signal.aborted) return; // another namespace may be open, with a policy of the same name
	const isDeleted = await confirmAction({
		title: `Delete ${name}?`,
		text: [
			PolicyWarning(name, text),
			h("p", null, "Tokens with this policy immediately lose what it grants."),
			impact(),
		],
		action: "Delete",
		name: isReversible ? null : name,
		run: () => deletePolicy(name, isReversible),
	});
	if (isDeleted) navigate(BASE);
}
