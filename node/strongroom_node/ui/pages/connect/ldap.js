// Connect an LDAP directory or Active Directory for single sign-on.

import { Notice } from "../../components/basics.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { formatCLI } from "../../copy_as.js";
import { h } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { createAccess } from "./access.js";
import { loadAuthMount } from "./auth_mount.js";
import { grantToGroup } from "./external_group.js";
import { CertificateField, createGuide, extractCertificates, OptionalNameField, Snippet } from "./guide.js";
import { createSaver, parseName } from "./resources.js";
import { TestResult } from "./result.js";
import { describeMissingGroup, testLogin } from "./test_login.js";

const DIRECT_GROUPS = "(|(memberUid={{.Username}})(member={{.UserDN}})(uniqueMember={{.UserDN}}))";
// LDAP_MATCHING_RULE_IN_CHAIN follows nested groups. So does `use_token_groups`, but that ignores the search base.
const NESTED_GROUPS = "(&(objectClass=group)(member:1.2.840.113556.1.4.1941:={{.UserDN}}))";
const IGNORED_BASE = `This mount ignores its group search base, so a group of the same name anywhere in the domain gets the access. In its configuration, turn off use_token_groups, and set groupfilter to ${NESTED_GROUPS}.`;
const PRODUCTS = {
	openldap: { title: "OpenLDAP or compatible", userattr: "uid", groupfilter: DIRECT_GROUPS },
	ad: { title: "Active Directory", userattr: "sAMAccountName", groupfilter: NESTED_GROUPS },
};
const PASSWORD = { required: true, type: "password", autocomplete: "new-password" };

/** Return the domain's DN from an account's DN, or from a name such as `search@corp.example.com`. */
export function deriveBaseDN(account = "") {
	const [, domain] = account.trim().match(/^[^=@]+@([\w.-]+)$/) ?? [];
	if (domain) return domain.replaceAll(/([^.]+)\.?/g, ",dc=$1").slice(1);
	return account.trim().match(/(?:^|,)\s*(dc=[\w-]+(?:,\s*dc=[\w-]+)*)$/i)?.[1] ?? "";
}

function buildConfig(state) {
	const { userattr, groupfilter } = PRODUCTS[state.product];
	const address = state.url.trim();
	const userdn = state.userDN?.trim() || deriveBaseDN(state.bindDN);
	if (!userdn) throw new Error("Enter the user search base, such as ou=people,dc=example,dc=com.");
	const groupdn = state.groupDN.trim();
	if (!groupdn) throw new Error("Enter the group search base, such as ou=groups,dc=example,dc=com.");
	return {
		url: address.includes("://") ? address : `ldaps://${address}`,
		starttls: true, // it applies only to ldap://, which would otherwise send passwords unencrypted
		certificate: extractCertificates(state.ca, "The directory's CA certificate"),
		binddn: state.bindDN.trim(),
		bindpass: state.bindPassword,
		userdn,
		userattr: state.userAttribute?.trim() || userattr,
		groupdn,
		groupfilter,
		schema: state.product,
		token_ttl: "8h",
		token_max_ttl: "24h",
	};
}

function DirectoryFields(state, mount) {
	const placeholder = deriveBaseDN(state.bindDN) || "The domain of the search account";
	const products = Object.entries(PRODUCTS).map(([id, { title }]) => [id, title]);
	return mount.view(
		SelectField(state, "product", "Directory", products),
		TextField(state, "url", "Address", {
			required: true,
			placeholder: "ldaps://ldap.example.com",
			help: "An ldap:// address uses StartTLS.",
		}),
		CertificateField(state, "ca", "Directory's CA certificate", {
			help: "Only if a private CA issued its certificate.",
		}),
		TextField(state, "bindDN", "Search account", {
			required: true,
			placeholder: "cn=strongroom,ou=services,dc=example,dc=com",
			help: "In the directory, create an account that may only read users and groups.",
		}),
		TextField(state, "bindPassword", "Search account's password", PASSWORD),
		TextField(state, "userDN", "User search base", { placeholder }),
		TextField(state, "userAttribute", "Login name attribute", { placeholder: PRODUCTS[state.product].userattr }),
		TextField(state, "groupDN", "Group search base", {
			required: true,
			placeholder: `ou=groups,${deriveBaseDN(state.bindDN) || "dc=example,dc=com"}`,
			help: "Groups match by name. Choose a part of the directory in which only administrators create them.",
		}),
	);
}

const GroupFields = (state, mount, access) => [
	mount.getReusedConfig()?.use_token_groups && Notice("warning", IGNORED_BASE),
	TextField(state, "group", "Group", {
		required: true,
		placeholder: "developers",
		help: "Its name (cn). Other users can log in too, but get only the default policy.",
	}),
	access.view(),
	OptionalNameField(state, "Team name"),
];

function TestFields(state, mount) {
	const cli = ["login", "-method=ldap", `-path=${mount.getName()}`, "username=NAME"];
	return [
		h("p", null, "Test the login with a member of the group."),
		Snippet({ title: "Login with the CLI", text: formatCLI({ cli }, currentNamespace()) }),
		TextField(state, "username", "Username", { required: true }),
		TextField(state, "password", "Password", {
			...PASSWORD,
			help: "A wrong password counts toward the user's lockout.",
		}),
	];
}

async function runTest(state, mount) {
	const group = state.group.trim();
	state.outcome = null;
	const path = `${mount.getPath()}login/${state.username.trim()}`;
	const outcome = await testLogin({ path, data: { password: state.password }, paths: state.paths });
	const warning = describeMissingGroup(outcome.groups, group);
	if (warning)
		outcome.warnings = [
			outcome.groups.length
				? warning
				: `The directory reports no groups for this user. Add the user to ${group}, or correct the group search base.`,
		];
	state.outcome = outcome;
}

export default async function open(page, connection) {
	const help = "People choose this name on the login page.";
	const mount = await loadAuthMount(page, connection, { name: "ldap", help, isListed: true });
	const state = { product: "openldap" };
	const access = createAccess({ levels: ["Read", "Read and write"], placeholder: "team/" });
	const save = createSaver();
	async function saveGroup() {
		const group = state.group.trim();
		if (/^cn=/i.test(group)) throw new Error("Enter only the group's name, such as developers, and not its DN.");
		if (!group) throw new Error("Enter the group.");
		const name = state.name?.trim() ? parseName(state.name, "The team name") : group;
		const { secret, resource, policies } = await access.describe(mount.formatPolicyName(name));
		const team = { mountPath: mount.getPath(), alias: group, name, policies };
		await save([resource], (onUndo) => grantToGroup(team, onUndo));
		Object.assign(state, { paths: [secret?.apiPath], outcome: null });
	}
	return createGuide(page, connection, [
		{
			title: "Directory",
			view: () => DirectoryFields(state, mount),
			submit: () => mount.configure(() => buildConfig(state)),
		},
		{ title: "Access", view: () => GroupFields(state, mount, access), action: "Save group", submit: saveGroup },
		{
			title: "Test",
			view: () => TestFields(state, mount),
			action: "Test login",
			submit: () => runTest(state, mount),
			result: () => TestResult(state.outcome),
		},
	]);
}
