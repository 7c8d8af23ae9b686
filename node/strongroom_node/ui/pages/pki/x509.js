// Read the fields of an X.509 certificate (RFC 5280), to show them. Nothing here verifies a signature.

const ATTRIBUTES = {
	"2.5.4.3": "CN",
	"2.5.4.5": "serialNumber",
	"2.5.4.6": "C",
	"2.5.4.7": "L",
	"2.5.4.8": "ST",
	"2.5.4.9": "street",
	"2.5.4.10": "O",
	"2.5.4.11": "OU",
	"2.5.4.17": "postalCode",
	"0.9.2342.19200300.100.1.1": "UID",
	"0.9.2342.19200300.100.1.25": "DC",
};
const RSA = "1.2.840.113549.1.1.1";
const EC = "1.2.840.10045.2.1";
const KEY_TYPES = {
	"1.3.132.0.33": "ECDSA P-224",
	"1.2.840.10045.3.1.7": "ECDSA P-256",
	"1.3.132.0.34": "ECDSA P-384",
	"1.3.132.0.35": "ECDSA P-521",
	"1.3.101.112": "Ed25519",
	"2.16.840.1.101.3.4.3.17": "ML-DSA-44",
	"2.16.840.1.101.3.4.3.18": "ML-DSA-65",
	"2.16.840.1.101.3.4.3.19": "ML-DSA-87",
};
const PURPOSES = {
	"2.5.29.37.0": "Any purpose",
	"1.3.6.1.5.5.7.3.1": "TLS server",
	"1.3.6.1.5.5.7.3.2": "TLS client",
	"1.3.6.1.5.5.7.3.3": "Code signing",
	"1.3.6.1.5.5.7.3.4": "Email protection",
	"1.3.6.1.5.5.7.3.8": "Time stamping",
	"1.3.6.1.5.5.7.3.9": "OCSP signing",
};
const TAGS = { boolean: 1, t61: 20, utcTime: 23, bmp: 30, keyID: 0x80, ip: 0x87, version: 0xa0, extensions: 0xa3 };
const TEXT_NAME_TAGS = [0x81, 0x82, 0x86]; // email, DNS and URI

/** Split DER into its elements, as `{tag, bytes}`. */
function splitElements(bytes) {
	const elements = [];
	for (let offset = 0; offset < bytes.length; ) {
		const [tag, first] = bytes.subarray(offset);
		const start = offset + 2 + (first & 0x80 ? first & 0x7f : 0);
		const length = first & 0x80 ? bytes.subarray(offset + 2, start).reduce((sum, byte) => sum * 256 + byte, 0) : first;
		offset = start + length;
		if (!(offset <= bytes.length)) throw new Error("The certificate is truncated.");
		elements.push({ tag, bytes: bytes.subarray(start, offset) });
	}
	return elements;
}

const listChildren = (element) => (element ? splitElements(element.bytes) : []);
const formatHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(":");
const trimZero = (bytes) => bytes.subarray(bytes.length > 1 && bytes[0] === 0 ? 1 : 0);
const readText = ({ tag, bytes }) =>
	new TextDecoder({ [TAGS.bmp]: "utf-16be", [TAGS.t61]: "latin1" }[tag] ?? "utf-8").decode(bytes);

function readOID({ bytes }) {
	const arcs = [0n];
	for (const byte of bytes) {
		arcs.push(arcs.pop() * 128n + BigInt(byte & 0x7f));
		if (byte < 0x80) arcs.push(0n);
	}
	const root = arcs[0] < 80n ? arcs[0] / 40n : 2n;
	return [root, arcs[0] - root * 40n, ...arcs.slice(1, -1)].join(".");
}

function readTime(element) {
	const digits = readText(element);
	const century = element.tag !== TAGS.utcTime ? "" : digits < "50" ? "20" : "19";
	return (century + digits).replace(/^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)/, "$1-$2-$3T$4:$5:");
}

const readAttributes = (name) =>
	listChildren(name)
		.flatMap(listChildren)
		.map(listChildren)
		.map(([type, value]) => [ATTRIBUTES[readOID(type)] ?? readOID(type), readText(value)]);
const formatName = (name) =>
	readAttributes(name)
		.map((pair) => pair.join("="))
		.join(", ");

function readAlternativeName(element) {
	if (TEXT_NAME_TAGS.includes(element.tag)) return readText(element);
	if (element.tag !== TAGS.ip) return "(another type of name)";
	if (element.bytes.length === 4) return element.bytes.join(".");
	const groups = formatHex(element.bytes).replace(/(..):(..)/g, "$1$2");
	return URL.parse(`http://[${groups}]`)?.hostname.slice(1, -1) ?? groups;
}

function readKeyType(publicKey) {
	const [algorithm, bits] = listChildren(publicKey);
	const [type, curve] = listChildren(algorithm);
	const oid = readOID(readOID(type) === EC ? curve : type);
	if (oid !== RSA) return KEY_TYPES[oid] ?? oid;
	const [modulus] = listChildren(splitElements(bits.bytes.subarray(1))[0]);
	return `RSA ${trimZero(modulus.bytes).length * 8}`;
}

/**
 * Parse the first certificate in PEM text.
 * @param {string} pem
 */
export function parseCertificate(pem) {
	const der = Uint8Array.from(atob(pem.split("-----")[2]), (character) => character.charCodeAt(0));
	const fields = listChildren(listChildren(splitElements(der)[0])[0]).filter(({ tag }) => tag !== TAGS.version);
	const [serial, , issuer, validity, subject, publicKey] = fields;
	const extensions = new Map(
		listChildren(listChildren(fields.find(({ tag }) => tag === TAGS.extensions))[0])
			.map(listChildren)
			.map((extension) => [readOID(extension[0]), extension.at(-1)]),
	);
	const findExtension = (number) => listChildren(extensions.get(`2.5.29.${number}`))[0];
	const [notBefore, notAfter] = listChildren(validity).map(readTime);
	const [constraint] = listChildren(findExtension(19));
	const authorityKey = listChildren(findExtension(35)).find(({ tag }) => tag === TAGS.keyID);
	return {
		pem: `${pem.trim()}\n`,
		serial: formatHex(trimZero(serial.bytes)),
		commonName: readAttributes(subject).findLast(([type]) => type === "CN")?.[1] ?? "",
		subject: formatName(subject),
		issuer: formatName(issuer),
		notBefore,
		notAfter,
		keyType: readKeyType(publicKey),
		names: listChildren(findExtension(17)).map(readAlternativeName),
		purposes: listChildren(findExtension(37)).map((oid) => PURPOSES[readOID(oid)] ?? readOID(oid)),
		isCA: constraint?.tag === TAGS.boolean && constraint.bytes[0] !== 0,
		keyID: formatHex(findExtension(14)?.bytes ?? []),
		authorityKeyID: formatHex(authorityKey?.bytes ?? []),
	};
}

/** Return whether a certificate names `parent` as its issuer. */
export const namesIssuer = (certificate, parent) =>
	certificate.issuer === parent.subject &&
	(!certificate.authorityKeyID || !parent.keyID || certificate.authorityKeyID === parent.keyID);
