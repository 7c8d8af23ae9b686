// What the deletion of a record ends, and what it leaves. This module does no I/O.

/** The engines whose roles own nothing in another system. */
const ISSUING_ENGINES = ["aws", "consul", "database", "kubernetes", "nomad", "pki", "rabbitmq", "ssh"];

/** Return what the deletion of an auth method's user or role ends, which no undo brings back; "" for other records. */
export function describeEndedAccess({ template }, mountPath) {
	const kind = mountPath.startsWith("auth/") && template.match(/\/(users|roles?|certs)\/\{\w+\}$/)?.[1];
	if (kind === "users") return " The user's tokens and leased secrets are revoked.";
	return kind ? " Its tokens stop working, and their leased secrets run to their expiry." : "";
}

/** Return the sentences about what depends on a record, each after a space; "" if nothing is known to. */
export function describeDeletion(endpoint, mount) {
	if (mount.isAuth) return describeEndedAccess(endpoint, mount.path);
	const kind = endpoint.template.slice(mount.path.length).match(/^([\w-]+)\/\{\w+\}$/)?.[1];
	if (mount.type === "database" && kind === "config")
		return (
			" Its roles and leases remain, and its users can still log in until their leases expire or are revoked." +
			" The roles generate no credentials, and rotate no passwords."
		);
	if (mount.type === "database" && kind === "static-roles")
		return " Its database user remains, with the current password.";
	return kind === "roles" && ISSUING_ENGINES.includes(mount.type) ? " Nothing that it has issued is revoked." : "";
}
