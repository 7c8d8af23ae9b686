// Write CSV (RFC 4180) that is safe to open in a spreadsheet.

// A spreadsheet runs a cell that starts with one of these as a formula, even in quotes. An apostrophe makes it text.
// In many locales, it also starts a cell after a semicolon, and ignores the quotes unless they start the line.
const FORMULA = /(?<=^|;)(?=[\s"]*[=+\-@＝＋－＠])|^(?=[\t\r\n])/g;

function formatCell(value) {
	if (typeof value === "number") return String(value);
	const text = typeof value === "object" && value ? JSON.stringify(value) : String(value ?? "");
	const safe = text.replace(FORMULA, "'");
	return /[",;\t\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/** @param {unknown[][]} rows */
export const formatCSV = (rows) => rows.map((row) => `${row.map(formatCell).join(",")}\r\n`).join("");
