// Time series charts, drawn by uPlot. Labels come from users, so they are only ever set as text.
//
//   const chart = Charts.create(element, {title, unit, height, stacked, min, max, thresholds: [{label, value}], onZoom});
//   chart.update({from, to, times, series: [{label, values}], faults: [{start, end, label, is_stall}], unit, thresholds, detail});
//
// Times are Unix seconds and are shown in UTC. A value of null is a gap; undefined is skipped without one. A fault
// whose end is null still lasts. Units are CloudWatch's.
"use strict";

const Charts = (() => {
  const COLOURS = 8;
  const TOOLTIP_SERIES_MAX = 12;
  const TOOLTIP_FAULTS_MAX = 5;
  const FAULT_REACH_PX = 5;
  const FONT = '11px system-ui, "Segoe UI", Roboto, sans-serif';
  const DECIMAL = [[1e12, "T"], [1e9, "G"], [1e6, "M"], [1e3, "k"], [1, ""]];
  const BYTES = [[2 ** 40, " TiB"], [2 ** 30, " GiB"], [2 ** 20, " MiB"], [2 ** 10, " KiB"], [1, " B"]];
  const BITS = DECIMAL.map(([size, prefix]) => [size, ` ${prefix}bit`]);
  const DURATIONS = [[1, " s"], [1e-3, " ms"], [1e-6, " µs"]];
  // For each unit: its size in the base unit, and the steps in which the base unit is written.
  const UNITS = new Map([
    ["Percent", [1, [[1, " %"]]]],
    ["Seconds", [1, DURATIONS]], ["Milliseconds", [1e-3, DURATIONS]], ["Microseconds", [1e-6, DURATIONS]],
    ...["Bytes", "Kilobytes", "Megabytes", "Gigabytes", "Terabytes"].map((name, n) => [name, [1024 ** n, BYTES]]),
    ...["Bits", "Kilobits", "Megabits", "Gigabits", "Terabits"].map((name, n) => [name, [1000 ** n, BITS]]),
  ]);
  const POWERS_OF_TWO = Array.from({length: 60}, (_, n) => 2 ** n);
  const NUMBER = new Intl.NumberFormat("en", {maximumSignificantDigits: 4, useGrouping: false});

  function format(value, unit) {
    if (value == null || !Number.isFinite(value)) return "–";
    const [base, per] = (unit ?? "").split("/");
    const [factor, steps] = UNITS.get(base) ?? [1, DECIMAL];
    const scaled = value * factor || 0;
    const [size, suffix] = steps.find(([size]) => (Math.abs(scaled) || factor) >= size) ?? steps.at(-1);
    return NUMBER.format(scaled / size) + suffix + (per ? "/s" : "");
  }

  const formatTime = seconds => new Date(seconds * 1000).toISOString().slice(0, 19).replace("T", " ");

  function timeLabels(plot, splits, axis, space, step) {
    return splits.map(at => {
      const text = formatTime(at);
      if (step >= 86400 || at % 86400 === 0) return text.slice(5, 10);
      return text.slice(11, step < 60 ? 19 : 16);
    });
  }

  function element(tag, className, ...children) {
    const created = document.createElement(tag);
    if (className) created.className = className;
    created.append(...children);
    return created;
  }

  const variables = new Map();
  function variable(name) {
    if (!variables.has(name)) variables.set(name, getComputedStyle(document.documentElement).getPropertyValue(name).trim());
    return variables.get(name);
  }

  // A line needs two points, so a value between two gaps is drawn as a dot.
  function isolatedPoints(plot, index) {
    const values = plot.data[index];
    const present = values.flatMap((value, at) => (value === undefined ? [] : [at]));
    return present.filter((at, n) => values[at] !== null && values[present[n - 1]] == null && values[present[n + 1]] == null);
  }

  const charts = new Set();
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
    variables.clear();
    for (const chart of charts) if (chart.plot) chart.rebuild();
  });

  class Chart {
    constructor(container, options) {
      this.options = {height: 180, thresholds: [], ...options};
      this.data = {from: 0, to: 1, times: [], series: [], faults: []};
      this.colours = new Map();
      this.hidden = new Set();
      this.detail = element("p", "detail");
      this.tooltip = element("div", "tooltip");
      this.empty = element("p", "empty", "Loading…");
      this.area = element("div", "plot", this.empty, this.tooltip);
      this.legend = element("ul", "legend");
      this.error = element("p", "error");
      this.tooltip.hidden = this.error.hidden = true;
      this.area.style.height = `${this.options.height}px`;
      this.area.tabIndex = 0;
      this.area.setAttribute("role", "group");
      this.area.setAttribute("aria-label", `${options.title || "Chart"}: the arrow keys show its values`);
      this.area.addEventListener("keydown", event => this.moveCursor(event));
      this.area.addEventListener("blur", () => this.plot?.setCursor({left: -10, top: -10}));
      const caption = element("figcaption", "", options.title ?? "");
      this.figure = element("figure", "chart", caption, this.detail, this.area, this.legend, this.error);
      container.append(this.figure);
      this.observer = new ResizeObserver(() => this.plot?.setSize(this.size()));
      this.observer.observe(this.area);
      charts.add(this);
    }

    update(data) {
      const keys = () => JSON.stringify([this.unit, this.thresholds, this.data.series.map(series => series.key)]);
      const before = keys();
      const counts = new Map();
      const series = data.series.map(one => {
        counts.set(one.label, (counts.get(one.label) ?? 0) + 1);
        const key = `${counts.get(one.label)} ${one.label}`;
        if (!this.colours.has(key)) this.colours.set(key, this.colours.size);
        return {...one, key, colour: this.colours.get(key)};
      });
      const faults = (data.faults ?? []).filter(fault => fault.start <= data.to && (fault.end ?? data.to) >= data.from);
      this.data = {...data, series, faults};
      this.detail.textContent = data.detail ?? "";
      this.empty.textContent = "No data in this time range.";
      this.empty.hidden = series.some(one => one.values.some(value => value != null));
      this.error.hidden = true;
      if (this.plot && before === keys()) {
        this.plot.setData(this.columns());
        this.fillLegend();
      } else {
        this.rebuild();
      }
    }

    // Shows a message below the data of the last update.
    fail(message) {
      this.error.textContent = message;
      this.error.hidden = false;
    }

    destroy() {
      charts.delete(this);
      this.observer.disconnect();
      this.plot?.destroy();
      this.figure.remove();
    }

    get unit() {
      return this.data.unit ?? this.options.unit;
    }

    get thresholds() {
      return this.data.thresholds ?? this.options.thresholds;
    }

    size() {
      return {width: Math.max(this.area.clientWidth, 120), height: this.options.height};
    }

    visible() {
      return this.data.series.filter(series => !this.hidden.has(series.key));
    }

    columns() {
      const {times} = this.data;
      if (this.visible().length === 0) return [times, times.map(() => null)];
      if (!this.options.stacked) return [times, ...this.visible().map(series => series.values)];
      const sums = times.map(() => 0);
      const stack = series => series.values.map((value, at) => (value == null ? value : (sums[at] += value)));
      return [times, ...this.visible().map(stack)];
    }

    // The value axis includes 0 and the thresholds, unless the options bound it.
    valueRange(low, high) {
      const values = [0, low ?? 0, high ?? 0, ...this.thresholds.map(threshold => threshold.value)];
      const [min, max] = [Math.min(...values), Math.max(...values)];
      const padded = min === max ? [0, 1] : [min * 1.08, max * 1.08];
      const bounded = [this.options.min ?? padded[0], this.options.max ?? padded[1]];
      return bounded[0] < bounded[1] ? bounded : padded;
    }

    rebuild() {
      const {stacked, onZoom} = this.options;
      const visible = this.visible();
      const axis = {stroke: variable("--faint"), font: FONT, ticks: {show: false}, grid: {stroke: variable("--line"), width: 1}};
      const line = ({colour}) => {
        const stroke = variable(`--series-${colour % COLOURS}`);
        const fill = stacked ? `${stroke}55` : visible.length === 1 ? `${stroke}1c` : undefined;
        const points = {show: false, filter: isolatedPoints, size: 5, fill: stroke};
        return {stroke, fill, points, width: 1.6, dash: colour >= COLOURS ? [3, 3] : undefined};
      };
      this.plot?.destroy();
      this.tooltip.hidden = true;
      this.plot = new uPlot({
        ...this.size(),
        padding: [10, 16, 0, 0],
        tzDate: seconds => uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC"),
        legend: {show: false},
        cursor: {y: false, drag: {x: Boolean(onZoom), y: false, setScale: false, dist: 8}, bind: {dblclick: () => null}},
        scales: {x: {range: () => [this.data.from, this.data.to]}, y: {range: (plot, low, high) => this.valueRange(low, high)}},
        axes: [
          {...axis, size: 28, gap: 8, space: 70, values: timeLabels},
          {
            ...axis,
            space: 28,
            ...(/bytes/i.test(this.unit ?? "") && {incrs: POWERS_OF_TWO}),
            values: (plot, splits) => splits.map(value => format(value, this.unit)),
            size: (plot, labels) => 14 + 6.5 * Math.max(3, ...(labels ?? []).map(label => label.length)),
          },
        ],
        // uPlot draws no value axis without a series.
        series: [{}, ...(visible.length ? visible.map(line) : [{}])],
        bands: stacked ? visible.slice(1).map((series, n) => ({series: [n + 2, n + 1]})) : [],
        hooks: {
          drawAxes: [plot => this.drawFaults(plot)],
          draw: [plot => this.drawThresholds(plot)],
          setCursor: [plot => this.showValues(plot)],
          setSelect: [plot => this.zoom(plot)],
        },
      }, this.columns(), this.area);
      this.buildLegend();
    }

    zoom(plot) {
      const {left, width} = plot.select;
      if (width === 0) return;
      plot.setSelect({left: 0, top: 0, width: 0, height: 0}, false);
      this.options.onZoom(plot.posToVal(left, "x"), plot.posToVal(left + width, "x"));
    }

    // Returns the left and right edge of a fault, in the pixels of the canvas or of the page.
    edges(plot, fault, onCanvas) {
      const {from, to} = this.data;
      return [Math.max(fault.start, from), Math.min(fault.end ?? to, to)].map(at => plot.valToPos(at, "x", onCanvas));
    }

    drawFaults(plot) {
      this.drawPeriods(plot, this.data.faults.filter(fault => fault.is_stall), "--faint");
      this.drawPeriods(plot, this.data.faults.filter(fault => !fault.is_stall), "--fault");
    }

    drawPeriods(plot, periods, colour) {
      const {ctx, bbox} = plot;
      const pixel = uPlot.pxRatio;
      const [areas, bars] = [new Path2D(), new Path2D()];
      for (const fault of periods) {
        const [left, right] = this.edges(plot, fault, true);
        areas.rect(left, bbox.top, Math.max(right - left, 3 * pixel), bbox.height);
        bars.rect(left - pixel, bbox.top + bbox.height, Math.max(right - left, 3 * pixel) + 2 * pixel, 4 * pixel);
      }
      ctx.save();
      ctx.fillStyle = variable(colour);
      ctx.fill(bars);
      ctx.globalAlpha = 0.18;
      ctx.fill(areas);
      ctx.restore();
    }

    drawThresholds(plot) {
      const {ctx, bbox} = plot;
      ctx.save();
      ctx.strokeStyle = variable("--bad");
      ctx.lineWidth = uPlot.pxRatio;
      ctx.setLineDash([6 * uPlot.pxRatio, 4 * uPlot.pxRatio]);
      ctx.beginPath();
      for (const {value} of this.thresholds) {
        const y = Math.round(plot.valToPos(value, "y", true));
        if (y < bbox.top || y > bbox.top + bbox.height) continue;
        ctx.moveTo(bbox.left, y);
        ctx.lineTo(bbox.left + bbox.width, y);
      }
      ctx.stroke();
      ctx.restore();
    }

    swatch({colour}) {
      const swatch = element("i", colour >= COLOURS ? "swatch dashed" : "swatch");
      swatch.style.color = `var(--series-${colour % COLOURS})`;
      return swatch;
    }

    buildLegend() {
      const focused = [...this.legend.querySelectorAll("button")].indexOf(document.activeElement);
      this.latest = this.data.series.map(() => element("b"));
      const buttons = this.data.series.map((series, n) => {
        const button = element("button", "", this.swatch(series), series.label, " ", this.latest[n]);
        button.type = "button";
        button.setAttribute("aria-pressed", !this.hidden.has(series.key));
        button.addEventListener("click", () => {
          if (!this.hidden.delete(series.key)) this.hidden.add(series.key);
          this.rebuild();
        });
        return button;
      });
      const thresholds = this.thresholds.map(({label, value}) =>
        element("li", "", element("i", "swatch threshold"), label, " ", element("b", "", format(value, this.unit))));
      this.faultCount = element("li", "faults");
      this.legend.replaceChildren(...buttons.map(button => element("li", "", button)), ...thresholds, this.faultCount);
      this.fillLegend();
      buttons[focused]?.focus();
    }

    fillLegend() {
      const {series, faults} = this.data;
      series.forEach(({values}, n) => {
        this.latest[n].textContent = format(values.findLast(value => value != null), this.unit);
      });
      this.faultCount.hidden = faults.length === 0;
      const stalls = faults.filter(fault => fault.is_stall).length;
      const key = (number, noun) => (number ? [element("i", `swatch ${noun}`), `${number} ${noun}${number === 1 ? "" : "s"}`] : []);
      this.faultCount.replaceChildren(...key(faults.length - stalls, "fault"), ...key(stalls, "stall"));
      this.faultCount.title = faults.slice(0, TOOLTIP_FAULTS_MAX).map(fault => fault.label).join("\n");
    }

    showValues(plot) {
      const {left, idx} = plot.cursor;
      this.tooltip.hidden = true;
      if (!(left >= 0)) return;
      const isNear = fault => {
        const [start, end] = this.edges(plot, fault, false);
        return left >= start - FAULT_REACH_PX && left <= end + FAULT_REACH_PX;
      };
      const faults = this.data.faults.filter(isNear).slice(0, TOOLTIP_FAULTS_MAX);
      const present = this.visible().filter(series => series.values[idx] != null);
      present.sort((a, b) => b.values[idx] - a.values[idx]);
      if (present.length + faults.length === 0) return;
      const row = (mark, label, value) => element("p", "", element("span", "", mark, label), " ", element("b", "", value));
      const rows = present.slice(0, TOOLTIP_SERIES_MAX).map(series => row(this.swatch(series), series.label, format(series.values[idx], this.unit)));
      if (present.length > rows.length) rows.push(element("p", "faint", `and ${present.length - rows.length} more`));
      if (present.length > 0) rows.unshift(element("p", "faint", `${formatTime(this.data.times[idx])} UTC`));
      rows.push(...faults.map(fault => row(element("i", `swatch ${fault.is_stall ? "stall" : "fault"}`), fault.label, formatTime(fault.start).slice(11))));
      this.tooltip.replaceChildren(...rows);
      this.tooltip.hidden = false;
      const [x, width] = [plot.over.offsetLeft + left, this.tooltip.offsetWidth];
      this.tooltip.style.left = `${x + 12 + width <= this.area.clientWidth ? x + 12 : Math.max(0, x - 12 - width)}px`;
      this.tooltip.style.top = "8px";
    }

    moveCursor(event) {
      const step = {ArrowLeft: -1, ArrowRight: 1}[event.key];
      const {times, from, to} = this.data;
      const hasValue = at => times[at] >= from && times[at] <= to && this.visible().some(series => series.values[at] != null);
      if (!step || !this.plot) return;
      event.preventDefault();
      const stops = [...times.keys()].filter(hasValue);
      const current = this.plot.cursor.left >= 0 ? stops.indexOf(this.plot.cursor.idx) : -1;
      const next = current < 0 ? stops.at(-1) : stops[current + step];
      if (next !== undefined) this.plot.setCursor({left: this.plot.valToPos(times[next], "x"), top: 10});
    }
  }

  return {create: (container, options) => new Chart(container, options), format, formatTime, element};
})();
