// Rates and latencies over time.

import { card, h, note, svg } from "./dom.js";
import { clock, duration, rough } from "./format.js";

/** @typedef {"requests" | "errors" | "events" | "commitMedian" | "commitTail" | "syncMedian" | "syncTail"} Series */
/** @typedef {{time: number} & Record<Series, number | null>} Point */
/** @typedef {{points: Point[], sizes: import("./partitions.js").Sizes, nodes: number, responding: number}} Metrics */
/** @typedef {{title: string, format: (value: number) => string, series: [Series, string][]}} Chart */

/** @type {Chart[]} */
const CHARTS = [
  {
    title: "Per second",
    format: rough,
    series: [
      ["requests", "requests"],
      ["events", "events"],
      ["errors", "errors"],
    ],
  },
  {
    title: "Commit latency",
    format: duration,
    series: [
      ["commitMedian", "median"],
      ["commitTail", "99th percentile"],
    ],
  },
  {
    title: "Disk sync latency",
    format: duration,
    series: [
      ["syncMedian", "median"],
      ["syncTail", "99th percentile"],
    ],
  },
];

/** The shortest time axis, in seconds. */
const SPAN_MIN = 60;

/**
 * @param {number} value
 * @returns {number} The next round number.
 */
function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * ([1, 2, 3, 4, 5, 6, 8].find((factor) => factor * unit >= value) ?? 10);
}

/**
 * A line that is interrupted where nothing was measured.
 * @param {Point[]} points
 * @param {Series} series
 * @param {(time: number) => number} x
 * @param {number} top
 * @returns {string}
 */
function pathOf(points, series, x, top) {
  const steps = points.map((point, at) => {
    const value = point[series];
    if (value === null) return "";
    const place = `${x(point.time).toFixed(2)} ${(100 - (100 * value) / top).toFixed(2)}`;
    return typeof points[at - 1]?.[series] === "number" ? `L${place}` : `M${place}h0`;
  });
  return steps.join("");
}

export class Charts {
  /**
   * The position of the pointer on the time axis, 0 to 1.
   * @type {number | undefined}
   */
  #pointer;
  #changed;

  /** @param {() => void} changed */
  constructor(changed) {
    this.#changed = changed;
  }

  /**
   * @param {Metrics | undefined} metrics
   * @param {Series} series
   * @returns {string}
   */
  static latest(metrics, series) {
    const value = metrics?.points.at(-1)?.[series];
    return typeof value === "number" ? rough(value) : "–";
  }

  /**
   * Lets the legends show the values under the pointer.
   * @param {HTMLElement} container
   * @returns {void}
   */
  listen(container) {
    container.addEventListener("pointermove", ({ target, clientX }) => {
      const box = target instanceof Element ? target.closest(".plot")?.getBoundingClientRect() : undefined;
      const pointer = box && Math.round((100 * (clientX - box.left)) / box.width) / 100;
      if (pointer === this.#pointer) return;
      this.#pointer = pointer;
      this.#changed();
    });
  }

  /**
   * @param {Metrics | undefined} metrics
   * @returns {HTMLElement}
   */
  render(metrics) {
    const { points = [], nodes = 0, responding = 0 } = metrics ?? {};
    return card(
      "Rates and latency",
      h("div", { class: "charts" }, ...CHARTS.map((chart) => this.#chart(chart, points))),
      responding < nodes && note(`Only ${responding} of ${nodes} nodes report metrics.`),
    );
  }

  /**
   * @param {Chart} chart
   * @param {Point[]} points
   * @returns {HTMLElement}
   */
  #chart({ title, format, series }, points) {
    const end = points.at(-1)?.time ?? Date.now() / 1000;
    const start = Math.min(points[0]?.time ?? end, end - SPAN_MIN);
    /** @type {(time: number) => number} */
    const x = (time) => (100 * (time - start)) / (end - start);
    const highest = Math.max(0, ...points.flatMap((point) => series.map(([name]) => point[name] ?? 0)));
    const top = highest > 0 ? ceiling(highest) : 1;
    const pointer = this.#pointer;
    const pointed = pointer === undefined ? undefined : points.find(({ time }) => x(time) >= 100 * pointer - 1);
    const shown = pointed ?? points.at(-1);
    const legend = series.map(([name, label], at) => {
      const value = shown?.[name];
      const figure = h("strong", {}, typeof value === "number" ? format(value) : "–");
      return h("span", {}, h("i", { class: `key line-${at}` }), label, figure);
    });
    const lines = series.map(([name], at) =>
      svg("path", { class: `line line-${at}`, d: pathOf(points, name, x, top) }),
    );
    const label = `${title} since ${clock(start * 1000)}: at most ${format(highest)}`;
    const plot = svg(
      "svg",
      { class: "plot", viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label },
      svg("path", { class: "grid", d: `M0 0H100M0 50H100M0 100H100${pointed ? `M${x(pointed.time)} 0V100` : ""}` }),
      lines.reverse(),
    );
    const idle = points.length === 0 ? "measuring…" : "no activity";
    return h(
      "figure",
      {},
      h(
        "figcaption",
        { class: "spread" },
        h("h3", {}, title),
        h("span", { class: "quiet" }, highest ? format(top) : idle),
      ),
      plot,
      h(
        "p",
        { class: "spread quiet" },
        h("span", {}, clock(start * 1000)),
        h("span", {}, clock((shown?.time ?? end) * 1000)),
      ),
      h("p", { class: "legend" }, legend),
    );
  }
}
