// Draws replication as lines between the map's chips, each with its lag.
"use strict";

const MapLines = (() => {
  const {svg, classes, count, show} = MapDom;
  const CORNER_PX = 7;
  const STUB_PX = 12;
  const CHARACTER_PX = 5.9;

  function formatLag(lag) {
    if (lag.entries != null) return `lag ${lag.entries}`;
    if (lag.bytes != null) return Charts.format(lag.bytes, "Bytes").replace(/\.\d+/, "");
    const ms = lag.micros / 1000;
    return ms >= 1000 ? `${(ms / 1000).toFixed(1)} s` : `${ms && ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;
  }

  function explainLag(lag) {
    return `${lag.entries != null ? count(lag.entries, "log record") : formatLag(lag)} behind`;
  }

  function rounded(points) {
    const towards = ([x, y], [toX, toY]) => {
      const length = Math.hypot(toX - x, toY - y) || 1;
      const share = Math.min(CORNER_PX, length / 2) / length;
      return `${x + (toX - x) * share} ${y + (toY - y) * share}`;
    };
    const corners = points.slice(1, -1).map((point, at) =>
      `L${towards(point, points[at])}Q${point.join(" ")} ${towards(point, points[at + 2])}`);
    return `M${points[0].join(" ")}${corners.join("")}L${points.at(-1).join(" ")}`;
  }

  // Returns the corners of a line, and the middle and the width of the stretch that its label may cover.
  function route(from, to, others, isDirected) {
    if (Math.abs(from.x - to.x) < 2) {
      const x = Math.max(from.right, to.right) + STUB_PX;
      return {points: [[from.right, from.y], [x, from.y], [x, to.y], [to.right, to.y]], label: [x + 25, to.y], room: to.spare};
    }
    const sign = Math.sign(to.x - from.x);
    const [start, end] = sign > 0 ? [from.right, to.left] : [from.left, to.right];
    const between = others.filter(other => other.y === to.y && (other.x - from.x) * sign > 1 && (to.x - other.x) * sign > 1);
    const near = sign > 0 ? Math.max(start, ...between.map(other => other.right)) : Math.min(start, ...between.map(other => other.left));
    const [turn, room] = [start + sign * STUB_PX, Math.min(Math.abs(end - near), 2 * to.spare + 16)];
    const x = end - (sign * room) / 2;
    if (between.length === 0) {
      const corners = from.y === to.y ? [] : [[turn, from.y], [turn, to.y]];
      return {points: [[start, from.y], ...corners, [end, to.y]], label: [x, to.y], room};
    }
    // The line passes below the chips that are in its way. One from a primary leaves the line to that chip at once.
    const obstacle = sign > 0 ? Math.min(...between.map(other => other.left)) : Math.max(...between.map(other => other.right));
    const dip = isDirected ? turn : obstacle - sign * STUB_PX;
    const [below, back] = [to.bottom + 5, near + sign * STUB_PX];
    const points = [[start, from.y], [dip, from.y], [dip, below], [back, below], [back, to.y], [end, to.y]];
    return {points, label: [x + (sign * STUB_PX) / 2, to.y], room: room - STUB_PX};
  }

  function line(link, boxes) {
    const {points, label: [x, y], room} = route(boxes.get(link.from), boxes.get(link.to), [...boxes.values()], link.isDirected);
    const [[beforeX], [tipX, tipY]] = points.slice(-2);
    const tail = tipX - Math.sign(tipX - beforeX) * 6;
    const text = link.lag && !link.isBroken ? formatLag(link.lag) : "";
    const width = text.length * CHARACTER_PX + 10;
    const label = () => {
      const pill = svg("rect", {x: x - width / 2, y: y - 8, width, height: 16, rx: 8});
      if (width + 8 <= room) return svg("g", {class: "lag"}, pill, svg("text", {x, y: y + 3.5}, text));
      const replica = boxes.get(link.to);
      return link.isDirected && svg("g", {class: "lag below"}, svg("text", {x: replica.x, y: replica.bottom + 8}, text));
    };
    const attributes = {
      class: classes("link", link.isBroken && "broken", link.isQuiet && "quiet"), "data-lane": link.kind, "data-from": link.from, "data-to": link.to,
    };
    return svg("g", attributes,
      svg("path", {d: rounded(points)}),
      link.isDirected && !link.isBroken && svg("path", {class: "arrow", d: `M${tipX} ${tipY}L${tail} ${tipY - 3.5}v7z`}),
      text !== "" && label());
  }

  // A link names two chips by their `data-chip`.
  function draw(overlay, container, links) {
    const origin = overlay.getBoundingClientRect();
    const boxes = new Map();
    for (const chip of container.querySelectorAll(".slot [data-chip]")) {
      const box = chip.getBoundingClientRect();
      const [left, right, bottom] = [box.left - origin.left, box.right - origin.left, box.bottom - origin.top].map(Math.round);
      const spare = (chip.parentElement.clientWidth - box.width) / 2;
      boxes.set(chip.dataset.chip, {left, right, bottom, spare, x: (left + right) / 2, y: bottom - Math.round(box.height / 2)});
    }
    const drawn = links.filter(link => boxes.has(link.from) && boxes.has(link.to));
    // Broken lines lie beneath the others, which may share their first stretch.
    show(overlay, drawn.sort((a, b) => b.isBroken - a.isBroken).map(link => line(link, boxes)));
  }

  return {draw, explainLag};
})();
