import { fill, fromTemplate, element } from './dom.js';

const width = 300;
const height = 100;
/** Readings further apart than this, in ms, leave a gap in the curve. */
export const gap = 7000;

/** A chart of one or two curves over time, with their values as text. */
export class Chart {
    #curves;
    #values;

    /**
     * @param lines the names of the curves, most important first
     * @param unit returns the unit in which a value is displayed
     * @param least the lowest allowed top of the scale
     */
    constructor({ title, lines, format, unit = () => 1, least = 0 }) {
        this.element = fromTemplate('chart-template');
        this.format = format;
        this.unit = unit;
        this.least = least;
        fill(this.element, { title });
        const drawing = this.element.querySelector('svg');
        this.#curves = lines.map(() => [addPath(drawing, 'area'), addPath(drawing, 'curve')]);
        this.#values = lines.map((name) => {
            const value = element('strong');
            const label = element('span', name && `${name} `);
            label.append(value);
            this.element.querySelector('.values').append(label);
            return value;
        });
        this.element.querySelector('.values').append(element('span', '', { 'data-field': 'member' }));
    }

    /**
     * @param points `time` in ms, the curves' `values` (NaN if missing), and the `member` if they come from just one
     * @param from, to the times at the edges
     * @param chosen the point whose values are displayed
     */
    show(points, { from, to }, chosen) {
        const highest = Math.max(...points.flatMap((point) => point.values).filter(Number.isFinite), this.least);
        const top = roundUp(highest, this.unit(highest));
        const place = (point, line) => [
            (width * (point.time - from) / (to - from)).toFixed(1),
            (height - height * point.values[line] / top).toFixed(1),
        ];
        this.#curves.forEach(([area, curve], line) => {
            const pieces = unbroken(points, line).map((piece) => piece.map((point) => place(point, line)));
            curve.setAttribute('d', pieces.map((piece) => `M${piece.join('L')}h0`).join(''));
            area.setAttribute('d', pieces
                .map((piece) => `M${piece[0][0]} ${height}L${piece.join('L')}V${height}Z`).join(''));
        });
        fill(this.element, {
            top: highest > 0 ? this.format(top) : '', member: chosen.member ? `on ${chosen.member}` : null,
        });
        this.#values.forEach((value, line) => {
            const number = chosen.values[line];
            value.textContent = Number.isFinite(number) ? this.format(number) : '–';
        });
    }

    /** Draws the cursor at a fraction of the width, measured from the right; null hides it. */
    mark(share) {
        const line = share === null ? '' : `M${width - width * share} 0V${height}`;
        this.element.querySelector('.cursor').setAttribute('d', line);
    }
}

function addPath(drawing, kind) {
    const path = document.createElementNS('http://www.w3.org/2000/svg', 'path');
    path.setAttribute('class', kind);
    drawing.append(path);
    return path;
}

/** Splits a curve into segments, skipping missing values and periods without readings. */
function unbroken(points, line) {
    const pieces = [];
    let last = -Infinity;
    for (const point of points) {
        if (!Number.isFinite(point.values[line])) continue;
        if (point.time - last > gap) pieces.push([]);
        pieces.at(-1).push(point);
        last = point.time;
    }
    return pieces;
}

/** Rounds up to 1, 2, 5, 10, 20… units. */
function roundUp(value, unit) {
    if (value <= 0) return unit;
    const power = 10 ** Math.floor(Math.log10(value / unit));
    return [1, 2, 5, 10].map((digit) => digit * power * unit).find((step) => step >= value * 0.999);
}
