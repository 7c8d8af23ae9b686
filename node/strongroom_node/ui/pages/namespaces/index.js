// Namespaces: the tree below the current one, and the page of one child.

import { openNamespace } from "./namespace.js";
import { openTree } from "./tree.js";
import { NAMESPACES } from "./usage.js";

export default function openNamespaces(page) {
	const name = page.path.slice(NAMESPACES.length).replace(/\/$/, "");
	return name ? openNamespace(page, name) : openTree(page);
}
