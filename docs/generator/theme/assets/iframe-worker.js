// A page that is opened from a file, or sandboxed by our server, has no origin and may not load a worker from a URL.
// It may start one from a blob. The build replaces the string below with the code of the theme's only worker.
// Unless a polyfill has this file's name, Zensical adds one from a CDN for the same purpose.

window.Worker = class extends Worker {
	constructor() {
		super(URL.createObjectURL(new Blob(["SEARCH_WORKER"], { type: "text/javascript" })));
	}
};
