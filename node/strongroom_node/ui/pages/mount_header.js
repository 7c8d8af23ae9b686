// The header of a mount's first page, and the paths that manage the mount.

import { Badge, Button } from "../components/basics.js";
import { link } from "../router.js";

/** Return the path that enables and disables a mount. */
export const formatMountPath = ({ path, isAuth }) => `sys/${isAuth ? "" : "mounts/"}${path.slice(0, -1)}`;

/** Return the paths whose capabilities the header needs. An auth method can be tuned at two. */
export const listMountPaths = (mount) => [
	formatMountPath(mount),
	`${formatMountPath(mount)}/tune`,
	`sys/mounts/${mount.path}tune`,
];

/** Return the tune path on which the token has a capability, if any. */
export function findTunePath(mount, can, capability) {
	const [, withSudo, plain] = listMountPaths(mount);
	if (can(plain, capability)) return plain;
	return mount.isAuth && can(withSudo, capability, "sudo") ? withSudo : undefined;
}

export const canDisable = (mount, can) =>
	!["token", "cubbyhole", "identity", "system"].includes(mount.type) &&
	can(formatMountPath(mount), "delete", ...(mount.isAuth ? ["sudo"] : []));

export const formatType = ({ type, options }) => (type === "kv" ? `kv v${options?.version ?? 1}` : type);

export function describeMountHeader(mount, can) {
	if (mount.type === "system")
		return { title: "Tools", summary: "Response wrapping, password policies, rate limits, random bytes and hashes." };
	const hasSettings = mount.type !== "cubbyhole" && (findTunePath(mount, can, "read") || canDisable(mount, can));
	const title = mount.path.replace(/^auth\/|\/$/g, "");
	return {
		title,
		summary: mount.description,
		badge: title !== formatType(mount) && Badge("", formatType(mount)),
		crumbs: [[mount.path]],
		actions: hasSettings && Button({ icon: "settings", href: link(`${formatMountPath(mount)}/tune`) }, "Settings"),
	};
}
