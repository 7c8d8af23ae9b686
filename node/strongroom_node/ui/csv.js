// Write CSV (RFC 4180) that is safe to open in a spreadsheet.

// A spreadsheet runs a cell that starts with one of these as a formula, even in quotes. An apostrophe makes it text.
const FORMULA = /^\s*[=+\-@＝＋－＠]|^[\t\r\n]/;

function formatCell(value) {
	if (typeof value === "number") return String(value);
	const text = typeof value === "object" && value ? JSON.stringify(value) : String(value ?? "");
	const safe = FORMULA.test(text) ? `'${text}` : text;
	return /[",;\t\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/** @param {unknown[][]} rows */
export const formatCSV = (rows) => rows.map((row) => `${row.map(formatCell).join(",")}\r\n`).join("");
