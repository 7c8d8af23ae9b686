// The HSMs and KMSs that hold keys for the PKI, SSH and transit engines.

import { list, loadCapabilities } from "../../api.js";
import { Button } from "../../components/basics.js";
import { Empty, Page } from "../../components/page.js";
import { Table } from "../../components/table.js";
import { h } from "../../render.js";
import { link } from "../../router.js";
import { readPreview } from "../preview.js";
import { openConfig } from "./config.js";
import { openConfigForm, openKeyForm } from "./forms.js";
import { CONFIGS, PROVIDERS } from "./providers.js";

export default async function openExternalKeys(page) {
	const [, name, section, keyName] = page.path.slice(CONFIGS.length).split("/");
	if (!name) return page.query.view === "create" ? openConfigForm(page) : openConfigs(page);
	if (section && page.query.view === "create") return openKeyForm(page, name);
	return page.query.view === "edit" && !keyName ? openConfigForm(page, name) : openConfig(page, name);
}

async function openConfigs({ signal }) {
	const { keys: names } = await list(CONFIGS, null, signal);
	const can = await loadCapabilities([...names, "{config}"].map((name) => `${CONFIGS}/${name}`));
	async function loadRow(name) {
		const path = `${CONFIGS}/${name}`;
		return { name, path, canOpen: can(path, "read"), config: await readPreview(can, path, signal) };
	}
	const rows = await Promise.all(names.map(loadRow));
	const href = link(`${CONFIGS}/`, { view: "create" });
	const Connect = (kind) =>
		can(`${CONFIGS}/{config}`, "update") && Button({ kind, icon: "plus", href }, "Connect an HSM or KMS");
	const formatLocation = (config) =>
		PROVIDERS[config?.plugin]?.location
			.map((name) => config[name])
			.filter(Boolean)
			.join(" · ");
	const columns = [
		{
			title: "Name",
			cell: ({ name, path, canOpen }) =>
				h(canOpen ? "a" : "span", { class: "mono", href: canOpen && link(path) }, name),
		},
		{ title: "Provider", cell: ({ config }) => PROVIDERS[config?.plugin]?.title },
		{ title: "Location", cell: ({ config }) => formatLocation(config) },
	];
	const header = {
		title: "External keys",
		summary: "Keys that stay in an HSM or KMS. PKI and SSH use them for a CA, and transit to sign and encrypt.",
		actions: Connect("primary"),
		requests: () => [{ label: "List", method: "LIST", path: CONFIGS }],
	};
	const text = "Connect one, register a key that exists there, and grant that key to a mount.";
	return () =>
		Page(
			header,
			rows.length
				? Table({ label: "HSMs and KMSs", rows, columns })
				: Empty({ icon: "lock", title: "No HSM or KMS yet", text, action: Connect("") }),
		);
}
