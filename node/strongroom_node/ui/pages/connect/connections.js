// All guided connections. `load` imports a module whose default export is `async (page, connection) => view`.
// `types` are those of the mounts that the guide sets up.

export const BASE = "sys/connect/";

/** @type {{id: string, group: string, title: string, summary: string, icon: string, types: string[], load: () => Promise<any>}[]} */
export const CONNECTIONS = [];
