// Bring a CI job's ID token to this page through the job's log. The token is a credential and logs can be public, so
// the job encrypts it with a key that never leaves the page. OAEP stays confidential for any number of messages, and
// the token's own signature detects a changed, missing or reordered part.

const ALGORITHM = { name: "RSA-OAEP", modulusLength: 3072, publicExponent: Uint8Array.of(1, 0, 1), hash: "SHA-256" };
const PART_CHARACTERS = 300; // one RSA-OAEP message with this key and hash has at most 318 bytes
const ENCRYPTED_PART = /encrypted:([A-Za-z0-9+/]{512})/g;

const formatScript = (publicKey) => `key=$(mktemp)
cat > "$key" <<'EOF'
-----BEGIN PUBLIC KEY-----
${publicKey.match(/.{1,64}/g).join("\n")}
-----END PUBLIC KEY-----
EOF
printf '%s\\n' "$ID_TOKEN" | fold -w ${PART_CHARACTERS} | while read -r part; do
  echo "encrypted:$(printf %s "$part" | openssl pkeyutl -encrypt -pubin -inkey "$key" \\
    -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 | openssl base64 -A)"
done`;

/**
 * Create the key. `script` prints the encrypted `$ID_TOKEN`; it is null on a page without TLS, where browsers offer no
 * cryptography. `readToken(text)` returns the token in a pasted log, or the pasted token itself.
 */
export async function createTokenReader() {
	const keys = await crypto.subtle?.generateKey(ALGORITHM, false, ["encrypt", "decrypt"]);
	async function decrypt(match) {
		const bytes = Uint8Array.from(atob(match[1]), (character) => character.charCodeAt(0));
		return new TextDecoder().decode(await crypto.subtle.decrypt(ALGORITHM, keys.privateKey, bytes));
	}
	async function readToken(/** @type {string} */ text) {
		const parts = await Promise.all([...text.matchAll(ENCRYPTED_PART)].map(decrypt)).catch(() => {
			throw new Error("This log is from a job with another key. Run the job that this page shows now.");
		});
		const token = (parts.join("") || text).match(/eyJ[\w-]+\.[\w-]+\.[\w-]+/)?.[0];
		if (!token) throw new Error("Paste all lines of the log that start with “encrypted:”, or an ID token.");
		return token;
	}
	if (!keys) return { script: null, readToken };
	const publicKey = new Uint8Array(await crypto.subtle.exportKey("spki", keys.publicKey));
	return { script: formatScript(btoa(String.fromCharCode(...publicKey))), readToken };
}
