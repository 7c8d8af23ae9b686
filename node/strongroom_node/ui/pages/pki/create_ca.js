// The requests that create a CA, and which kinds of CA a token may create.

import { list, read, remove, send } from "../../api.js";
import { catalog } from "../../catalog.js";
import { runWithRollback } from "../../components/job_form.js";
import { currentNamespace, encodePath } from "../../router.js";
import { findTunePath } from "../mount_header.js";

const KEY_TYPES = {
	"ECDSA P-256": { key_type: "ec", key_bits: 256 },
	"ECDSA P-384": { key_type: "ec", key_bits: 384 },
	"RSA 3072": { key_type: "rsa", key_bits: 3072 },
	"RSA 4096": { key_type: "rsa", key_bits: 4096 },
	Ed25519: { key_type: "ed25519" },
};
export const EXTERNAL_KEY = "An external key, in an HSM or KMS";
const URL_FIELDS = ["issuing_certificates", "crl_distribution_points", "ocsp_servers"];
const SIGN = "root/sign-intermediate";
/** The text of each kind, and the paths that it writes. */
const KINDS = {
	root: ["A new root CA", "root/generate/internal"],
	intermediate: [
		"An intermediate CA, signed by another mount",
		"intermediate/generate/internal",
		"intermediate/set-signed",
	],
	csr: ["An intermediate CA, signed elsewhere", "intermediate/generate/internal", "intermediate/set-signed"],
	import: ["An existing CA, or a signed certificate", "issuers/import/bundle"],
};

const listOtherMounts = (mount) =>
	catalog.mounts.filter(({ type, path }) => type === "pki" && path !== mount.path).map(({ path }) => path);

/** Return the paths whose capabilities the functions of this module need. */
export const listCAPaths = (mount) => [
	...Object.values(KINDS).flatMap(([, ...paths]) => paths.map((path) => mount.path + path)),
	...["root", "intermediate"].map((type) => `${mount.path}${type}/generate/kms`),
	`${mount.path}config/urls`,
	...listOtherMounts(mount).map((path) => path + SIGN),
];

/** Return the kinds that the token may create, as `[kind, text]`. */
export const listCAKinds = (mount, can) =>
	Object.entries(KINDS)
		.filter(([, [, ...paths]]) => paths.every((path) => can(mount.path + path, "update")))
		.map(([kind, [text]]) => [kind, text]);

/** Return the key types that the token may use for a kind of CA. */
export const listKeyTypes = (mount, can, kind) => [
	...Object.keys(KEY_TYPES),
	...(can(`${mount.path}${kind === "root" ? "root" : "intermediate"}/generate/kms`, "update") ? [EXTERNAL_KEY] : []),
];

/** Load what the form depends on: the mounts that can sign, the mount's maximum TTL, and whether it lacks URLs. */
export async function loadCAOptions({ mount, can, signal }) {
	const canSign = async (path) =>
		can(path + SIGN, "update") &&
		Object.values((await list(`${path}issuers`, null, signal)).key_info).some((info) => info.is_default && info.key_id);
	const parents = await Promise.all(listOtherMounts(mount).map(async (path) => (await canSign(path)) && path));
	const readPath = findTunePath(mount, can, "read");
	const urlsPath = `${mount.path}config/urls`;
	const urls = can(urlsPath, "read", "update") && (await read(urlsPath, null, signal));
	return {
		parents: parents.filter(Boolean),
		maxTTL: readPath && (await read(readPath, null, signal)).max_lease_ttl,
		tunePath: findTunePath(mount, can, "update"),
		needsURLs: Boolean(urls) && !URL_FIELDS.some((name) => urls[name]?.length),
	};
}

// A root has no use for the URLs of its issuer, and the form has asked about them.
const MISSING_URLS = /^.*authority information access.*/is;

const buildRequest = (label, path, body) => ({ label, method: "POST", path, body, ownWarnings: MISSING_URLS });

function buildURLs(mount, address) {
	const path = encodePath([currentNamespace(), mount.path].filter(Boolean).join("/"));
	const base = `${address.trim().replace(/\/+$/, "")}/v1/${path}`;
	return {
		enable_templating: true,
		issuing_certificates: [`${base}issuer/{{issuer_id}}/der`],
		crl_distribution_points: [`${base}issuer/{{issuer_id}}/crl/der`],
		ocsp_servers: [`${base}ocsp`],
	};
}

/** Return the requests that create the CA of the form, by their purpose. Those that are not needed are false. */
export function planCA(mount, options, { kind, name, seconds, keyType, reference, parent, address, bundle }) {
	const ttl = `${seconds}s`;
	const subject = { common_name: name.trim() };
	const key = { ...subject, ...(KEY_TYPES[keyType] ?? { external_key_ref: reference.trim() }) };
	const source = keyType === EXTERNAL_KEY ? "kms" : "internal";
	const isShort = kind !== "import" && kind !== "csr" && options.maxTTL < seconds;
	const creation = {
		root: buildRequest("Generate the root", `${mount.path}root/generate/${source}`, { ...key, ttl }),
		import: {
			...buildRequest("Import", `${mount.path}issuers/import/bundle`, { pem_bundle: bundle }),
			secrets: ["pem_bundle"],
		},
	};
	return {
		create: creation[kind] ?? buildRequest("Generate the CSR", `${mount.path}intermediate/generate/${source}`, key),
		tune:
			isShort && options.tunePath && buildRequest("Raise the maximum TTL", options.tunePath, { max_lease_ttl: ttl }),
		urls:
			options.needsURLs &&
			address.trim() &&
			buildRequest("Set the URLs", `${mount.path}config/urls`, buildURLs(mount, address)),
		sign: kind === "intermediate" && buildRequest("Sign the CSR", parent + SIGN, { ...subject, ttl, csr: "<csr>" }),
	};
}

/** Import the certificate that was issued for the mount's CSR. */
export const setSigned = (mount, certificate) =>
	send(buildRequest("Import", `${mount.path}intermediate/set-signed`, { certificate }));

/** Send the requests of a plan. Return the CSR if another CA still has to sign it. */
export function createCA(mount, plan) {
	return runWithRollback(async (onFailure) => {
		if (plan.urls) {
			await send(plan.urls);
			const body = { enable_templating: false, ...Object.fromEntries(URL_FIELDS.map((name) => [name, []])) };
			onFailure("URL setting", () => send({ ...plan.urls, body }));
		}
		if (plan.tune) {
			await send(plan.tune);
			const body = { max_lease_ttl: mount.config?.max_lease_ttl || "system" };
			onFailure("maximum TTL", () => send({ ...plan.tune, body }));
		}
		const { data } = await send(plan.create);
		if (!plan.sign) return data.csr;
		// An external key may have been in the mount before.
		if (!plan.create.body.external_key_ref) onFailure("key", () => remove(`${mount.path}key/${data.key_id}`));
		const signed = await send({ ...plan.sign, body: { ...plan.sign.body, csr: data.csr } });
		const chain = new Set([signed.data.certificate, ...signed.data.ca_chain].map((block) => block.trim()));
		await setSigned(mount, [...chain].join("\n"));
	});
}
