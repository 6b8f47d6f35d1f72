// Draws the lines of a stack's graph. The browser places its nodes, so that they fit any width.
"use strict";

document.addEventListener("DOMContentLoaded", () => {
  const graph = document.getElementById("graph");
  const nodes = new Map([...graph.querySelectorAll(".node")].map(node => [node.dataset.resource, node]));
  const edges = [...graph.querySelectorAll(".edge")];

  function draw() {
    const origin = graph.getBoundingClientRect();
    const boxes = new Map([...nodes].map(([name, node]) => [name, node.getBoundingClientRect()]));
    const centre = box => box.left + box.width / 2 - origin.left;
    for (const edge of edges) {
      const from = boxes.get(edge.dataset.from);
      const to = boxes.get(edge.dataset.to);
      const top = from.bottom - origin.top;
      const bottom = to.top - origin.top;
      const middle = (top + bottom) / 2;
      edge.setAttribute("d", `M${centre(from)} ${top}C${centre(from)} ${middle} ${centre(to)} ${middle} ${centre(to)} ${bottom}`);
    }
  }

  // Lines pass behind other nodes, so pointing at a node shows which ones are its own.
  function highlight(event) {
    const name = event.type === "pointerleave" ? undefined : event.target.closest(".node")?.dataset.resource;
    const related = new Set([name]);
    for (const edge of edges) {
      const {from, to} = edge.dataset;
      if (edge.classList.toggle("related", from === name || to === name)) related.add(from).add(to);
    }
    for (const [other, node] of nodes) node.classList.toggle("related", related.has(other));
    graph.classList.toggle("highlighting", name !== undefined);
  }

  new ResizeObserver(draw).observe(graph);
  graph.addEventListener("pointerover", highlight);
  graph.addEventListener("pointerleave", highlight);
});
