import { decodeDocument } from "/ui/components/files.js";
import { formatDotenv } from "/ui/pages/kv/formats/dotenv.js";
import { parseSecret } from "/ui/pages/kv/formats/index.js";

function describeFailure(run) {
	try {
		return `accepted: ${JSON.stringify(run())}`;
	} catch (error) {
		return error.message;
	}
}

export function filesImportWithCRLFAndAByteOrderMark(assertEqual) {
	const files = [
		'# note\n\nexport a = "x #y" # note\n\tb="1\n2"\n  c=0012  \n',
		"a='x #y'\nb=\"1\\n2\"\nc=0012\t# note\n",
		'\n{"a": "x #y",\n "b": "1\\n2", "c": "0012"}\n',
		"# note\n---\na: 'x #y' # note\nb: |-\n  1\n  2\n\nc: 0012\n...\n",
	];
	for (const file of files)
		for (const ending of ["\n", "\r\n"])
			assertEqual(parseSecret(`\uFEFF${file.replaceAll("\n", ending)}`).data, { a: "x #y", b: "1\n2", c: "0012" });
}

export function onlyUTF8WithLFOrCRLFIsDecoded(assertEqual) {
	const toBytes = (text) => Uint8Array.from(text, (character) => character.charCodeAt(0));
	const decode = (text) => describeFailure(() => decodeDocument(toBytes(text), "f"));
	assertEqual(decode("\xef\xbb\xbfa\r\n\xc3\xbc"), 'accepted: "a\\r\\nü"');
	const causes = { "\xff\xfea\0": "UTF-16", "a\0": "UTF-16", "\xfc": "not UTF-8", "#\ra\n": "CR", "a\x1a": "Ctrl+Z" };
	for (const [text, cause] of Object.entries(causes)) assertEqual([text, decode(text).includes(cause)], [text, true]);
}

export function yamlKeepsItsStructureAndTheTextOfNumbers(assertEqual) {
	const text =
		"db:\n  url: a://b:1/c=d#e\n  hosts:\n  - a\n  - 'b''s'\n  none:\nv: 1.10\nok: no\npem: |\n  # x\n\n   y\n";
	assertEqual(
		JSON.stringify(parseSecret(text).data),
		'{"db":{"url":"a://b:1/c=d#e","hosts":["a","b\'s"],"none":null},"v":1.10,"ok":"no","pem":"# x\\n\\n y\\n"}',
	);
}

export function anInvalidFileIsRejectedWithItsLineAndWithoutItsValues(assertEqual) {
	const files = [
		'a=1\nb="s3cret',
		'a=1\nb="s3"cret"',
		"a=1\ns3cret",
		"a: 1\nb: *s3cret",
		"a: 1\nb: >\n  s3cret",
		"a: 1\n  s3cret",
		"a: 1\n  b: s3cret",
		"a: 1\na: s3cret",
		"a: 1\n---\nb: s3cret",
		"a:\n- b: s3cret",
		"a:\n\tb: s3cret",
		"  a: 1\nb: s3cret",
	];
	for (const file of files) {
		const message = describeFailure(() => parseSecret(file));
		assertEqual([file, message.slice(0, 6), message.includes("s3")], [file, "Line 2", false]);
	}
}

export function anUnexpandedVariableImportsWithAWarning(assertEqual) {
	assertEqual(parseSecret("a=1\nb=$\u007Ba}/x").warnings.length, 1);
}

export function aKeyThatIsNoVariableNameIsNotExportedAsDotenv(assertEqual) {
	for (const key of ["a b", "a\nb", "a\n", "$(id)", "a=b", "a-b", "#a", ""])
		assertEqual(describeFailure(() => formatDotenv({ [key]: "x" })).includes("is not a valid name"), true);
}

export function aKubernetesSecretIsImportedAsItsDecodedValues(assertEqual) {
	const head = "apiVersion: v1\nkind: Secret\nmetadata:\n  name: db\n";
	const { data, warnings } = parseSecret(`${head}data:\n  a: w6Q=\n  b: eA==\n  c: /w==\nstringData:\n  b: new\n`);
	assertEqual([data, warnings.length], [{ a: "ä", b: "new", c: "/w==" }, 2]);
	assertEqual(describeFailure(() => parseSecret(`${head}data:\n  a: s3cret!`)).includes("“a” is not base64"), true);
	assertEqual(parseSecret(head.replace("Secret", "SealedSecret")).warnings.length, 1);
}

export function aPEMFileIsImportedAsOneValue(assertEqual) {
	const text = "-----BEGIN CERTIFICATE-----\r\nQQ==\r\n-----END CERTIFICATE-----\r\n";
	assertEqual(parseSecret(text, "tls.crt").data, { "tls.crt": text });
	assertEqual(parseSecret(text, "the clipboard").data, { pem: text });
}
