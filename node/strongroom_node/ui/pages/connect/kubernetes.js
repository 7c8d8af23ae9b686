// Connect a Kubernetes cluster, and let one of its service accounts read secrets.

import { TextField } from "../../components/job_form.js";
import { formatCLI } from "../../copy_as.js";
import { h } from "../../render.js";
import { currentNamespace } from "../../router.js";
import { createAccess } from "./access.js";
import { loadAuthMount } from "./auth_mount.js";
import { createGuide, extractCertificates, OptionalNameField, Snippet } from "./guide.js";
import {
	formatAccountManifest,
	formatPodSpec,
	formatTokenCommand,
	parseClusterDetails,
	REVIEWER_COMMANDS,
	REVIEWER_MANIFEST,
	TOKEN_FILE,
} from "./kubernetes_manifests.js";
import { quoteShell } from "./quoting.js";
import { createSaver, parseName } from "./resources.js";
import { TestResult } from "./result.js";
import { testLogin } from "./test_login.js";

const OBJECT_NAME = /^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$/; // RFC 1123; the role would read a * as a wildcard
const SECRET_AREA = { tag: "textarea", rows: 2, class: "mono pem masked", required: true };

function buildConfig(state) {
	const { host, hasCA, token } = parseClusterDetails(state.output);
	const address = state.host?.trim() || host;
	if (!token) throw new Error("The output has no token. Run the last command again, and paste all that it prints.");
	if (!address) throw new Error("The output has no https:// address. Enter the address of the API.");
	return {
		kubernetes_host: address,
		kubernetes_ca_cert: hasCA ? extractCertificates(state.output, "The cluster's CA certificate") : "",
		token_reviewer_jwt: token,
		disable_local_ca_jwt: true,
	};
}

function parseWorkload(state) {
	const [namespace, account, audience] = [state.namespace, state.account, state.audience].map((text) => text.trim());
	if (!OBJECT_NAME.test(namespace) || !OBJECT_NAME.test(account))
		throw new Error("Enter one namespace and one service account, with lowercase letters, digits, dots and dashes.");
	if (!audience) throw new Error("Enter an audience, so that tokens for other services cannot log in.");
	return { namespace, account, audience };
}

function ClusterFields(state, mount) {
	const { host, hasCA, token } = parseClusterDetails(state.output ?? "");
	const parts = [host && "the address", hasCA && "the CA certificate", token && "the token"].filter(Boolean);
	return mount.view(
		Snippet({
			title: "1. Save this manifest",
			text: REVIEWER_MANIFEST,
			file: "reviewer.yaml",
			help: "Strongroom uses this account to verify the tokens of pods, and that their accounts still exist. It has no other permission.",
		}),
		Snippet({ title: "2. Run these commands", text: REVIEWER_COMMANDS }),
		TextField(state, "output", "3. Paste their output", {
			...SECRET_AREA,
			help: parts.length
				? `Found ${new Intl.ListFormat("en").format(parts)}.`
				: "It is hidden, because it has a token.",
		}),
		TextField(state, "host", "Address of the API", {
			placeholder: host ?? "From the output",
			help: "Only if Strongroom uses another one. Inside the cluster, it is https://kubernetes.default.svc.",
		}),
	);
}

const WorkloadFields = (state, access) => [
	TextField(state, "namespace", "Kubernetes namespace", { required: true, placeholder: "shop" }),
	TextField(state, "account", "Service account", { required: true, placeholder: "orders" }),
	TextField(state, "audience", "Audience", { required: true, help: "Only tokens for this audience can log in." }),
	access.view(),
	OptionalNameField(state, "Role name"),
];

function PodFields(state, mount) {
	const { workload, role } = state;
	const cli = ["write", "-field=token", `${mount.getPath()}login`, `role=${role}`, `jwt=@${TOKEN_FILE}`];
	return [
		Snippet({ title: "1. Apply this manifest", text: formatAccountManifest(workload), file: "account.yaml" }),
		Snippet({ title: "2. Add this to the pod's spec", text: formatPodSpec(workload) }),
		Snippet({
			title: "3. Log in from the pod",
			text: `VAULT_ADDR=${quoteShell(location.origin)} \\\n  ${formatCLI({ cli }, currentNamespace())}`,
			help: "The agent and Vault's client libraries take the same mount path, role and token file.",
		}),
		mount.getReusedConfig() &&
			h(
				"details",
				null,
				h("summary", null, "If the cluster's reviewer may not read service accounts yet"),
				Snippet({
					title: "Update the reviewer",
					text: REVIEWER_MANIFEST,
					file: "reviewer.yaml",
					help: "Otherwise, a deleted account can renew its token for up to 24 hours.",
				}),
			),
	];
}

const TestFields = (state) => [
	h("p", null, "Create a token like the one that the pod gets, and paste it here."),
	Snippet({ title: "Create a token", text: formatTokenCommand(state.workload) }),
	TextField(state, "token", "Service account token", SECRET_AREA),
];

export default async function open(page, connection) {
	const mount = await loadAuthMount(page, connection, { name: "kubernetes", help: "Each cluster needs its own." });
	const state = { audience: "strongroom" };
	const access = createAccess();
	const save = createSaver();
	async function saveRole() {
		const workload = parseWorkload(state);
		const role = parseName(state.name?.trim() || `${workload.namespace}-${workload.account}`, "The role name");
		const { secret, resource, policies } = await access.describe(mount.formatPolicyName(role));
		const body = {
			bound_service_account_namespaces: [workload.namespace],
			bound_service_account_names: [workload.account],
			audience: workload.audience,
			token_policies: policies,
			token_ttl: "1h",
			token_max_ttl: "24h", // a renewal succeeds unchecked while the API server is unreachable
		};
		await save([resource, { what: `role ${role}`, path: `${mount.getPath()}role/${role}`, body }]);
		Object.assign(state, { workload, role, paths: [secret?.apiPath], outcome: null });
	}
	async function runTest() {
		const data = { role: state.role, jwt: state.token.replace(/\s/g, "") };
		state.outcome = null;
		state.outcome = await testLogin({ path: `${mount.getPath()}login`, data, paths: state.paths });
	}
	return createGuide(page, connection, [
		{
			title: "Cluster",
			view: () => ClusterFields(state, mount),
			submit: () => mount.configure(() => buildConfig(state)),
		},
		{ title: "Access", view: () => WorkloadFields(state, access), action: "Save role", submit: saveRole },
		{ title: "Pod", view: () => PodFields(state, mount) },
		{
			title: "Test",
			view: () => TestFields(state),
			action: "Test login",
			submit: runTest,
			result: () => TestResult(state.outcome),
		},
	]);
}
