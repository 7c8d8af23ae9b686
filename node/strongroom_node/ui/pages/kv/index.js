// The pages of a key/value mount or the cubbyhole. A route that ends with a slash is a folder.

import { locate } from "./store.js";

export default async function openKV(page) {
	const { mount, query } = page;
	const secret = locate(mount, `${page.path}/` === mount.path ? mount.path : page.path);
	const versionedView = secret.isVersioned ? query.view : undefined;
	if (query.view === "edit") return (await import("./editor.js")).openEditor(page, secret);
	if (versionedView === "config") return (await import("./settings.js")).openConfig(page, secret);
	if (secret.path.endsWith("/")) {
		if (query.view === "compare") return (await import("./compare.js")).openCompare(page, secret);
		if (query.view === "access") return (await import("./folder_access.js")).openFolderAccess(page, secret);
		if (versionedView === "trash") return (await import("./trash.js")).openTrash(page, secret);
		return (await import("./folder.js")).openFolder(page, secret);
	}
	if (query.view === "access") return (await import("./access.js")).openAccess(page, secret);
	if (versionedView === "history") return (await import("./history.js")).openHistory(page, secret);
	if (versionedView === "metadata") return (await import("./settings.js")).openMetadata(page, secret);
	if (versionedView === "sync") return (await import("./sync.js")).openSync(page, secret);
	return (await import("./secret.js")).openSecret(page, secret);
}
