import { Chart, gap } from './chart.js';
import { arrange, byId } from './dom.js';
import { increase, isMeasured, quantile, sum, total } from './metrics.js';
import { duration, rate, size } from './words.js';

/** Values are computed over a window this long; with fewer requests, quantiles are noisy. */
const stretch = 9000;
const longest = 300_000;

/**
 * The chart definitions. `measure` receives each member's name and its metrics `now` and `then`; it returns null if no
 * member has the metric.
 */
const subjects = [
    {
        title: 'Commits per second', lines: [''], format: rate, least: 10,
        measure: (members, seconds) => {
            const all = countedByAll(members, 'vikdb_commit_latency_seconds');
            return all && { values: [total(all) / seconds] };
        },
    },
    {
        title: 'Commit latency', lines: ['p99', 'p50'], format: duration,
        measure: (members) => latency(members, 'vikdb_commit_latency_seconds'),
    },
    {
        title: 'Read latency', lines: ['p99', 'p50'], format: duration,
        measure: (members) => latency(members, 'vikdb_read_latency_seconds'),
    },
    {
        title: 'Slowest log sync', lines: ['p99'], format: duration,
        measure: (members) => extreme(Math.max, counted(members, 'vikdb_log_sync_seconds')
            .map(({ name, histogram }) => ({ name, value: quantile(histogram, 0.99) }))),
    },
    {
        title: 'Lowest free disk space', lines: [''], format: size, least: 1,
        unit: (bytes) => 1024 ** Math.floor(Math.log2(bytes) / 10),
        measure: (members) => extreme(Math.min, members
            .map(({ name, now }) => ({ name, value: now.get('vikdb_disk_free_bytes') }))
            .filter(({ value }) => isMeasured(value))),
    },
];

/** The increase of each member's histogram over the window. */
function counted(members, metric) {
    return members.map(({ name, now, then }) => ({ name, histogram: increase(now, then, metric) }))
        .filter(({ histogram }) => histogram);
}

function countedByAll(members, metric) {
    const histograms = counted(members, metric).map(({ histogram }) => histogram);
    return histograms.length > 0 ? sum(histograms) : null;
}

function latency(members, metric) {
    const all = countedByAll(members, metric);
    return all && { values: [quantile(all, 0.99), quantile(all, 0.5)] };
}

/** The worst value, and the member it comes from. */
function extreme(choose, found) {
    if (found.length === 0) return null;
    const value = choose(...found.map((one) => one.value).filter((one) => !isNaN(one)));
    return { values: [value], member: found.length > 1 ? found.find((one) => one.value === value)?.name : undefined };
}

/** Charts of the last few minutes, with a shared cursor for earlier values. Times are in ms. */
export class Curves {
    #readings = [];
    #charts = subjects.map((subject) => ({ subject, chart: new Chart(subject), points: [] }));
    #first = null;
    #now = 0;
    /** How far in the past the cursor is. */
    #age = 0;

    constructor() {
        const place = byId('charts');
        place.addEventListener('pointermove', (event) => {
            const plot = event.target.closest('figure')?.querySelector('.plot').getBoundingClientRect();
            if (plot) this.#choose(this.#span * (plot.right - event.clientX) / plot.width);
        });
        place.addEventListener('pointerleave', () => this.#choose(0));
        place.addEventListener('blur', () => this.#choose(0));
        place.addEventListener('keydown', (event) => {
            const step = { ArrowLeft: 1, ArrowRight: -1 }[event.key];
            if (!step) return;
            event.preventDefault();
            this.#choose(this.#age + step * this.#span / 60);
        });
    }

    /** Adds the result of one poll of the cluster. */
    add({ time, members }) {
        const metrics = new Map(members.filter((member) => member.metrics)
            .map((member) => [member.node_id, member.metrics]));
        const readings = [...this.#readings, { time, metrics }];
        // The first reading is compared with itself, so that the charts take their space before anyone aims a click.
        const then = readings.findLast((reading) => time - reading.time >= stretch) ?? readings[0];
        this.#readings = readings.filter((reading) => time - reading.time < 2 * stretch);
        this.#first ??= time;
        this.#now = time;
        const both = [...metrics].filter(([name]) => then.metrics.has(name))
            .map(([name, now]) => ({ name, now, then: then.metrics.get(name) }));
        for (const entry of this.#charts) {
            const measured = entry.subject.measure(both, (time - then.time) / 1000);
            if (measured) entry.points.push({ time, ...measured });
            entry.points = entry.points.filter((point) => time - point.time < longest);
        }
        this.#show();
    }

    /** Grows from one minute to five, so that the charts are readable from the start. */
    get #span() {
        return Math.min(Math.max(this.#now - this.#first, 60_000), longest);
    }

    #show() {
        const charts = this.#charts.filter(({ points }) => points.length > 0);
        arrange(byId('charts'), charts.map(({ chart }) => chart.element));
        const chosen = this.#now - this.#age;
        for (const { chart, points } of charts) {
            const nearest = points.reduce((one, other) =>
                Math.abs(other.time - chosen) <= Math.abs(one.time - chosen) ? other : one);
            const isKnown = Math.abs(nearest.time - chosen) <= gap;
            chart.show(points, { from: this.#now - this.#span, to: this.#now }, isKnown ? nearest : { values: [] });
            chart.mark(this.#age === 0 ? null : this.#age / this.#span);
        }
        const minutes = Math.floor(this.#span / 60_000);
        byId('curves-title').textContent = minutes === 1 ? 'Last minute' : `Last ${minutes} minutes`;
        byId('moment').textContent = this.#age === 0 ? '' : `${duration(Math.round(this.#age / 1000))} ago`;
    }

    #choose(age) {
        this.#age = Math.min(Math.max(age, 0), this.#span);
        if (this.#now) this.#show();
    }
}
