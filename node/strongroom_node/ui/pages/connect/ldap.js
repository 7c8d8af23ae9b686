// Connect an LDAP directory or Active Directory for single sign-on.

import { SelectField, TextField } from "../../components/job_form.js";
import { formatCLI } from "../../copy_as.js";
import { h } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { createAccess } from "./access.js";
import { loadAuthMount } from "./auth_mount.js";
import { CertificateField, createGuide, extractCertificates, Snippet } from "./guide.js";
import { createSaver } from "./resources.js";
import { TestResult } from "./result.js";
import { testLogin } from "./test_login.js";

const PRODUCTS = {
	openldap: { title: "OpenLDAP or compatible", userattr: "uid", use_token_groups: false },
	ad: { title: "Active Directory", userattr: "sAMAccountName", use_token_groups: true },
};
const PASSWORD = { required: true, type: "password", autocomplete: "new-password" };

/** Return the domain's DN from an account's DN, or from a name such as `search@corp.example.com`. */
export function deriveBaseDN(account = "") {
	const [, domain] = account.trim().match(/^[^=@]+@([\w.-]+)$/) ?? [];
	if (domain) return domain.replaceAll(/([^.]+)\.?/g, ",dc=$1").slice(1);
	return account.trim().match(/(?:^|,)\s*(dc=[\w-]+(?:,\s*dc=[\w-]+)*)$/i)?.[1] ?? "";
}

function buildConfig(state) {
	const { userattr, use_token_groups } = PRODUCTS[state.product];
	const address = state.url.trim();
	const userdn = state.userDN?.trim() || deriveBaseDN(state.bindDN);
	if (!userdn) throw new Error("Enter the user search base, such as ou=people,dc=example,dc=com.");
	return {
		url: address.includes("://") ? address : `ldaps://${address}`,
		starttls: true, // it applies only to ldap://, which would otherwise send passwords unencrypted
		certificate: extractCertificates(state.ca, "The directory's CA certificate"),
		binddn: state.bindDN.trim(),
		bindpass: state.bindPassword,
		userdn,
		userattr: state.userAttribute?.trim() || userattr,
		groupdn: state.groupDN?.trim() || deriveBaseDN(state.bindDN) || userdn,
		use_token_groups,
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
			placeholder,
			help: "Groups match by name. Choose a part of the directory in which only administrators create them.",
		}),
	);
}

const GroupFields = (state, access) => [
	TextField(state, "group", "Group", {
		required: true,
		placeholder: "developers",
		help: "Its name (cn). Other users can log in too, but get only the default policy.",
	}),
	access.view(),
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
	if (outcome.groups && !outcome.groups.some((name) => name.toLowerCase() === group.toLowerCase()))
		outcome.warnings = [
			outcome.groups.length
				? `The user is not in the group ${group}. Add the user to it, or go back and enter one of the groups below.`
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
		const { secret, resource, policies } = access.describe(mount.formatPolicyName(group));
		const what = `mapping of the group ${group}`;
		await save([resource, { what, path: `${mount.getPath()}groups/${group}`, body: { policies } }]);
		Object.assign(state, { paths: [secret?.apiPath], outcome: null });
	}
	return createGuide(page, connection, [
		{
			title: "Directory",
			view: () => DirectoryFields(state, mount),
			submit: () => mount.configure(() => buildConfig(state)),
		},
		{ title: "Access", view: () => GroupFields(state, access), action: "Save group", submit: saveGroup },
		{
			title: "Test",
			view: () => TestFields(state, mount),
			action: "Test login",
			submit: () => runTest(state, mount),
			result: () => TestResult(state.outcome),
		},
	]);
}
