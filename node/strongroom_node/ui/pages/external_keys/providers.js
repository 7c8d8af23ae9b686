// The fields of each provider, which OpenAPI cannot describe because they depend on `plugin`. A test compares them
// with the server's declarations.

const field = (name, description, options = {}) => ({ name, description, type: "string", isCommon: true, ...options });
const REQUIRED = { required: true };
const SECRET = { isSecret: true };
const RARE = { isCommon: false };
const RARE_FILE = { ...RARE, syntax: "file" };
const IDENTITY = "Without it, the node's identity is used, which only the root namespace may do.";

export const PROVIDERS = {
	pkcs11: {
		title: "PKCS#11 HSM",
		summary: "A hardware module, through its library on every node.",
		location: ["lib", "token_label", "slot", "serial"],
		config: [
			field("lib", "A name in pkcs11_libraries of the server's configuration.", { ...REQUIRED, label: "Library" }),
			field("token_label", "Identify the token by its label, its slot or its serial number."),
			field("pin", "The user's PIN.", { ...REQUIRED, ...SECRET, label: "PIN" }),
			field("slot", null, RARE),
			field("serial", null, RARE),
			field("force_rw_session", "Some HSMs require read-write sessions.", { ...RARE, type: "boolean" }),
			field("disable_software_encryption", "No effect: the HSM always encrypts.", { ...RARE, type: "boolean" }),
		],
		key: [
			field("label", "Identify the key by its label or its ID."),
			field("id", "In hexadecimal."),
			field("mechanism", "The only mechanism to use with the key, such as CKM_RSA_PKCS_PSS."),
			field("rsa_oaep_hash", null, { default: "sha256", label: "RSA-OAEP hash" }),
		],
	},
	awskms: {
		title: "AWS KMS",
		summary: "Keys of one region.",
		location: ["region", "endpoint"],
		config: [
			field("region", null, REQUIRED),
			field("access_key", IDENTITY),
			field("secret_key", null, SECRET),
			field("session_token", "For temporary credentials.", SECRET),
			field("endpoint", "The URL of a VPC endpoint."),
		],
		key: [field("kms_key_id", "The ID, ARN or alias of the key.", REQUIRED)],
	},
	azurekeyvault: {
		title: "Azure Key Vault",
		summary: "A Key Vault or a Managed HSM.",
		location: ["vault_name", "resource"],
		config: [
			field("vault_name", null, REQUIRED),
			field("tenant_id"),
			field("client_id", "The application, or the node's user-assigned identity."),
			field("client_secret", IDENTITY, SECRET),
			field("resource", "The DNS suffix, such as managedhsm.azure.net.", RARE),
			field("environment", "The name of the Azure cloud.", RARE),
		],
		key: [field("key_name", null, REQUIRED), field("version", null, REQUIRED)],
	},
	gcpckms: {
		title: "Google Cloud KMS",
		summary: "Keys of one key ring.",
		location: ["project", "region", "key_ring"],
		config: [
			field("project", null, REQUIRED),
			field("region", null, { default: "global" }),
			field("key_ring", null, REQUIRED),
			field("credentials", `A service account's JSON key. ${IDENTITY}`, { ...SECRET, syntax: "file" }),
		],
		key: [field("crypto_key", null, REQUIRED), field("version", null, { ...REQUIRED, type: "integer" })],
	},
	transit: {
		title: "Transit",
		summary: "The transit engine of another Strongroom, Vault or OpenBao.",
		location: ["address", "namespace", "mount_path"],
		config: [
			field("address", "The URL of the server. Default: port 8200 of each node itself, with TLS."),
			field("token", "It is not renewed for you.", { ...REQUIRED, ...SECRET }),
			field("mount_path", null, { default: "transit" }),
			field("namespace", null, RARE),
			field("tls_server_name", null, RARE),
			field("tls_skip_verify", "Accept any certificate.", { ...RARE, type: "boolean" }),
			field("tls_ca_cert_bytes", null, { ...RARE_FILE, label: "CA certificates" }),
			field("tls_client_cert_bytes", null, { ...RARE_FILE, label: "Client certificate" }),
			field("tls_client_key_bytes", null, { ...RARE_FILE, ...SECRET, label: "Client key" }),
		],
		key: [
			field("name", null, { ...REQUIRED, label: "Transit key" }),
			field("version", null, { ...REQUIRED, type: "integer" }),
			field("disable_prehashing", "Send whole messages instead of digests.", { type: "boolean" }),
		],
	},
};

export const CONFIGS = "sys/external-keys/configs";
