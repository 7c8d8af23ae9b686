// The access review as a tab of a folder.

import { Page } from "../../components/page.js";
import { openReport } from "../access_review.js";
import { describeFolderHeader, loadFolderCapabilities } from "./folder.js";

export async function openFolderAccess({ signal }, folder) {
	const [can, report] = await Promise.all([loadFolderCapabilities(folder), openReport(folder.api.data, signal)]);
	return () => Page({ ...describeFolderHeader(folder, can, "access"), ...report.header() }, report.view());
}
