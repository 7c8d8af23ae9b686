// All guided connections. `load` imports a module whose default export is `async (page, connection) => view`.
// `types` are those of the mounts that the guide sets up.

export const BASE = "sys/connect/";

/** @type {{id: string, group: string, title: string, summary: string, icon: string, types: string[], load: () => Promise<any>}[]} */
export const CONNECTIONS = [
	{
		id: "oidc",
		group: "People",
		title: "OpenID Connect",
		summary: "Single sign-on with Okta, Entra ID, Keycloak, Google and others.",
		icon: "shield",
		types: ["oidc", "jwt"],
		load: () => import("./oidc.js"),
	},
	{
		id: "ldap",
		group: "People",
		title: "LDAP",
		summary: "Single sign-on with Active Directory or OpenLDAP.",
		icon: "group",
		types: ["ldap"],
		load: () => import("./ldap.js"),
	},
	{
		id: "scim",
		group: "People",
		title: "SCIM",
		summary: "Okta or Entra ID provisions people, and offboards those who leave.",
		icon: "user",
		types: [],
		load: () => import("./scim.js"),
	},
	{
		id: "application",
		group: "Applications",
		title: "Application with the agent",
		summary: "On any host, the agent logs in with an AppRole and writes the secrets to a file.",
		icon: "box",
		types: ["approle"],
		load: () => import("../approle/connect.js"),
	},
	{
		id: "kubernetes",
		group: "Applications",
		title: "Kubernetes",
		summary: "Pods log in with their service account.",
		icon: "cluster",
		types: ["kubernetes"],
		load: () => import("./kubernetes.js"),
	},
	{
		id: "github",
		group: "Applications",
		title: "GitHub Actions",
		summary: "Workflows log in without a stored credential.",
		icon: "terminal",
		types: ["jwt", "oidc"],
		load: () => import("./ci.js"),
	},
	{
		id: "gitlab",
		group: "Applications",
		title: "GitLab CI",
		summary: "Pipelines log in without a stored credential.",
		icon: "terminal",
		types: ["jwt", "oidc"],
		load: () => import("./ci.js"),
	},
	{
		id: "ssh",
		group: "Servers",
		title: "SSH servers",
		summary: "People log in to servers with short-lived certificates.",
		icon: "terminal",
		types: ["ssh"],
		load: () => import("./ssh.js"),
	},
];
