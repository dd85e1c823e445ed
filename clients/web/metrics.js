/** Parses the Prometheus text format into values keyed by name and labels, exactly as written. */
export function parseMetrics(text) {
    const metrics = new Map();
    for (const line of text.split('\n')) {
        if (line === '' || line.startsWith('#')) continue;
        const space = line.lastIndexOf(' ');
        metrics.set(line.slice(0, space), Number(line.slice(space + 1)));
    }
    return metrics;
}

/**
 * The increase of a histogram between two readings, as cumulative counts by upper bound.
 *
 * @returns null if the metric is missing or the process restarted between the readings
 */
export function increase(later, earlier, name) {
    const buckets = new Map();
    for (const [key, value] of later) {
        if (!key.startsWith(`${name}_bucket{`)) continue;
        const growth = value - (earlier.get(key) ?? NaN);
        if (!(growth >= 0)) return null;
        buckets.set(Number(key.match(/le="([^"]*)"/)[1].replace('+Inf', 'Infinity')), growth);
    }
    return buckets.size > 0 ? buckets : null;
}

/** Adds up histograms that have the same buckets. */
export function sum(histograms) {
    const total = new Map();
    for (const histogram of histograms) {
        for (const [bound, number] of histogram) total.set(bound, (total.get(bound) ?? 0) + number);
    }
    return total;
}

/** A node reports 2^64 - 1 free bytes until it first checks the disk. */
export const isMeasured = (bytes) => bytes < 2 ** 63;

/** The number of observations in a histogram. */
export const total = (histogram) => histogram.get(Infinity) ?? 0;

/** Estimates a quantile as Prometheus does, assuming an even spread within each bucket. NaN if there are no values. */
export function quantile(histogram, share) {
    const rank = share * total(histogram);
    let [below, numberBelow] = [0, 0];
    for (const [bound, number] of [...histogram].sort(([a], [b]) => a - b)) {
        if (number >= rank && number > numberBelow) {
            return bound === Infinity ? below : below + (bound - below) * (rank - numberBelow) / (number - numberBelow);
        }
        [below, numberBelow] = [bound, number];
    }
    return NaN;
}
