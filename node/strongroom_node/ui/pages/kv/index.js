// The pages of a key/value mount or the cubbyhole. A route that ends with a slash is a folder.

import { loadCapabilities } from "../../api.js";
import { Button, Notice } from "../../components/basics.js";
import { GrantedPaths, loadGrantedPaths, openNameList } from "../../components/name_list.js";
import { Empty, Failure, Page, Placeholder, splitCrumbs } from "../../components/page.js";
import { formatCLI } from "../../copy_as.js";
import { link } from "../../router.js";
import { describeMountHeader, listMountPaths } from "../mount_header.js";
import { isAvailable } from "../registry.js";
import { SecretResults, scanSecrets } from "../search.js";
import { buildList, locate } from "./store.js";

export default async function openKV(page) {
	const { mount, query } = page;
	const secret = locate(mount, `${page.path}/` === mount.path ? mount.path : page.path);
	if (query.view === "edit") return (await import("./editor.js")).openEditor(page, secret);
	if (query.view === "config" && secret.isVersioned) return (await import("./settings.js")).openConfig(page, secret);
	if (secret.path.endsWith("/")) return openFolder(page, secret);
	if (query.view === "history" && secret.isVersioned) return (await import("./history.js")).openHistory(page, secret);
	if (query.view === "metadata" && secret.isVersioned)
		return (await import("./settings.js")).openMetadata(page, secret);
	return (await import("./secret.js")).openSecret(page, secret);
}

async function openFolder({ mount, signal }, folder) {
	const probe = `${folder.api.data}new`;
	const can = await loadCapabilities([probe, folder.api.metadata, ...listMountPaths(mount)]);
	const Create = (kind) =>
		can(probe, "create") && Button({ kind, icon: "plus", href: link(folder.path, { view: "edit" }) }, "Create secret");
	const command = `${formatCLI({ cli: [...(mount.type === "cubbyhole" ? ["write"] : ["kv", "put"]), `${folder.path}my-app`] })} password=-`;
	const empty = () =>
		Empty({
			icon: "key",
			title: "No secrets here yet",
			action: Create(""),
			command,
			text: "A secret is a set of keys and values. Slashes in its path create folders.",
		});
	const names = can(folder.api.metadata, "list")
		? await openNameList({
				path: folder.api.metadata,
				signal,
				icon: "key",
				target: (name) => folder.path + name,
				empty,
			})
		: await openUnlistable(folder, signal);
	const header = folder.name
		? { title: folder.name.split("/").at(-2), crumbs: splitCrumbs(mount.path, folder.path) }
		: describeMountHeader(mount, can);
	return () =>
		Page({ ...header, actions: [header.actions, Create("primary")], requests: () => [buildList(folder)] }, names());
}

// Show what the token can reach below a folder that it may not list. A search fills in what a rule with `+` matches.
async function openUnlistable(folder, signal) {
	const roots = folder.isVersioned ? [folder.api.data, folder.api.metadata] : [folder.path];
	const scan = isAvailable("search") && scanSecrets({ path: folder.path }, signal);
	const [granted] = await Promise.all([loadGrantedPaths(...roots), scan.started]);
	const paths = granted
		.map(({ path, isPrefix }) => {
			const name = path.slice(roots.find((root) => path.startsWith(root)).length);
			return folder.path + (isPrefix ? name.replace(/[^/]*$/, "") : name);
		})
		.filter((path) => path !== folder.path);
	const Denied = () =>
		Failure(
			{ status: 403, request: buildList(folder) },
			" To open a secret that you may read, enter its path in the search field.",
		);
	return () =>
		scan?.items.length
			? [
					Notice(
						"info",
						"Your token may not list this folder. These secrets are in the folders below it that you may list.",
					),
					scan.view(SecretResults),
					GrantedPaths(paths),
				]
			: [GrantedPaths(paths), scan.isBusy ? Placeholder() : Denied()];
}
