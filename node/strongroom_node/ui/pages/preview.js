// Reads that only add detail to a page.

import { PREVIEW, read } from "../api.js";

/**
 * Read a record, or return null if the token may not, if the read needs an approval, or if it fails.
 * @param {(path: string, capability: string) => boolean} can
 * @param {string} path
 * @param {AbortSignal} signal
 */
export const readPreview = async (can, path, signal) =>
	can(path, "read") ? read(path, null, signal, PREVIEW).catch(() => null) : null;
