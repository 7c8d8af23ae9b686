// Read the JSON form of `sys/metrics`, which describes the node that serves this page.

export const METRICS = "sys/metrics";

/**
 * Select the series of a metric from `Gauges` or `Samples`. The configuration may add a prefix and a hostname to its name.
 * @param {any[] | undefined} series
 * @param {string} name
 */
export const listSeries = (series, name) => series?.filter(({ Name }) => `.${Name}`.endsWith(`.${name}`)) ?? [];
