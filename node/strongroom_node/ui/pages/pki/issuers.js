// The issuers of a mount, as a tree below the CAs that signed them.

import { loadCapabilities, write } from "../../api.js";
import { Badge, Button, Icon, Muted, Notice } from "../../components/basics.js";
import { confirmAction, openDialog } from "../../components/dialog.js";
import { Empty, Page } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { link, reload } from "../../router.js";
import { CertificateFields, DownloadButton, Expiry, formatCertificateName, loadIssuers } from "./common.js";
import { listCAKinds } from "./create_ca.js";
import { namesIssuer } from "./x509.js";

/** Return each issuer once, after its parent, with its `depth`. Cross-signed CAs can form a cycle. */
function arrangeTree(issuers) {
	const isChild = (child, parent) => !namesIssuer(child, child) && namesIssuer(child, parent);
	const depths = new Map();
	function visit(issuer, depth) {
		if (depths.has(issuer)) return;
		depths.set(issuer, depth);
		for (const child of issuers.filter((other) => isChild(other, issuer))) visit(child, depth + 1);
	}
	const roots = issuers.filter((issuer) => !issuers.some((parent) => isChild(issuer, parent)));
	for (const issuer of [...roots, ...issuers]) visit(issuer, 0);
	return [...depths].map(([issuer, depth]) => ({ ...issuer, depth }));
}

async function confirmDefault(mount, issuer) {
	const name = formatCertificateName(issuer);
	const text = `Roles that name no issuer will issue from ${name}, and ${mount.path}ca and ${mount.path}crl will serve its certificate and CRL. Clients must already trust it.`;
	const run = () => write(`${mount.path}config/issuers`, { default: issuer.id });
	if (
		!(await confirmAction({ title: `Make ${name} the default?`, text, action: "Make default", kind: "primary", run }))
	)
		return;
	announce(`${name} is now the default issuer.`);
	reload();
}

function showIssuer(mount, issuer, can) {
	const path = `${mount.path}issuer/${issuer.id}`;
	const canSign = issuer.hasKey && !issuer.isRevoked && Date.parse(issuer.notAfter) > Date.now();
	const canPromote = canSign && !issuer.isDefault && can(`${mount.path}config/issuers`, "update");
	openDialog(formatCertificateName(issuer), () =>
		h(
			"div",
			{ class: "stack tight" },
			CertificateFields(issuer),
			h(
				"div",
				{ class: "actions" },
				DownloadButton({ certificate: issuer, suffix: "-chain.pem", blocks: issuer.chain }, "Download with chain"),
				canPromote && Button({ onclick: () => confirmDefault(mount, issuer) }, "Make default"),
				can(path, "read") && Button({ icon: "settings", href: link(path) }, "Settings and operations"),
			),
		),
	);
}

const NameCell = (issuer) =>
	h(
		"div",
		{ class: "row pki-issuer", style: { "--depth": issuer.depth }, "data-child": issuer.depth > 0 },
		Icon("certificate"),
		h("strong", null, formatCertificateName(issuer)),
		issuer.name && h("code", { class: "chip" }, issuer.name),
		issuer.isDefault && Badge("info", "Default"),
		issuer.isRevoked && Badge("danger", "Revoked"),
	);

export async function openIssuers({ mount, header, can: canCreate, signal }) {
	const issuers = await loadIssuers(mount.path, signal);
	const formatPath = ({ id }) => `${mount.path}issuer/${id}`;
	const can = await loadCapabilities([`${mount.path}config/issuers`, ...issuers.map(formatPath)]);
	const rows = arrangeTree(issuers);
	const href = link(`${mount.path}issuers/`, { view: "create" });
	const action =
		listCAKinds(mount, canCreate).length > 0 && Button({ kind: "primary", icon: "plus", href }, "Add an issuer");
	const requests = () => [{ label: "List", method: "LIST", path: `${mount.path}issuers` }];
	const Details = (issuer) =>
		Button(
			{ "aria-label": `Details of ${formatCertificateName(issuer)}`, onclick: () => showIssuer(mount, issuer, can) },
			"Details",
		);
	const columns = [
		{ title: "Issuer", cell: NameCell },
		{ title: "Type", cell: (issuer) => (namesIssuer(issuer, issuer) ? "Root" : "Intermediate") },
		{ title: "Key", cell: ({ hasKey, keyType }) => (hasKey ? keyType : Muted("Not in this mount")) },
		{ title: "Expires", cell: (issuer) => Expiry(issuer.notBefore, issuer.notAfter) },
		{ title: "Actions", class: "end", cell: Details },
	];
	return () =>
		Page(
			{ ...header, actions: [header.actions, action], requests },
			rows.some(({ isDefault, isRevoked }) => isDefault && isRevoked) &&
				Notice("danger", "The default issuer is revoked, and issues nothing. Make another issuer the default."),
			rows.length
				? Table({ label: "Issuers", rows, key: ({ id }) => id, columns })
				: Empty({ icon: "certificate", title: "No issuers yet", text: "An issuer is a CA that signs certificates." }),
		);
}
