// The secret of an authenticator app, as a QR code and as a setup key.

import { QRCode, SecretValue } from "../../components/secret_value.js";
import { h } from "../../render.js";

export const SetupCode = ({ barcode, url }, id = "setup key") =>
	h(
		"div",
		{ class: "people-code", key: url },
		barcode && QRCode(barcode),
		h(
			"div",
			{ class: "stack tight" },
			h("p", null, "Scan the code with an authenticator app, or enter the setup key. They are shown only once."),
			h(
				"div",
				null,
				h("strong", null, "Setup key"),
				SecretValue("setup key", new URL(url).searchParams.get("secret"), id),
			),
		),
	);
