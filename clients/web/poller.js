// @ts-check
import { isVisible } from './dom.js';

const period = 2000;

/**
 * Runs a task once, then repeats it while an element is on screen. Runs never overlap, and the pause starts when a run
 * ends, so a slow node gets fewer requests.
 */
export class Poller {
    #isOnScreen = false;
    #isDue = true;
    /** @type {(value?: unknown) => void} */
    #endPause = () => {};

    /**
     * @param {Element} target
     * @param {() => Promise<void>} task
     */
    constructor(target, task) {
        new IntersectionObserver((entries) => {
            this.#isOnScreen = entries[entries.length - 1].isIntersecting;
            if (this.#isOnScreen) this.#endPause();
        }).observe(target);
        // The task may use the object that is constructing this poller.
        queueMicrotask(() => this.#run(task));
    }

    /** Runs the task as soon as possible, even off screen. */
    runNow() {
        this.#isDue = true;
        this.#endPause();
    }

    /** @param {() => Promise<void>} task */
    async #run(task) {
        for (;;) {
            await isVisible();
            if (this.#isDue || this.#isOnScreen) {
                this.#isDue = false;
                await task().catch(reportError);
            }
            if (this.#isDue) continue;
            await new Promise((resolve) => {
                this.#endPause = resolve;
                setTimeout(resolve, period);
            });
        }
    }
}
