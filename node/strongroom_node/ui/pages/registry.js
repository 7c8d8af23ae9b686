// All pages. The first one that matches a route, and whose endpoint the server has, is opened.
//
//   id, load   A name, and the import of a module whose default export is `async (page) => view` (see shell.js).
//   path       The page's route. `matches(path, mount)` claims further routes.
//   endpoint   An OpenAPI path of `sys/`. Without it the page is hidden, as in a namespace or during an upgrade.
//   when       A further condition, such as a mount of some type.
//   menu       `{group, title, icon, keywords}` of the sidebar entry (see SECTIONS in sidebar.js), shown if the token has `needs`: `[path, ...capabilities]`.
//   hasData    Resolves to whether the sidebar shows the entry. It runs once for each token and namespace, if the token has `needs`.
//   widget     Imports a module whose default export is `(page) => view`, drawn in the top bar if the token has `needs`.
//   secretTab  `{title, query(path)}` of a tab on every key/value secret that links to the page.
//   examples   Routes that the tests of the whole UI visit besides `path`. tests/support/samples/ui creates their data.

import { PREVIEW, read } from "../api.js";
import { catalog, findMount, hasEndpoint } from "../catalog.js";
import { link } from "../router.js";
import { session } from "../session.js";
import { CONNECTIONS } from "./connect/connections.js";

/** The paths of `sys/` that have generic pages. The others have a page of their own, or are no use in a browser. */
export const SYSTEM_TOOLS =
	/^sys\/(policies\/password|quotas|sync\/(config|destinations\/)|wrapping\/(un|re)wrap|wrapping\/lookup|tools)/;

export const REVIEW_PATH = "sys/policies/review";

/** Claim the paths that match `pattern` within the mounts of a type. */
const matchInMounts = (type, pattern) => (path, mount) =>
	mount?.type === type && pattern.test(path.slice(mount.path.length));

export const PAGES = [
	{
		id: "home",
		path: "",
		menu: { group: "", title: "Home", icon: "home" },
		load: () => import("./home/index.js"),
		widget: () => import("./problems/summary.js"),
	},
	{
		id: "engines",
		path: "sys/mounts/",
		menu: { group: "Secrets", title: "All engines", icon: "menu" },
		load: () => import("./mounts.js"),
	},
	{
		id: "connect",
		path: "sys/connect/",
		matches: (path) => `${path}/`.startsWith("sys/connect/"),
		menu: { group: "Access", title: "Connect", icon: "link", keywords: "sso single sign-on" },
		needs: ["sys/policies/acl/", "list"],
		load: () => import("./connect/index.js"),
		examples: CONNECTIONS.map(({ id }) => `sys/connect/${id}`),
	},
	{
		id: "auth-methods",
		path: "sys/auth/",
		menu: { group: "Access", title: "Auth methods", icon: "key" },
		load: () => import("./mounts.js"),
	},
	{
		id: "enable",
		path: "sys/mounts",
		matches: (path) => path === "sys/auth",
		load: () => import("./mount_enable.js"),
		examples: ["sys/auth", "sys/mounts?type=pki"],
	},
	{
		id: "mount-settings",
		matches: (path) => /^sys\/(mounts|auth)\/.+\/tune$/.test(path),
		load: () => import("./mount_settings.js"),
		examples: ["sys/mounts/secret/tune"],
	},
	{
		id: "policies",
		path: "sys/policies/acl/",
		matches: (path) => `${path}/`.startsWith("sys/policies/acl/"),
		menu: { group: "Access", title: "Policies", icon: "shield" },
		needs: ["sys/policies/acl/", "list"],
		load: () => import("./policies/index.js"),
		examples: ["sys/policies/acl/team", "sys/policies/acl/team?view=edit"],
	},
	{
		id: "people",
		path: "identity/entity/id/",
		matches: (path) => /^identity\/entity(\/id\/[^/]+)?$/.test(path),
		menu: {
			group: "Access",
			title: "People",
			icon: "user",
			keywords: "users unlock locked out lockout disabled offboarded",
		},
		needs: ["identity/entity/id/", "list"],
		load: () => import("./people/index.js"),
		examples: ["identity/entity"],
	},
	{
		id: "groups",
		path: "identity/group/id/",
		matches: (path) => /^identity\/group(\/id\/[^/]+)?$/.test(path),
		menu: { group: "Access", title: "Groups", icon: "group" },
		needs: ["identity/group/id/", "list"],
		load: () => import("./people/groups.js"),
	},
	{
		id: "mfa",
		path: "identity/mfa/login-enforcement/",
		matches: (path) => /^identity\/mfa\/login-enforcement(\/[^/]+)?$/.test(path),
		menu: { group: "Access", title: "MFA", icon: "lock" },
		needs: ["identity/mfa/login-enforcement/", "list"],
		load: () => import("./mfa/index.js"),
	},
	{
		id: "tokens",
		path: "auth/token/",
		matches: (path) => path === "auth/token",
		when: () => Boolean(findMount("auth/token/")),
		menu: { group: "Access", title: "Tokens", icon: "key" },
		needs: ["auth/token/lookup-accessor", "update"],
		load: () => import("./tokens/index.js"),
		examples: ["auth/token/?view=create"],
	},
	{ id: "account", path: "auth/token/lookup-self", load: () => import("./account/index.js") },
	{
		id: "approle",
		matches: (path, mount) =>
			mount?.type === "approle" &&
			/^(role\/[^/]+)?$/.test(path.slice(mount.path.length)) &&
			path.startsWith(mount.path),
		load: () => import("./approle/index.js"),
		examples: ["auth/approle/", "auth/approle/role/orders"],
	},
	{
		id: "approvals",
		path: "sys/control-group/pending",
		endpoint: "sys/control-group/pending",
		menu: { group: "Access", title: "Approvals", icon: "ok" },
		needs: ["sys/control-group/authorize", "update"],
		load: () => import("./approvals/index.js"),
		widget: () => import("./approvals/widget.js"),
	},
	{
		id: "identity",
		path: "identity/",
		menu: { group: "Administration", title: "Identity", icon: "user" },
		needs: ["identity/entity/name/", "list"],
		load: () => import("./generic/index.js"),
	},
	{
		id: "search",
		path: "sys/search",
		endpoint: "sys/search",
		load: () => import("./search.js"),
		examples: ["sys/search?text=db"],
	},
	{
		id: "denied",
		path: "sys/explain",
		endpoint: "sys/explain",
		menu: { group: "Access", title: "Explain access", icon: "help" },
		load: () => import("./denied.js"),
		examples: ["sys/explain?path=secret/data/team/db&operation=delete"],
	},
	{
		id: "access-review",
		path: REVIEW_PATH,
		endpoint: REVIEW_PATH,
		menu: { group: "Access", title: "Access review", icon: "eye", keywords: "who auditor report" },
		needs: [REVIEW_PATH, "update", "sudo"],
		load: () => import("./access_review.js"),
		examples: ["sys/policies/review?path=secret/team/"],
	},
	{
		id: "cluster",
		path: "sys/ha-status",
		endpoint: "sys/ha-status",
		menu: { group: "Operations", title: "Cluster", icon: "cluster" },
		needs: ["sys/ha-status", "read"],
		load: () => import("./cluster/index.js"),
	},
	{
		id: "backups",
		path: "sys/storage/raft/snapshot-auto/",
		endpoint: "sys/storage/raft/snapshot",
		menu: { group: "Operations", title: "Backups and drills", icon: "archive" },
		needs: ["sys/storage/raft/snapshot-auto/config/", "list", "sudo"],
		load: () => import("./backups/index.js"),
	},
	{
		id: "recovery-keys",
		path: "sys/rotate/recovery/init",
		endpoint: "sys/rotate/recovery/init",
		needs: ["sys/rotate/recovery/init", "update", "sudo"],
		load: () => import("./setup/recovery_keys.js"),
	},
	{
		id: "usage",
		path: "sys/usage/callers",
		matches: (path) => /^sys\/usage\/(denials|growth|stale)$/.test(path),
		endpoint: "sys/usage/callers",
		menu: { group: "Operations", title: "Usage", icon: "chart" },
		needs: ["sys/usage/callers", "read", "sudo"],
		load: () => import("./usage/index.js"),
	},
	{
		id: "leases",
		path: "sys/leases/owners/",
		matches: (path) => `${path}/`.startsWith("sys/leases/owners/"),
		endpoint: "sys/leases/owners/{owner}",
		menu: { group: "Operations", title: "Leases", icon: "clock" },
		needs: ["sys/leases/owners/", "list", "sudo"],
		load: () => import("./leases.js"),
		examples: ["sys/leases/owners/unknown"],
	},
	{
		id: "certificates",
		path: "sys/certificates",
		when: () => catalog.searchablePKI.length + catalog.publicPKI.length > 0,
		menu: { group: "Operations", title: "Certificates", icon: "certificate" },
		load: () => import("./certificates.js"),
	},
	{
		id: "audit",
		path: "sys/audit-find",
		matches: (path) => path === "sys/audit",
		endpoint: "sys/audit-find",
		menu: { group: "Operations", title: "Audit log", icon: "eye" },
		needs: ["sys/audit-find", "update", "sudo"],
		secretTab: { title: "Audit", query: (path) => ({ path }) },
		load: () => import("./audit/index.js"),
		examples: ["sys/audit"],
	},
	{
		id: "share",
		path: "sys/wrapping/wrap",
		menu: { group: "Secrets", title: "Share a value", icon: "link" },
		needs: ["sys/wrapping/wrap", "update"],
		load: () => import("./share/create.js"),
	},
	{
		id: "trash",
		path: "sys/trash",
		endpoint: "sys/trash/entries",
		menu: { group: "Secrets", title: "Trash", icon: "trash", keywords: "deleted restore erase undo recover" },
		load: () => import("./trash/index.js"),
	},
	{
		id: "namespaces",
		path: "sys/namespaces/",
		matches: (path) => /^sys\/namespaces(\/[^/]+\/?)?$/.test(path),
		endpoint: "sys/namespaces",
		menu: { group: "Administration", title: "Namespaces", icon: "folder" },
		needs: ["sys/namespaces/", "list"],
		load: () => import("./namespaces/index.js"),
	},
	{
		id: "sync",
		path: "sys/sync/destinations/",
		matches: (path) => `${path}/`.startsWith("sys/sync/destinations/"),
		endpoint: "sys/sync/destinations",
		menu: { group: "Administration", title: "Sync", icon: "cloud" },
		needs: ["sys/sync/destinations/", "list"],
		load: () => import("./sync/index.js"),
	},
	{
		id: "sites",
		path: "sys/replication/dr/status",
		endpoint: "sys/replication/dr/lost",
		menu: { group: "Administration", title: "Sites", icon: "database" },
		needs: ["sys/replication/dr/lost", "read"],
		load: () => import("./sites/index.js"),
	},
	{
		id: "plugins",
		path: "sys/plugins/catalog",
		endpoint: "sys/plugins/catalog",
		menu: { group: "Administration", title: "Plugins", icon: "box" },
		needs: ["sys/plugins/catalog", "read"],
		load: () => import("./plugins/index.js"),
	},
	{
		id: "webhooks",
		path: "sys/events/webhooks/",
		endpoint: "sys/events/webhooks/{name}",
		menu: { group: "Administration", title: "Webhooks", icon: "link" },
		needs: ["sys/events/webhooks/", "list", "sudo"],
		load: () => import("./webhooks/index.js"),
	},
	{
		id: "takeover",
		path: "sys/takeover",
		endpoint: "sys/takeover",
		menu: { group: "Administration", title: "Takeover", icon: "swap" },
		needs: ["sys/takeover", "read"],
		hasData: async () => Boolean(session.seal?.on_hold || (await read("sys/takeover", null, null, PREVIEW))),
		load: () => import("./takeover/index.js"),
	},
	{
		id: "external-keys",
		path: "sys/external-keys/configs/",
		matches: (path) => `${path}/`.startsWith("sys/external-keys/configs/"),
		endpoint: "sys/external-keys/configs/{config}",
		menu: { group: "Administration", title: "External keys", icon: "lock" },
		needs: ["sys/external-keys/configs/", "list"],
		load: () => import("./external_keys/index.js"),
		examples: ["sys/external-keys/configs/hsm"],
	},
	// Pages with a path of their own go above this line.
	{
		id: "tools",
		path: "sys/",
		matches: (path) => SYSTEM_TOOLS.test(path),
		when: () => Boolean(findMount("sys/")),
		menu: { group: "Administration", title: "Tools", icon: "settings" },
		load: () => import("./generic/index.js"),
	},
	{
		id: "kv",
		matches: (_, mount) => ["kv", "generic", "cubbyhole"].includes(mount?.type),
		load: () => import("./kv/index.js"),
		examples: [
			"secret/",
			"secret/team/db",
			"secret/team/db?view=edit",
			"secret/team/db?view=history",
			"secret/team/db?view=metadata",
			"secret/team/?view=edit",
			"secret/team/db?view=access",
			"secret/team/?view=access",
			"secret/shop/?view=compare",
			"secret/?view=trash",
			"cubbyhole/",
		],
	},
	{
		id: "pki",
		matches: matchInMounts("pki", /^(|(issuers|roles)\/?|issue\/[^/]+|cert\/[\da-fA-F:-]{4,})$/),
		load: () => import("./pki/index.js"),
		examples: ["pki/", "pki/issuers/"],
	},
	{
		id: "database",
		matches: matchInMounts("database", /^(|(config|roles|static-roles)\/?|(config|roles)\/\{name\}|creds\/[^/]+)$/),
		load: () => import("./database/index.js"),
		examples: ["database/", "database/roles/{name}"],
	},
	{
		id: "transit",
		matches: matchInMounts("transit", /^(|keys|keys\/[^/]*)$/),
		load: () => import("./transit/index.js"),
		examples: ["transit/keys/orders"],
	},
	{
		id: "generic",
		matches: (_, mount) => mount && mount.type !== "system",
		load: () => import("./generic/index.js"),
		examples: ["pki/?view=all", "pki/roles/web", "auth/userpass/users/alice?view=edit"],
	},
];

export const PROBLEMS_PATH = "sys/problems";
export const AUDIT_PATH = "sys/audit";

/** The paths whose capabilities `catalog.can` knows: those for the navigation, the problems and their links. */
export const CATALOG_PATHS = [...PAGES.flatMap((page) => page.needs?.[0] ?? []), PROBLEMS_PATH, AUDIT_PATH];

const exists = (page) => (!page.endpoint || hasEndpoint(page.endpoint)) && (page.when?.() ?? true);

/** Return whether the server has the page's endpoint. */
export const isAvailable = (id) => PAGES.some((page) => page.id === id && exists(page));

const isPermitted = (page) => exists(page) && (!page.needs || catalog.can(...page.needs));
const pagesWithData = new Set();

/** Return the pages that exist, that the token may use, and that have something to show. */
export const listPermitted = () =>
	PAGES.filter((page) => isPermitted(page) && (!page.hasData || pagesWithData.has(page)));

/** Evaluate `hasData` of each page, after the catalog has been loaded. */
export async function refreshPagesWithData() {
	pagesWithData.clear();
	for (const page of PAGES.filter((candidate) => candidate.hasData && isPermitted(candidate)))
		if (await page.hasData().catch(() => false)) pagesWithData.add(page);
}

/** Return the tabs that other pages add to a secret. */
export const listSecretTabs = (path) =>
	listPermitted()
		.filter((page) => page.secretTab)
		.map((page) => ({ text: page.secretTab.title, href: link(page.path, page.secretTab.query(path)) }));

/** Return the page of a route. `?view=all` opens the generated page of a path that also has a handwritten one. */
export function findPage(path, query = {}) {
	const mount = findMount(path);
	if (query.view === "all" && mount) return PAGES.find((page) => page.id === "generic");
	return PAGES.find((page) => (page.path === path || page.matches?.(path, mount)) && exists(page));
}
