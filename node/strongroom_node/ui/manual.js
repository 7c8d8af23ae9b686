// The page of the manual that explains each page of the UI. A value is a path below docs/, without `.md`.

import { findMount } from "./catalog.js";
import { Button } from "./components/basics.js";

/** By the page's ID in pages/registry.js. */
const BY_PAGE = {
	"access-review": "operations/access-tools#who-can-reach-a-folder",
	account: "reference/engines/identity#passkeys",
	approle: "reference/auth/approle",
	approvals: "reference/control-groups",
	audit: "operations/access-tools#who-accessed-a-secret",
	"auth-methods": "reference/auth/index",
	backups: "operations/backup-and-restore",
	certificates: "reference/engines/pki",
	cluster: "operations/nodes",
	connect: "operations/web-ui#connect",
	database: "reference/engines/database",
	denied: "operations/access-tools#why-is-a-request-denied",
	enable: "reference/engines/index",
	engines: "reference/engines/index",
	"external-keys": "reference/external-keys",
	generic: "reference/plugins",
	groups: "reference/engines/identity",
	home: "index",
	identity: "reference/engines/identity",
	kv: "reference/engines/kv",
	leases: "operations/usage-tools#which-application-holds-these-leases",
	mfa: "reference/engines/identity#login-mfa",
	"mount-settings": "operations/web-ui",
	namespaces: "reference/namespaces",
	people: "reference/engines/identity",
	pki: "reference/engines/pki",
	plugins: "reference/plugins",
	policies: "policies",
	"recovery-keys": "reference/seals",
	search: "operations/secret-tools#find-a-secret",
	share: "operations/web-ui",
	sites: "operations/site-failover",
	sync: "reference/secret-sync",
	takeover: "moving#the-hold",
	tokens: "concepts/tokens-and-leases",
	tools: "reference/api/sys",
	transit: "reference/engines/transit",
	trash: "operations/secret-tools#restore-from-the-trash",
	usage: "operations/usage-tools",
	webhooks: "reference/webhooks",
};

/** By mount type, for the pages that several types share. Any other type is a plugin. */
const BY_MOUNT = {
	"auth/approle": "reference/auth/approle",
	"auth/aws": "reference/auth/aws",
	"auth/azure": "reference/auth/azure",
	"auth/cert": "reference/auth/cert",
	"auth/gcp": "reference/auth/gcp",
	"auth/github": "reference/auth/github",
	"auth/jwt": "reference/auth/jwt",
	"auth/kubernetes": "reference/auth/kubernetes",
	"auth/ldap": "reference/auth/ldap",
	"auth/oidc": "reference/auth/jwt",
	"auth/okta": "reference/auth/okta",
	"auth/radius": "reference/auth/radius",
	"auth/token": "concepts/tokens-and-leases",
	"auth/userpass": "reference/auth/userpass",
	aws: "reference/engines/aws",
	azure: "reference/engines/azure",
	consul: "reference/engines/consul",
	cubbyhole: "reference/engines/cubbyhole",
	database: "reference/engines/database",
	gcp: "reference/engines/gcp",
	generic: "reference/engines/kv",
	identity: "reference/engines/identity",
	kubernetes: "reference/engines/kubernetes",
	kv: "reference/engines/kv",
	ldap: "reference/engines/ldap",
	nomad: "reference/engines/nomad",
	openldap: "reference/engines/ldap",
	pki: "reference/engines/pki",
	"pki-external-ca": "reference/engines/pki-external-ca",
	rabbitmq: "reference/engines/rabbitmq",
	ssh: "reference/engines/ssh",
	system: "reference/api/sys",
	totp: "reference/engines/totp",
	transit: "reference/engines/transit",
};

/** Return the address of a page of the manual, which may have an anchor. */
export const buildManualURL = (page) => `/ui/manual/${page.replace(/#|$/, ".html$&")}`;

/** Draw the link from a page to the manual. */
export function ManualLink(pageID, path) {
	const mount = ["generic", "kv"].includes(pageID) && findMount(path);
	const type = mount && `${path.startsWith("auth/") ? "auth/" : ""}${mount.type}`;
	const href = buildManualURL(BY_MOUNT[type] ?? BY_PAGE[pageID] ?? "index");
	return Button({ kind: "quiet", icon: "help", label: "Manual", href, target: "_blank", rel: "noopener" });
}
