// The overview: the verdict, running operations, the map, and recent moves.

import { h } from "../dom.js";
import { age, bytes, count, counted, nodeName } from "../format.js";
import { drawArrows, map, origin } from "../map.js";
import { figures, loaded, notice, progress, rangeLink, section, sentence, table } from "../widgets.js";

export const title = "Overview";

const MOVES_SECONDS = 1.5;
const MOVES_LISTED = 10;
const DESCRIPTION_CHARACTERS = 160;

/** Returns the current moves. Old ones would show as arrows that never end. */
function activity(page) {
  const source = page.load("moves", MOVES_SECONDS);
  return (!source.problem && source.value) || { moves: [], decommissions: [] };
}

export function render(page) {
  const { value, problem } = page.status;
  const top = h("h1", { tabindex: -1, class: "hidden" }, title);
  if (!value) return [top, loaded(page.status)];
  const { moves, decommissions } = activity(page);
  const jobs = page.load("running-jobs", 3);
  const operations = [
    decommissions.map(decommission),
    value.upgrade ? operation("Upgrade", value.upgrade.fraction, value.upgrade.detail) : [],
    jobs.problem ? [] : (jobs.value?.rows ?? []).map(job),
  ].flat();
  const faults = [
    value.nodes.filter((node) => node.slowness).map((node) => `${nodeName(node.id)} ${node.slowness}`),
    value.nodes.flatMap((node) => node.link_faults).map(sentence),
  ].flat();
  return [
    top,
    h("div", { class: "verdict", role: "status" }, !problem && notice(value.health.level, value.health.text)),
    totals(value),
    h("div", null, operations.length > 0 && section("In progress", h("ul", { class: "card operations" }, operations))),
    section("Nodes", map(value.nodes, { moves }),
      value.removed.length > 0 && h("p", { class: "lead" }, `Decommissioned: ${value.removed.map(nodeName).join(", ")}.`)),
    faults.length > 0 && section("Slow nodes and faulty links", table(page, "Faults", FAULT_COLUMNS, faults)),
    moves.length > 0 && section("Replica moves", table(page, "Moves", MOVE_COLUMNS, moves.slice(0, MOVES_LISTED))),
    h("p", { class: "lead" }, value.cluster_id && `Cluster ${value.cluster_id}, version ${value.version}.`),
  ];
}

export const draw = (root, page) => page.status.value && drawArrows(root, activity(page).moves);

function totals({ nodes, ranges }) {
  const sum = (field) => nodes.reduce((total, node) => total + node[field], 0);
  const problems = (value) => (value > 0 ? h("a", { href: "#/ranges" }, count(value)) : "0");
  return figures([
    ["Live nodes", `${nodes.filter((node) => node.state === "live").length} of ${nodes.length}`],
    ["Ranges", count(ranges.total)],
    ["Under-replicated", problems(ranges.under_replicated)],
    ["Unavailable", problems(ranges.unavailable)],
    ["Disk used", bytes(sum("used_bytes"))],
  ]);
}

function operation(name, fraction, detail) {
  return h("li", null, h("strong", null, name), progress(fraction, name), h("span", { class: "name" }, detail));
}

function decommission({ node_id, start_replicas, replicas, waiting_ranges, waits_for }) {
  const waiting = waiting_ranges > 0 ? ` Waiting (${count(waiting_ranges)}): ${waits_for}.` : "";
  const detail = replicas > 0 ? `${counted(replicas, "replica")} of ${count(start_replicas)} left.${waiting}` : "All replicas have moved.";
  return operation(`Decommission of ${nodeName(node_id)}`, replicas > 0 ? 1 - replicas / start_replicas : 1, detail);
}

function job({ job_type, description, status, running_status, fraction_completed }) {
  const name = sentence(job_type.toLowerCase()) + (status === "running" ? "" : ` (${status})`);
  const text = description.length > DESCRIPTION_CHARACTERS ? `${description.slice(0, DESCRIPTION_CHARACTERS)}…` : description;
  return operation(name, fraction_completed, running_status ? `${text}: ${running_status}` : text);
}

function purpose(move) {
  if (move.is_catch_up) return "catches up";
  return move.replaced_node ? `replaces ${nodeName(move.replaced_node)}` : `copy from ${nodeName(move.sender)}`;
}

const FAULT_COLUMNS = [{ label: "Evidence", class: "name", cell: (text) => text }];

const MOVE_COLUMNS = [
  { label: "Range", cell: (move) => rangeLink(move.range_id) },
  { label: "Move", cell: (move) => `${nodeName(origin(move))} → ${nodeName(move.to_node)}` },
  { label: "Purpose", cell: purpose },
  { label: "Size", class: "number", cell: (move) => bytes(move.bytes) },
  {
    label: "Progress",
    cell: (move) => (move.finished
      ? `copied ${age(move.age_millis / 1000)} ago`
      : progress(Math.min(move.sent_bytes / Math.max(move.bytes, 1), 0.99), `Copy of range ${move.range_id}`)),
  },
];
