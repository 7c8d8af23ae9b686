// One certificate: its fields, its chain, and its revocation.

import { loadCapabilities, read, send } from "../../api.js";
import { Badge, Button, Notice } from "../../components/basics.js";
import { confirmAction } from "../../components/dialog.js";
import { Empty, Page } from "../../components/page.js";
import { Moment } from "../../components/record.js";
import { announce } from "../../components/status.js";
import { h } from "../../render.js";
import { link, reload } from "../../router.js";
import { CertificateFields, DownloadButton, formatCertificateName, loadIssuers } from "./common.js";
import { namesIssuer, parseCertificate } from "./x509.js";

async function confirmRevocation(certificate, request) {
	const name = formatCertificateName(certificate);
	async function run() {
		// A certificate that has just expired gets only a warning.
		if ((await send(request)).data) announce(`Revoked ${name}.`);
	}
	const subject = certificate.isCA ? "this CA and every certificate that it issued" : "this certificate";
	const text = `Clients that check the CRL or OCSP will reject ${subject}.`;
	if (await confirmAction({ title: `Revoke ${name}?`, text, action: "Revoke", name: name.trim(), run })) reload();
}

export async function openCertificate({ mount, path, signal }, serial) {
	const revokePath = `${mount.path}revoke`;
	const [stored, issuers, can] = await Promise.all([
		read(path, null, signal),
		loadIssuers(mount.path, signal),
		loadCapabilities([revokePath]),
	]);
	const crumbs = [[mount.path, mount.path], [`cert/${serial}`]];
	if (!stored) {
		const text = "This mount did not store it, or removed it after its expiry.";
		return () => Page({ title: "Certificate", crumbs }, Empty({ icon: "search", title: "No such certificate", text }));
	}
	const certificate = parseCertificate(stored.certificate);
	// A CA that was reissued with the same key still vouches for the certificate.
	const candidates = issuers.filter((candidate) => namesIssuer(certificate, candidate));
	const issuer = candidates.find(({ isRevoked }) => !isRevoked) ?? candidates[0];
	const isIssuer = issuers.some((candidate) => candidate.serial === certificate.serial); // `revoke` rejects it
	const isExpired = Date.parse(certificate.notAfter) < Date.now();
	const isRevoked = stored.revocation_time > 0;
	const canRevoke = !isRevoked && !isExpired && !isIssuer && can(revokePath, "update");
	const revocation = { label: "Revoke", method: "POST", path: revokePath, body: { serial_number: certificate.serial } };
	const blocks = [certificate.pem, ...(isIssuer ? [] : (issuer?.chain ?? []))];
	const isPending = Date.parse(certificate.notBefore) > Date.now();
	const status = isRevoked
		? "Revoked"
		: isExpired
			? "Expired"
			: isPending
				? "Not valid yet"
				: issuer?.isRevoked
					? "Issuer revoked"
					: "Valid";
	const header = {
		title: formatCertificateName(certificate),
		badge: Badge({ Valid: "ok", Revoked: "danger", "Issuer revoked": "danger" }[status] ?? "warning", status),
		crumbs,
		requests: () => [{ label: "Read", method: "GET", path }, canRevoke && revocation],
		actions: [
			canRevoke && Button({ kind: "danger", onclick: () => confirmRevocation(certificate, revocation) }, "Revoke"),
			DownloadButton({ certificate, suffix: "-chain.pem", blocks, kind: "primary" }, "Download with chain"),
		],
	};
	return () =>
		Page(
			header,
			isRevoked && Notice("warning", "Revoked on ", Moment(stored.revocation_time * 1000), "."),
			CertificateFields(certificate, issuer && h("a", { href: link(`${mount.path}issuers/`) }, certificate.issuer)),
		);
}
