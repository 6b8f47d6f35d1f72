// What the map's scripts share. Names come from users, so they are only ever set as text or as attributes.
"use strict";

const MapDom = (() => {
  function fill(node, attributes, children) {
    for (const [name, value] of Object.entries(attributes)) {
      if (value != null && value !== false) node.setAttribute(name, value);
    }
    node.append(...children.flat().filter(child => child != null && child !== false));
    return node;
  }

  const html = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);
  const svg = (tag, attributes = {}, ...children) =>
    fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
  const classes = (...names) => names.filter(Boolean).join(" ");
  const count = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;

  // Generated names differ at their end, so one that doesn't fit loses its middle.
  const TAIL_CHARACTERS = 5;
  function middleCut(name) {
    const letters = [...name];
    const tail = letters.splice(-TAIL_CHARACTERS).join("");
    return [html("span", {class: "cut"}, letters.join("")), html("span", {class: "tail"}, tail)];
  }

  const ICONS = {
    kill: "M8 2v6M4.6 4.2a5.2 5.2 0 1 0 6.8 0",
    pause: "M5.5 3.5v9M10.5 3.5v9",
    cut: "M1.5 8h4M10.5 8h4M9.5 3l-3 10",
    restore: "M3 8a5 5 0 1 0 1.6-3.7L2.8 6M2.6 2.6v3.6h3.6",
    more: "M3.5 8h.1M8 8h.1M12.5 8h.1",
  };
  const icon = name => svg("svg", {class: `icon ${name}`, viewBox: "0 0 16 16", "aria-hidden": "true"}, svg("path", {d: ICONS[name]}));

  // Changes `current` until it equals `desired`. Nodes stay in place, so the focus, a hover or a click isn't lost.
  function patch(current, desired) {
    const [olds, news] = [[...current.childNodes], [...desired.childNodes]];
    news.forEach((node, at) => {
      const old = olds[at];
      if (!old) return current.append(node);
      if (old.isEqualNode(node)) return;
      if (old.nodeName !== node.nodeName || node.nodeType !== Node.ELEMENT_NODE) return old.replaceWith(node);
      for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
      for (const {name, value} of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      patch(old, node);
    });
    for (const old of olds.slice(news.length)) old.remove();
  }

  const show = (container, ...children) => patch(container, html("div", {}, ...children));

  return {html, svg, classes, count, middleCut, icon, show};
})();
