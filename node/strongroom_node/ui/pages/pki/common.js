// What the PKI pages share: a mount's issuers and roles, and the fields of a certificate.

import { list, loadCapabilities, read } from "../../api.js";
import { Badge, Button } from "../../components/basics.js";
import { download } from "../../components/files.js";
import { loadGrantedPaths } from "../../components/name_list.js";
import { Time } from "../../components/page.js";
import { Moment, Value } from "../../components/record.js";
import { Properties } from "../../components/table.js";
import { h } from "../../render.js";
import { readPreview } from "../preview.js";
import { isRenewalDue, URGENT_DAYS } from "./expiry.js";
import { parseCertificate } from "./x509.js";

export const SETUP_STEPS = ["Certificate authority", "Role", "First certificate"];
const ROLES_MAX = 1000;
const SOON_DAYS = 30;

/** Return the issuers of a mount, with their parsed certificates. Every token may read them, but not whether they are revoked. */
export async function loadIssuers(mountPath, signal) {
	const { keys, key_info: info } = await list(`${mountPath}issuers`, null, signal);
	const formatPath = (id) => `${mountPath}issuer/${id}`;
	const can = await loadCapabilities(keys.map(formatPath));
	return Promise.all(
		keys.map(async (id) => {
			const { certificate, ca_chain: chain } = await read(`${formatPath(id)}/json`, null, signal);
			const { issuer_name: name, is_default: isDefault, key_id: keyID } = info[id];
			const isRevoked = Boolean((await readPreview(can, formatPath(id), signal))?.revoked);
			return { ...parseCertificate(certificate), id, name, isDefault, isRevoked, hasKey: Boolean(keyID), chain };
		}),
	);
}

/** Return the roles with which the token may issue: those that it may list, or else those that its policies name. */
export async function loadUsableRoles(mountPath, signal) {
	const [listPath, prefix] = [`${mountPath}roles/`, `${mountPath}issue/`];
	const names = (await loadCapabilities([listPath]))(listPath, "list")
		? (await list(`${mountPath}roles`, { limit: ROLES_MAX }, signal)).keys
		: (await loadGrantedPaths(prefix)).filter(({ isPrefix }) => !isPrefix).map(({ path }) => path.slice(prefix.length));
	const can = await loadCapabilities(names.map((name) => prefix + name));
	return names.filter((name) => can(prefix + name, "update"));
}

export const formatCertificateName = ({ commonName, names, subject, serial }) =>
	commonName || names[0] || subject || serial;

/** Draw the time of expiry, in a color that says how urgent a renewal is. */
export function Expiry(/** @type {string} */ notBefore, /** @type {string} */ notAfter) {
	if (isRenewalDue(notBefore, notAfter, URGENT_DAYS)) return Badge("danger", Time(notAfter));
	return isRenewalDue(notBefore, notAfter, SOON_DAYS) ? Badge("warning", Time(notAfter)) : Time(notAfter);
}

/** Draw a button that saves PEM blocks in one file, which is named after the certificate. */
export function DownloadButton({ certificate, suffix, blocks, kind = "" }, text) {
	const name = formatCertificateName(certificate).replace(/[^\w.-]+/g, "_");
	const onclick = () => download(name + suffix, blocks.map((block) => `${block.trim()}\n`).join(""));
	return Button({ kind, icon: "download", onclick }, text);
}

/** Draw the fields of a parsed certificate. */
export const CertificateFields = (certificate, issuer = certificate.issuer) =>
	Properties([
		["Subject", certificate.subject || "None"],
		certificate.names.length > 0 && [
			"Valid for",
			h(
				"div",
				{ class: "row" },
				certificate.names.map((name) => h("code", { class: "chip" }, name)),
			),
		],
		["Issued by", issuer],
		["Valid from", Moment(certificate.notBefore)],
		["Expires", Moment(certificate.notAfter)],
		[
			"Purpose",
			[certificate.isCA && "Certificate authority", ...certificate.purposes].filter(Boolean).join(", ") || "Any",
		],
		["Key", certificate.keyType],
		["Serial number", Value("serial number", certificate.serial, {})],
		["Certificate", Value("certificate", certificate.pem.trim(), {})],
	]);
