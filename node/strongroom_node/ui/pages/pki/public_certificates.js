// The certificates of `pki-external-ca` mounts, in the form of a PKI mount's inventory.

import { list } from "../../api.js";

/** List the newest certificate of each set of names. `options` are those of `list`. */
export async function listPublicCertificates(mount, signal, options) {
	const { keys, key_info: info } = await list(`${mount}lookup/certs`, {}, signal, options);
	return keys.map((serial) => ({
		...info[serial],
		mount,
		serial,
		isPublic: true,
		names: info[serial].identifiers,
		role: info[serial].role_name,
	}));
}
