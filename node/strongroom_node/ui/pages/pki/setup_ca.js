// The form that creates or imports a CA: the first step of a mount's setup, or a further issuer.

import { refreshMounts } from "../../catalog.js";
import { Button, Notice } from "../../components/basics.js";
import { createDuration } from "../../components/duration.js";
import { DropZone, download, FileButton } from "../../components/files.js";
import { JobForm, SelectField, TextField } from "../../components/job_form.js";
import { CodeBlock, Failure, Page, Section } from "../../components/page.js";
import { announce } from "../../components/status.js";
import { Steps } from "../../components/steps.js";
import { formatSpan } from "../../format.js";
import { h } from "../../render.js";
import { navigate } from "../../router.js";
import { SETUP_STEPS } from "./common.js";
import { createCA, EXTERNAL_KEY, listCAKinds, listKeyTypes, loadCAOptions, planCA, setSigned } from "./create_ca.js";

const YEAR_SECONDS = 31_536_000;
const HELP = {
	root: "Clients trust this CA directly. Its private key never leaves the server.",
	intermediate: "The root stays in its own mount, and this CA can be replaced without changing what clients trust.",
	csr: "You get a signing request (CSR) for your existing CA. The private key never leaves the server.",
	import: "Certificates in PEM, with the private key unless this mount generated it.",
};
const ACTIONS = { root: "Create CA", intermediate: "Create CA", csr: "Generate CSR", import: "Import" };

function PEMField(state, label, options) {
	const onfile = (text) => (state.bundle = text);
	const field = TextField(state, "bundle", label, {
		tag: "textarea",
		rows: 4,
		class: "mono",
		required: true,
		...options,
	});
	return h("div", { key: "bundle" }, DropZone({ onfile }, field, FileButton({ onfile })));
}

function TTLEffect({ maxTTL, tunePath }, plan, { kind, seconds }) {
	if (plan.tune) {
		const change = `The mount's maximum TTL rises from ${formatSpan(maxTTL)} to ${formatSpan(seconds)}.`;
		return Notice("info", `${change} Roles without a maximum TTL of their own can then issue for that long.`);
	}
	const isCut = kind === "root" && !(maxTTL >= seconds);
	const limit = maxTTL ? ` of ${formatSpan(maxTTL)}` : "";
	const reason = tunePath ? "read" : "raise";
	return (
		isCut && Notice("warning", `The mount's maximum TTL${limit} limits the CA, and your token may not ${reason} it.`)
	);
}

const Fields = (state, { kinds, keyTypes, options, validity }) => [
	SelectField(state, "kind", "Type", kinds, { help: HELP[state.kind] }),
	state.kind === "intermediate" && SelectField(state, "parent", "Signed by", options.parents),
	state.kind === "import"
		? PEMField(state, "PEM bundle", { class: "masked" })
		: [
				TextField(state, "name", "Common name", { required: true, placeholder: "Example Corp CA" }),
				h(
					"div",
					{ class: "engine-row", key: "key" },
					state.kind !== "csr" && validity.view(),
					SelectField(state, "keyType", "Key type", keyTypes),
				),
				state.keyType === EXTERNAL_KEY &&
					TextField(state, "reference", "External key", {
						required: true,
						placeholder: "CONFIG:KEY",
						help: "A key that is granted to this mount under External keys.",
					}),
			],
	options.needsURLs &&
		TextField(state, "address", "Server address", {
			type: "url",
			help: "Optional. Certificates name it as the source of the CRL, OCSP responses and the CA.",
		}),
];

const IntermediateHint = () =>
	h(
		"p",
		{ class: "muted" },
		"An intermediate CA below this mount's CA gets its own mount: enable another PKI engine, and choose “An intermediate CA, signed by another mount”.",
	);

function SigningRequest(mount, state, complete) {
	const submit = () => setSigned(mount, state.bundle).then(complete);
	const save = Button(
		{ icon: "download", onclick: () => download("intermediate.csr", `${state.csr}\n`) },
		"Download CSR",
	);
	return [
		Section({ title: "Have your CA sign this request", actions: save }, CodeBlock(state.csr, "the CSR")),
		JobForm(
			{ state, action: "Import", submit },
			PEMField(state, "Signed certificate", {
				help: "Append its chain. To import it later, choose “An existing CA, or a signed certificate”.",
			}),
		),
	];
}

/** Open the form. With `isFirst`, the setup continues with a role. */
export async function openCASetup(page, isFirst) {
	const { mount, header, can } = page;
	const options = await loadCAOptions(page);
	const kinds = listCAKinds(mount, can).filter(([kind]) => kind !== "intermediate" || options.parents.length);
	const request = { method: "POST", path: `${mount.path}root/generate/internal` };
	if (!kinds.length) return () => Page(header, Failure({ status: 403, request }));
	const state = {
		kind: kinds[0][0],
		name: "",
		keyType: "ECDSA P-256",
		reference: "",
		bundle: "",
		csr: "",
		isSaved: false,
	};
	Object.assign(state, { parent: options.parents[0], address: location.origin });
	const [rootValidity, intermediateValidity] = [10, 5].map((years) =>
		createDuration({ id: "ca-validity", label: "Valid for", value: years * YEAR_SECONDS, required: true }),
	);
	const getValidity = () => (state.kind === "root" ? rootValidity : intermediateValidity);
	const getValues = () => /** @type {any} */ ({ ...state, seconds: getValidity().seconds });
	const getPlan = () => planCA(mount, options, getValues());
	async function complete() {
		announce("The CA is ready.");
		state.isSaved = true;
		await refreshMounts();
		navigate(isFirst ? mount.path : `${mount.path}issuers/`, { view: isFirst ? "setup" : null });
	}
	async function submit() {
		if (!(getValidity().seconds > 0)) throw new Error("Enter how long the CA is valid, such as 10 years.");
		// A colleague may have set the URLs, or a longer TTL, since the page opened.
		const { maxTTL, needsURLs } = await loadCAOptions(page);
		Object.assign(options, { maxTTL, needsURLs: needsURLs && options.needsURLs });
		const csr = await createCA(mount, getPlan());
		if (csr) Object.assign(state, { csr, bundle: "" });
		else await complete();
	}
	page.guard(() => !state.isSaved && Boolean(state.name || state.bundle));
	const requests = () => ["urls", "tune", "create", "sign"].map((purpose) => getPlan()[purpose]);
	return () =>
		Page(
			{ ...header, requests },
			isFirst ? Steps(SETUP_STEPS, 0) : h("h2", null, "Add an issuer"),
			!isFirst && !state.csr && IntermediateHint(),
			state.csr
				? SigningRequest(mount, state, complete)
				: JobForm(
						{ state, action: ACTIONS[state.kind], submit },
						Fields(state, { kinds, keyTypes: listKeyTypes(mount, can, state.kind), options, validity: getValidity() }),
						TTLEffect(options, getPlan(), getValues()),
					),
		);
}
