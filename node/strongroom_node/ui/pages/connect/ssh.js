// Connect SSH servers: a CA, a role for some accounts, the configuration of sshd, and a test login.

import { list, read, write } from "../../api.js";
import { catalog } from "../../catalog.js";
import { Field, Notice } from "../../components/basics.js";
import { createDuration } from "../../components/duration.js";
import { SelectField, TextField } from "../../components/job_form.js";
import { formatPolicy } from "../../copy_as.js";
import { formatSpan } from "../../format.js";
import { h } from "../../render.js";
import { currentNamespace, link } from "../../router.js";
import { BASE as POLICIES } from "../policies/store.js";
import { createGuide, Snippet } from "./guide.js";
import { choosePolicyName, createSaver, ensureMount, parseName } from "./resources.js";
import { TestResult } from "./result.js";
import {
	CA_FILE,
	diagnoseLogin,
	formatDestination,
	formatLoginTest,
	formatServerCheck,
	formatSign,
	parseAccounts,
} from "./ssh_login.js";

// `strongroom ssh` requests all of these, as Vault's CLI does.
const ALL_FEATURES = ["pty", "port-forwarding", "agent-forwarding", "X11-forwarding", "user-rc"];

/** Return the public key of the mount's default CA. Create one only if the mount has none. */
async function ensureCA(mountPath) {
	if ((await list(`${mountPath}issuers`)).keys.length) return (await read(`${mountPath}config/ca`)).public_key;
	return (await write(`${mountPath}config/ca`, { generate_signing_key: true, key_type: "ed25519" })).data.public_key;
}

function buildRole(accounts, ttl, mayForward) {
	const extensions = (mayForward ? ALL_FEATURES : ["pty"]).map((name) => `permit-${name}`);
	return {
		key_type: "ca",
		allow_user_certificates: true,
		allowed_users: accounts.join(","),
		default_user: accounts[0],
		allowed_extensions: extensions.join(","),
		default_extensions: Object.fromEntries(extensions.map((name) => [name, ""])),
		ttl,
		max_ttl: ttl,
	};
}

function createRoleStep(page, login) {
	const mounts = catalog.mounts.filter(({ type }) => type === "ssh").map(({ path }) => path);
	const selected = mounts.find((path) => path === `${page.query.mount}/`);
	const state = { name: "", accounts: "", mayForward: false, mount: selected ?? mounts[0] ?? "ssh/" };
	const help = "A certificate cannot be revoked, so keep this short. Open sessions outlive it.";
	const ttl = createDuration({ id: "ssh-ttl", label: "Certificate TTL", value: "30m", required: true, help });
	const save = createSaver();
	async function submit() {
		const name = parseName(state.name, "The name");
		const accounts = parseAccounts(state.accounts);
		if (!(ttl.seconds > 0)) throw new Error("Enter a TTL, such as 30 minutes.");
		const signPath = `${state.mount}sign/${name}`;
		const policy = await choosePolicyName(`ssh-${name}`);
		const rule = formatPolicy({ method: "POST", path: signPath });
		if (!rule) throw new Error(`A policy would read ${state.mount} as a wildcard or a template. Use another mount.`);
		await ensureMount(state.mount, ["ssh"]);
		const publicKey = await ensureCA(state.mount);
		await save([
			{ what: `policy ${policy}`, path: POLICIES + policy, body: { policy: `${rule}\n` } },
			{
				what: `role ${name}`,
				path: `${state.mount}roles/${name}`,
				body: buildRole(accounts, ttl.value, state.mayForward),
			},
		]);
		const details = { accounts, account: accounts[0], seconds: ttl.seconds, namespace: currentNamespace() };
		Object.assign(login, { signPath, policy, publicKey, ...details });
	}
	const view = () => [
		TextField(state, "name", "Name", {
			required: true,
			placeholder: "ops",
			help: "The role gets this name, and its policy the prefix ssh-.",
		}),
		mounts.length > 1 && SelectField(state, "mount", "Secrets engine", mounts),
		TextField(state, "accounts", "Accounts on the servers", {
			required: true,
			placeholder: "ubuntu, deploy",
			help: "Certificates are valid only for these accounts, on every server that trusts the CA.",
		}),
		ttl.view(),
		Field({
			id: "ssh-forward",
			type: "checkbox",
			label: "Allow port, agent and X11 forwarding, and ~/.ssh/rc",
			help: "Jump hosts and the command strongroom ssh need this.",
			checked: state.mayForward,
			onchange: (event) => (state.mayForward = event.target.checked),
		}),
	];
	return { title: "Role", action: "Create role", view, submit };
}

const ServerSetup = ({ publicKey }) => [
	h("p", null, "Do this on each server. Existing keys and passwords keep working."),
	Snippet({
		title: `1. Save the CA's public key as ${CA_FILE}`,
		text: `${publicKey.trim()}\n`,
		file: "strongroom-ca.pub",
	}),
	Snippet({
		title: "2. Add to /etc/ssh/sshd_config, above any Match block",
		text: `TrustedUserCAKeys ${CA_FILE}`,
		help: "If the setting is there already, append the key to its file instead.",
	}),
	Snippet({
		title: "3. Check and reload sshd",
		text: "sudo sshd -t && { sudo systemctl reload ssh || sudo systemctl reload sshd; }",
	}),
];

const People = (login) => [
	h(
		"p",
		null,
		"Attach the policy ",
		h("a", { href: link(POLICIES + login.policy), target: "_blank" }, login.policy),
		" to the ",
		h("a", { href: link("identity/group/id/"), target: "_blank" }, "groups"),
		" that may log in. It allows only signing with this role.",
	),
	Snippet({
		title: "Each person signs their key",
		text: formatSign(login, "$HOME/.ssh/id_ed25519"),
		help: ["Then ", h("code", null, `ssh ${login.account}@server`), ` works for ${formatSpan(login.seconds)}.`],
	}),
];

function createTestStep(login) {
	const state = { host: "", output: "", outcome: null, hasFailed: false };
	function submit() {
		const problem = diagnoseLogin(login, state.output);
		state.hasFailed = Boolean(problem);
		state.outcome = problem
			? { title: "The login failed", ...problem }
			: {
					title: "sshd accepted the certificate",
					identity: [
						["Logged in as", login.account],
						["Allowed accounts", login.accounts.join(", ")],
						["Valid for", formatSpan(login.seconds)],
					],
					access: { [login.signPath]: ["update"] },
				};
	}
	function view() {
		const destination = formatDestination(state.host);
		const help = "Log in with the CLI first. The command uses a temporary key.";
		return [
			TextField(state, "host", "Server", { required: true, placeholder: "web-1.example.com:22" }),
			destination
				? Snippet({ title: "Run on your machine", text: formatLoginTest(login, destination), help })
				: state.host.trim() && Notice("warning", "Enter a host name or an IP address, with an optional port."),
			state.hasFailed && Snippet({ title: "Run on the server", text: formatServerCheck(login) }),
			TextField(state, "output", "Output", {
				tag: "textarea",
				rows: 3,
				class: "mono pem",
				required: true,
				help: "It stays in this browser.",
			}),
		];
	}
	const reset = () => Object.assign(state, { output: "", outcome: null, hasFailed: false });
	return { reset, title: "Test", action: "Check the output", view, submit, result: () => TestResult(state.outcome) };
}

export default async function openSSH(page, connection) {
	/** @type {any} */
	const login = {};
	const test = createTestStep(login);
	return createGuide(page, connection, [
		createRoleStep(page, login),
		{ title: "Servers", view: () => ServerSetup(login) },
		{ title: "People", view: () => People(login), submit: test.reset },
		test,
	]);
}
