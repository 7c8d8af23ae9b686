// What the server offers to this token: its mounts, and their OpenAPI documents.

import { loadCapabilities, read, send } from "./api.js";
import { session } from "./session.js";

const ICONS = {
	kv: "key",
	generic: "key",
	cubbyhole: "box",
	database: "database",
	pki: "certificate",
	"pki-external-ca": "certificate",
	cert: "certificate",
	aws: "cloud",
	ssh: "terminal",
	totp: "clock",
	transit: "swap",
	rabbitmq: "swap",
	identity: "user",
	token: "key",
	approle: "box",
	kubernetes: "cluster",
	jwt: "shield",
	oidc: "shield",
};
const documents = new Map();

/** `mounts` have a full `path`, such as `auth/ldap/`. `endpoints` are the OpenAPI paths of `sys/`. */
export const catalog = {
	namespaces: [],
	mounts: [],
	searchablePKI: [],
	publicPKI: [],
	endpoints: {},
	can: (..._pathAndCapabilities) => false,
};

export const findIcon = (type, isAuth) => ICONS[type] ?? (isAuth ? "user" : "box");

/** Return the OpenAPI document of one mount. */
export function loadDocument(mountPath) {
	if (!documents.has(mountPath)) {
		const loading = read("sys/internal/specs/openapi", { mount: mountPath });
		documents.set(mountPath, loading);
		loading.catch(() => documents.delete(mountPath));
	}
	return documents.get(mountPath);
}

export async function refreshMounts() {
	const { secret, auth } = await read("sys/internal/ui/mounts");
	const describe =
		(isAuth) =>
		([path, mount]) => ({ ...mount, isAuth, path: isAuth ? `auth/${path}` : path, icon: findIcon(mount.type, isAuth) });
	catalog.mounts = [...Object.entries(secret).map(describe(false)), ...Object.entries(auth).map(describe(true))];
	const [pki, external] = ["pki", "pki-external-ca"].map((type) =>
		Object.keys(secret).filter((path) => secret[path].type === type),
	);
	const can = await loadCapabilities([
		...pki.map((path) => `${path}inventory`),
		...external.map((path) => `${path}lookup/certs/`),
	]);
	catalog.publicPKI = external.filter((path) => can(`${path}lookup/certs/`, "list"));
	catalog.searchablePKI = pki.filter((path) => can(`${path}inventory`, "read"));
	for (const path of documents.keys()) if (path !== "sys/") documents.delete(path);
}

/** List the token's own namespace, and those below it in which the token has a permission. */
export async function refreshNamespaces() {
	const namespace = session.token.namespace_path ?? "";
	const body = await send({ method: "GET", path: "sys/internal/ui/namespaces", namespace });
	catalog.namespaces = ["", ...(body?.data.keys ?? [])].map((path) => (namespace + path).slice(0, -1));
}

/** Load everything for a new token or namespace. `paths` are those whose capabilities the navigation needs. */
export async function loadCatalog(paths) {
	documents.clear();
	const [system, can] = await Promise.all([loadDocument("sys/"), loadCapabilities(paths), refreshMounts()]);
	Object.assign(catalog, { endpoints: system.paths, can });
}

/** Return whether the server has an endpoint, named as in OpenAPI: `sys/policies/acl/{name}`. */
export const hasEndpoint = (path) => `/${path}` in catalog.endpoints;

/** Return the mount that contains a path. */
export const findMount = (path) => catalog.mounts.find((mount) => `${path}/`.startsWith(mount.path));
