// The fields of a schedule's form that say where its snapshots go.

import { Field } from "../../components/basics.js";
import { SelectField, TextField } from "../../components/job_form.js";

const OWN_IDENTITY = "If empty, the node's own identity is used.";
const ENDPOINT = { placeholder: "The cloud's own", help: "A URL, for another service with this API." };

/**
 * The fields of each kind of bucket. The API has more, which the form leaves unchanged.
 * @type {Record<string, {title: string, fields: [name: string, label: string, options: any][]}>}
 */
const BUCKETS = {
	"aws-s3": {
		title: "Amazon S3",
		fields: [
			["aws_s3_bucket", "Bucket", { required: true }],
			["aws_s3_region", "Region", { required: true, placeholder: "us-east-1" }],
			["aws_access_key_id", "Access key ID", { help: OWN_IDENTITY }],
			["aws_secret_access_key", "Secret access key", { type: "password" }],
			["aws_s3_endpoint", "Endpoint", ENDPOINT],
			["aws_s3_force_path_style", "Put the bucket into the URL's path", { type: "checkbox" }],
		],
	},
	"azure-blob": {
		title: "Azure Blob Storage",
		fields: [
			["azure_account_name", "Storage account", { required: true }],
			["azure_container_name", "Container", { required: true }],
			["azure_account_key", "Account key", { type: "password", help: OWN_IDENTITY }],
			["azure_endpoint", "Endpoint", ENDPOINT],
		],
	},
	"google-gcs": {
		title: "Google Cloud Storage",
		fields: [
			["google_gcs_bucket", "Bucket", { required: true }],
			["google_service_account_key", "Service account key (JSON)", { type: "password", help: OWN_IDENTITY }],
			["google_endpoint", "Endpoint", ENDPOINT],
		],
	},
};
const STORAGE_TYPES = [
	["local", "A directory on the active node"],
	...Object.entries(BUCKETS).map(([type, { title }]) => [type, title]),
];

/** Format bytes exactly, in a form that the server accepts. */
function formatSize(bytes) {
	const units = { GB: 1e9, GiB: 2 ** 30, MB: 1e6, MiB: 2 ** 20 };
	const unit = Object.keys(units).find((name) => bytes % units[name] === 0);
	return unit ? `${bytes / units[unit]}${unit}` : String(bytes);
}

/** Return the form's initial values for a stored configuration. */
export const loadStorage = (config) => ({ ...config, local_max_space: formatSize(config.local_max_space ?? 10e9) });

/** Return the request's fields that differ from `stored`. An empty credential retains the stored one. */
export function collectStorage(form, stored = {}) {
	const bucket = BUCKETS[form.storage_type];
	const values = { storage_type: form.storage_type, path_prefix: form.path_prefix.trim() };
	if (!bucket) {
		const directory = values.path_prefix || (stored.storage_type === "local" ? "" : form.name.trim());
		const limit = form.local_max_space.trim();
		const isStored = stored.local_max_space && limit === formatSize(stored.local_max_space);
		return { ...values, path_prefix: directory, local_max_space: isStored ? stored.local_max_space : limit };
	}
	for (const [name, , { type }] of bucket.fields) {
		const value = type === "checkbox" ? Boolean(form[name]) : (form[name] ?? "").trim();
		if (value || type !== "password") values[name] = value;
	}
	if (stored.aws_access_key_id && values.aws_access_key_id === "") values.aws_secret_access_key = "";
	return Object.fromEntries(Object.entries(values).filter(([name, value]) => value !== stored[name]));
}

/** Draw a checkbox that edits `form[name]`. */
export const CheckboxField = (form, name, label, help = "") =>
	Field({
		id: `job-${name}`,
		type: "checkbox",
		label,
		help,
		checked: Boolean(form[name]),
		onchange: (event) => (form[name] = event.target.checked),
	});

function BucketField(form, stored, [name, label, options]) {
	if (options.type === "checkbox") return CheckboxField(form, name, label);
	if (options.type !== "password") return TextField(form, name, label, options);
	const isStored = stored?.storage_type === form.storage_type;
	const help = isStored ? "If empty, it stays unchanged. A new bucket or endpoint needs it again." : options.help;
	return TextField(form, name, label, { ...options, help, autocomplete: "new-password" });
}

export function StorageFields(form, stored) {
	const bucket = BUCKETS[form.storage_type];
	const selector = SelectField(form, "storage_type", "Storage", STORAGE_TYPES);
	if (bucket)
		return [
			selector,
			...bucket.fields.map((field) => BucketField(form, stored, field)),
			TextField(form, "path_prefix", "Prefix", { help: "Several clusters and schedules can share one." }),
		];
	return [
		selector,
		TextField(form, "local_max_space", "Space limit", {
			required: true,
			help: "For all snapshots of this schedule together.",
		}),
		TextField(form, "path_prefix", "Directory", {
			placeholder: stored?.storage_type === "local" ? "" : form.name,
			help: "Below snapshots/ in the active node's storage directory, or one of its snapshot_dirs.",
		}),
	];
}
