// The pages of a key/value mount or the cubbyhole. A route that ends with a slash is a folder.

import { loadCapabilities } from "../../api.js";
import { Button } from "../../components/basics.js";
import { GrantedPaths, loadGrantedPaths, openNameList } from "../../components/name_list.js";
import { Empty, Failure, Page, splitCrumbs } from "../../components/page.js";
import { formatCLI } from "../../copy_as.js";
import { link } from "../../router.js";
import { describeMountHeader, listMountPaths } from "../mount_header.js";
import { buildList, locate } from "./store.js";

export default async function openKV(page) {
	const { mount, query } = page;
	const secret = locate(mount, `${page.path}/` === mount.path ? mount.path : page.path);
	if (query.view === "edit") return (await import("./editor.js")).openEditor(page, secret);
	if (query.view === "config" && secret.isVersioned) return (await import("./settings.js")).openConfig(page, secret);
	if (secret.path.endsWith("/")) return openFolder(page, secret);
	if (query.view === "history" && secret.isVersioned) return (await import("./history.js")).openHistory(page, secret);
	if (query.view === "metadata" && secret.isVersioned) return (await import("./settings.js")).openMetadata(page, secret);
	return (await import("./secret.js")).openSecret(page, secret);
}

async function openFolder({ mount, signal }, folder) {
	const probe = `${folder.api.data}new`;
	const can = await loadCapabilities([probe, folder.api.metadata, ...listMountPaths(mount)]);
	const Create = (kind) => can(probe, "create") && Button({ kind, icon: "plus", href: link(folder.path, { view: "edit" }) }, "Create secret");
	const command = `${formatCLI({ cli: [...(mount.type === "cubbyhole" ? ["write"] : ["kv", "put"]), `${folder.path}my-app`] })} password=-`;
	const empty = () => Empty({ icon: "key", title: "No secrets here yet", action: Create(""), command,
		text: "A secret is a set of keys and values. Slashes in its path create folders." });
	const names = can(folder.api.metadata, "list")
		? await openNameList({ path: folder.api.metadata, signal, icon: "key", target: (name) => folder.path + name, empty })
		: await openUnlistable(folder);
	const header = folder.name ? { title: folder.name.split("/").at(-2), crumbs: splitCrumbs(mount.path, folder.path) } : describeMountHeader(mount, can);
	return () => Page({ ...header, actions: [header.actions, Create("primary")], requests: () => [buildList(folder)] }, names());
}

async function openUnlistable(folder) {
	const granted = await loadGrantedPaths(folder.mount.path);
	const prefix = folder.isVersioned ? /^(data|metadata)\// : /^/;
	const paths = granted.flatMap(({ path, isPrefix }) => {
		const name = path.slice(folder.mount.path.length);
		const target = folder.mount.path + name.replace(prefix, "");
		return prefix.test(name) ? (isPrefix ? target.replace(/[^/]*$/, "") : target) : [];
	}).filter((path) => path.startsWith(folder.path) && path !== folder.path);
	return () => [GrantedPaths(paths), Failure({ status: 403, request: buildList(folder) },
		" To open a secret that you may read, enter its path in the search field.")];
}
