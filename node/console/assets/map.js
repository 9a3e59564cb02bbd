// The map: regions hold zones, zones hold nodes, and arrows show the moves between nodes.

import { h, patch, svg } from "./dom.js";
import { age, bytes, count, nodeName, percent } from "./format.js";
import { badge } from "./widgets.js";

// A finished move keeps its arrow this long, because most take less time than a poll.
const ARROW_MILLIS = 4_000;

/** The node at which the arrow of a move starts. */
export const origin = (move) => move.replaced_node || move.sender;
export const isRecent = (move) => !move.finished || move.age_millis < ARROW_MILLIS;

function groups(nodes, field) {
  const names = [...new Set(nodes.map((node) => node[field]))].sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  return names.map((name) => [name, nodes.filter((node) => node[field] === name)]);
}

/** Returns the map. With `selection`, which has `ids` and `change(ids, isSelected)`, everything has a check box. */
export function map(nodes, { moves = [], selection = null } = {}) {
  const most = Math.max(1, ...nodes.map((node) => node.replicas));
  const title = (kind, name, members) => {
    const text = [kind && h("span", { class: "kind" }, `${kind} `), name];
    if (!selection) return h("span", { class: "title" }, text);
    const ids = members.map((node) => node.id);
    const chosen = ids.filter((id) => selection.ids.includes(id)).length;
    const onchange = (event) => selection.change(ids, event.target.checked);
    const box = { type: "checkbox", checked: chosen === ids.length, indeterminate: chosen > 0 && chosen < ids.length, onchange };
    return h("label", { class: "title" }, h("input", box), h("span", null, text));
  };
  const group = (kind, name, members, content) =>
    h("div", { class: `${kind} ${name ? "" : "unnamed"}`, role: "group", "aria-label": name ? `${kind} ${name}` : null },
      name && title(kind, name, members), h("div", { class: "members" }, content));
  const node = (node) => card(node, title(null, nodeName(node.id), [node]), { most, moves, selection });
  const zone = ([name, members]) => group("zone", name, members, members.map(node));
  const region = ([name, members]) => group("region", name, members, groups(members, "zone").map(zone));
  const regions = groups(nodes, "region");
  return h("div", { class: `map ${regions.length > 1 ? "columns" : ""}` }, regions.map(region),
    svg("svg", { class: "arrows", "aria-hidden": "true", "data-drawn": true }));
}

function state(node) {
  if (node.state !== "live") return badge("critical", node.state === "dead" ? "Dead" : "Down");
  if (node.is_damaged) return badge("critical", "Damaged");
  if (node.is_stalling) return badge("warning", "Slow disk");
  if (node.slowness) return badge("warning", "Slow");
  if (node.link_faults.length > 0) return badge("warning", "Faulty link");
  if (node.is_decommissioning) return badge("info", "Leaving");
  return node.is_draining ? badge("warning", "Draining") : badge("healthy", "Live");
}

function card(node, title, { most, moves, selection }) {
  const isLive = node.state === "live";
  const used = node.used_bytes / Math.max(node.capacity_bytes, 1);
  const meter = (name, value, fraction) => [
    h("span", { class: "kind" }, name),
    h("span", { class: "meter" }, h("span", { style: `width: ${Math.min(fraction, 1) * 100}%` })),
    h("span", { class: "number" }, value),
  ];
  const recent = moves.filter(isRecent);
  const arriving = recent.filter((move) => move.to_node === node.id).length;
  const leaving = recent.filter((move) => move.replaced_node === node.id).length;
  const traffic = [arriving > 0 && `+${arriving} arriving`, leaving > 0 && `−${leaving} leaving`].filter(Boolean).join(", ");
  const silence = node.silent_seconds == null ? "not heard from" : `last seen ${age(node.silent_seconds)} ago`;
  const classes = ["node", !isLive && "down", selection?.ids.includes(node.id) && "selected"].filter(Boolean).join(" ");
  return h("div", { class: classes, "data-node": node.id },
    h("div", { class: "top" }, title, h("span", { class: "address", title: `${node.address}, ${node.build}` }, node.address), state(node)),
    h("div", { class: "meters" },
      meter("Replicas", count(node.replicas), node.replicas / most),
      meter("Leases", isLive ? count(node.leases) : "–", isLive ? node.leases / most : 0),
      meter("Disk", percent(used), used),
    ),
    h("div", { class: "foot" },
      h("span", null, isLive ? `${bytes(node.used_bytes)} of ${bytes(node.capacity_bytes)}` : silence), h("strong", null, traffic)),
  );
}

/** Draws an arrow for each pair of nodes with a recent move. The map must have been laid out. */
export function drawArrows(root, moves) {
  const overlay = root.querySelector(".arrows");
  if (!overlay) return;
  const frame = overlay.getBoundingClientRect();
  const box = (id) => root.querySelector(`[data-node="${id}"]`)?.getBoundingClientRect();
  const pairs = new Map(moves.filter(isRecent).map((move) => [`${origin(move)} ${move.to_node}`, [box(origin(move)), box(move.to_node)]]));
  const arrows = [...pairs.values()].filter(([from, to]) => from && to).map(([from, to]) => {
    const [start, first, second, end] = curve(from, to).map(([x, y]) => `${x - frame.left} ${y - frame.top}`);
    return svg("path", { class: "arrow", d: `M ${start} C ${first}, ${second}, ${end}`, "marker-end": "url(#arrowhead)" });
  });
  const head = { id: "arrowhead", viewBox: "0 0 10 10", refX: 8, refY: 5, markerWidth: 5, markerHeight: 5, orient: "auto" };
  patch(overlay, svg("svg", null, svg("marker", head, svg("path", { d: "M 0 0 10 5 0 10 z" })), arrows));
}

/** Returns the points of a Bézier curve between two cards that runs beside the cards between them. */
function curve(from, to) {
  const BEND = 44;
  const centre = (box) => [box.left + box.width / 2, box.top + box.height / 2];
  const [[fromX, fromY], [toX, toY]] = [centre(from), centre(to)];
  if (Math.abs(fromX - toX) < from.width / 2) {
    const x = toY > fromY ? from.right : from.left;
    const out = x + (toY > fromY ? BEND : -BEND) * 0.7;
    return [[x, fromY + 8], [out, fromY + 8], [out, toY - 8], [x, toY - 8]];
  }
  const sign = Math.sign(toX - fromX);
  if (Math.abs(fromY - toY) < from.height / 2) {
    const y = sign > 0 ? from.top : from.bottom;
    const [startX, endX] = [fromX + sign * 40, toX - sign * 20];
    return [[startX, y], [startX + sign * 20, y - sign * BEND], [endX - sign * 20, y - sign * BEND], [endX, y]];
  }
  const [startX, endX] = sign > 0 ? [from.right, to.left] : [from.left, to.right];
  return [[startX, fromY], [startX + sign * BEND, fromY], [endX - sign * BEND, toY], [endX, toY]];
}
