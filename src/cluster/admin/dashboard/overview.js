// SPDX-License-Identifier: Apache-2.0
// Draws the overview and the slow log. Every verdict on a node or a partition is the server's, so the
// page agrees with the command line. Text from the cluster reaches the page only as text nodes.

import {
  DASH, age, badge, byId, bytes, count, dated, element, fill, micros, setText, short, showTable, showChart,
} from "./view.js";

const DAY_S = 86400;
const SAMPLE_MS = 1000;
const STAGES = {
  queue: "waiting for a leader or a place in the log",
  sync: "the leader's disk",
  replicate: "the network or the followers' disks",
  apply: "executing this or earlier commands",
  forward: "the way to the leader and back",
  other: "work outside the replicated request",
};

// The newest answer to each request. The answers arrive separately, so the map can be missing.
export const state = {};

// Forgets every answer, and removes from the page what was drawn from them.
export function forget() {
  Object.assign(state, {
    cluster: null, seenAt: null, map: null, change: null, slow: [], contended: [], samples: [], events: [], eventsFrom: null,
  });
  for (const part of document.querySelectorAll("table[id] tbody, #tiles dd, #partitions, #events, #map-state, #content svg")) {
    part.replaceChildren();
  }
  byId("contention").hidden = true;
}

const allNodes = () => [...state.cluster.members, ...state.cluster.data_nodes];
const isUp = (node) => node.reachable && node.state !== "unknown";
const isPartitioned = () => Boolean(state.cluster.partition_count || state.map?.partitioned);

// "draining", "drained" or undefined.
const drainOf = (node) => state.map?.nodes.find((host) => host.node === node.node && host.state.startsWith("drain"))?.state;

function meter(text, used, total, tone) {
  if (used === null || !total) return [text];
  const share = used / total;
  const bar = element("span", tone ?? (share > 0.95 ? "critical" : share > 0.85 ? "warning" : "leader"));
  bar.style.width = `${Math.round(100 * share)}%`;
  return [text, element("span", "meter", bar)];
}

function stateBadge(node) {
  const tones = {
    leader: "leader", follower: "ok", learner: "plain", witness: "plain", unreachable: "critical",
  };
  const several = node.state === "leader" && state.cluster.partitions.length > 1;
  const text = several ? `leader of ${node.groups_led}` : node.state;
  const drain = drainOf(node);
  if (!drain) return [badge(tones[node.state] ?? "warning", text)];
  return [badge(node.reachable ? "warning" : "critical", `${text}, ${drain}`)];
}

// The first to expire of a node's certificates, authorities and revocation lists.
function expiry(node) {
  const all = [...node.certificates ?? []].sort((a, b) => a.expires - b.expires);
  if (!all.length) return [DASH];
  const left = all[0].expires - state.seenAt / 1000;
  const shown = badge(left < 7 * DAY_S ? "critical" : left < 30 * DAY_S ? "warning" : "plain",
    left > 0 ? `${age(left)} left` : "expired");
  shown.title = all.map((one) => `${one.port} port, ${one.kind}: ${
    new Date(one.expires * 1000).toISOString().slice(0, 16).replace("T", " ")} UTC`).join("\n");
  return [shown];
}

// Versions stand out while they differ, as in a rolling upgrade.
function version(node) {
  if (!node.version) return [node.uptime_seconds === null ? DASH : badge("warning", "older")];
  const same = allNodes().every((other) => !other.reachable || other.version === node.version);
  return [same ? node.version : badge("warning", node.version)];
}

// With partitions, it is the sum of what the map shows for the node's replicas, as in skein status.
function lagOf(node) {
  if (!state.map?.partitioned || !node.reachable) return node.lag_entries;
  const lags = state.map.replicas.filter((replica) => replica.node === node.node && replica.lag_entries !== null &&
    !["unlisted", "quarantined"].includes(replica.state));
  return lags.length ? lags.reduce((sum, replica) => sum + replica.lag_entries, 0) : null;
}

const COLUMNS = {
  "Node": (node) => [`node ${node.node}`],
  "Role": stateBadge,
  "Peer address": (node) => [node.address],
  "Log lag": (node) => [count(lagOf(node)) + (node.copy_lag_seconds ? ` (under ${node.copy_lag_seconds} s)` : "")],
  "Requests/s": (node) => [count(node.requests_per_second)],
  "p99": (node) => [micros(node.p99_us)],
  "Keys": (node) => [count(node.keys)],
  "Memory": (node) => meter(bytes(node.memory_bytes), node.memory_bytes, node.memory_total_bytes),
  "Disk": (node) => meter(node.disk_free_bytes === null ? DASH : `${bytes(node.disk_free_bytes)} free`,
    node.disk_total_bytes - node.disk_free_bytes, node.disk_total_bytes),
  "Up for": (node) => [age(node.uptime_seconds)],
  "Version": version,
  "Certificates": expiry,
};

const OUTBOX_COLUMNS = {
  "Node": COLUMNS.Node,
  "Waiting": (node) => [count(node.messages_waiting)],
  "Oldest": (node) => [node.messages_waiting ? age(node.message_age_seconds) : DASH],
  "For later": (node) => [count(node.messages_later)],
  "Failed": (node) => [count(node.messages_failed)],
};

const WORK_COLUMNS = {
  "Node": (task) => [`node ${task.node}`],
  "Work": (task) => [task.kind + (task.peer ? ` ${task.kind === "send" ? "to" : "from"} node ${task.peer}` : "")],
  "Done": (task) => meter(bytes(task.done_bytes) + (task.total_bytes ? ` of ${bytes(task.total_bytes)}` : ""),
    task.done_bytes, task.total_bytes, "leader"),
  "Raft group": (task) => [String(task.group)],
  "Phase": (task) => [task.phase],
  "Running for": (task) => [age(task.elapsed_seconds)],
  "Time left": (task) => [age(task.seconds_left)],
};

const STANDBY_COLUMNS = {
  "Name": (node) => [node.name || DASH],
  "State": (node) => [node.up ? badge("ok", "ready") : badge("warning", "suspected")],
  "Gossip address": (node) => [node.address],
  "Zone": (node) => [node.zone ?? DASH],
  "Stands by as": (node) => [node.witness ? "witness" : "voter"],
  "Key": (node) => [`${node.key.slice(0, 12)}…`],
};

const hostOf = (node) => state.map?.nodes.find((host) => host.node === node.node);

function dataNodeState(node) {
  if (!node.reachable) return stateBadge({ ...node, state: "unreachable" });
  if (!isUp(node)) return stateBadge(node);
  const placement = hostOf(node)?.state ?? "up";
  return [badge(["active", "up"].includes(placement) ? "ok" : "warning", placement)];
}

const HOST_COLUMNS = {
  "Node": COLUMNS.Node,
  "State": dataNodeState,
  "Peer address": (node) => [hostOf(node)?.address ?? DASH],
  "Zone": (node) => [hostOf(node)?.zone ?? DASH],
  "Replicas": (node) => [count(hostOf(node)?.replicas ?? null)],
  "Leads": (node) => [count(hostOf(node)?.leads ?? null)],
  "Highest lag": (node) => {
    const lags = state.map?.replicas.filter((replica) => replica.node === node.node && replica.lag_entries !== null)
      .map((replica) => replica.lag_entries);
    return [count(lags?.length ? Math.max(...lags) : null)];
  },
  ...Object.fromEntries(["Requests/s", "Memory", "Disk", "Up for", "Version", "Certificates"]
    .map((name) => [name, COLUMNS[name]])),
};

const TRANSACTION_COLUMNS = {
  "Node": (node) => [`node ${node.node}`],
  "Transactions/s": (node) => [count(node.transactions_per_second)],
  "Conflicts/s": (node) => [count(node.conflicts_per_second)],
  "Transactions": (node) => [count(node.transactions)],
  "Conflicts": (node) => [count(node.conflicts)],
};

function describeCommand(command) {
  const more = command.more ? ` and ${count(command.more)} more` : "";
  const conflicts = `${count(command.conflicts)} conflict${command.conflicts === 1 ? "" : "s"}`;
  const spread = command.partitions > 1 ? ` on ${count(command.partitions)} partitions` : "";
  return [command.command + more + spread + (command.conflicts ? `, after ${conflicts}` : "")];
}

function stageBar(command) {
  return element("span", "stages", ...Object.keys(STAGES).map((stage) => {
    const part = element("span", stage);
    part.style.flexGrow = command[`${stage}_us`];
    part.title = `${stage}: ${micros(command[`${stage}_us`])}`;
    return part;
  }));
}

const SLOW_COLUMNS = {
  "Command": describeCommand,
  "Cause": (command) => [badge(command.cause, command.cause)],
  "Look at": (command) => [STAGES[command.cause] ?? DASH],
  "Node": (command) => [`node ${command.node}`],
  "At": (command) => [dated(command.time_ms)],
  "Took": (command) => [micros(command.total_us)],
  "Stages": (command) => [stageBar(command)],
};

const CONTENDED_COLUMNS = {
  "Key": (entry) => [entry.key],
  "Waits": (entry) => [count(entry.waits)],
};

const nodeList = (nodes) => [nodes.join(", ") || DASH];

// Each replica as its node reports it, such as "2: behind by 1,200".
function replicaBadges(range) {
  const tones = { current: "ok", unknown: "critical", unlisted: "plain" };
  return state.map.replicas.filter((replica) => replica.partition === range.id)
    .flatMap((replica) => [element("span", `badge ${tones[replica.state] ?? "warning"}`,
      `${replica.node}: ${replica.state}` +
      (replica.state === "behind" ? ` by ${count(replica.lag_entries)}` :
        replica.lag_entries ? `, lag ${count(replica.lag_entries)}` : "")), " "]);
}

// What the health verdict has against a partition. The map's own state tells only of moves and splits.
function troubleOf(range) {
  if (!range.leader) return { tone: "critical", text: "no leader" };
  if (state.cluster.unavailable_groups.includes(range.id)) return { tone: "critical", text: "unavailable" };
  const copies = state.cluster.short_groups?.find((one) => one.group === range.id);
  return copies && { tone: "warning", text: `${copies.current} of ${copies.wanted} copies` };
}

function rangeState(range) {
  const trouble = troubleOf(range);
  if (!trouble) return [badge(range.state === "stable" ? "ok" : "warning", range.state)];
  return [badge(trouble.tone, trouble.text + (range.state === "stable" ? "" : `, ${range.state}`))];
}

const MAP_COLUMNS = {
  "Partition": (range) => [`partition\u00a0${range.id}`],
  "State": rangeState,
  "Slots": (range) => [`${range.first_slot}–${range.last_slot}`],
  "Leader": (range) => [range.leader ? `node ${range.leader}` : "none"],
  "Voters": (range) => nodeList(range.voters),
  "Read replicas": (range) => nodeList(range.readers),
  "Leaving": (range) => nodeList(range.leaving),
  "Replicas": replicaBadges,
};

const nodeTone = (node) => (node.reachable ? "" : "critical");

function showList(id, columns, rows, toneOf) {
  byId(id).closest("section").hidden = !rows.length;
  showTable(id, columns, rows, toneOf);
}

// A new replica is empty until all of its snapshot has arrived, so a move has steps, not a share.
function describeMove(range) {
  const replicas = state.map.replicas.filter((one) => one.partition === range.id && !one.root);
  const holders = [...range.voters, ...range.readers];
  const steps = replicas.filter((one) => one.state !== "current" && holders.includes(one.node))
    .map((one) => `node ${one.node} ${{
      empty: "waits for its copy", unknown: "does not answer",
      behind: `is catching up, with ${count(one.lag_entries)} entries to go`,
    }[one.state] ?? `is ${one.state}`}`);
  return {
    subject: `partition\u00a0${range.id}`, state: range.state, leaving: range.leaving,
    step: steps.join("; ") || (range.leaving.length ? "handing over" : DASH),
    keys: replicas.find((one) => one.node === range.leader)?.keys ?? null,
  };
}

export function showMoves() {
  const ranges = state.map?.partitioned ? state.map.partitions : [];
  const moves = ranges.filter((range) => !["stable", "root"].includes(range.state)).map(describeMove);
  if (state.change?.state === "running") {
    moves.unshift({ subject: "members", state: "changing", step: state.change.note, leaving: [], keys: null });
  }
  showList("moves", {
    "What": (move) => [move.subject],
    "State": (move) => [badge("warning", move.state)],
    "Step": (move) => [move.step],
    "Leaves node": (move) => nodeList(move.leaving),
    "Keys": (move) => [count(move.keys)],
  }, moves);
}

export function showSlow() {
  byId("no-slow").hidden = state.slow.length > 0;
  byId("slow").hidden = !state.slow.length;
  showTable("slow", SLOW_COLUMNS, state.slow);
}

export const showContended = () => showList("contended", CONTENDED_COLUMNS, state.contended);

// A map also settles when nothing more can be done, so its troubles come first, in the heading too.
function showMap(map) {
  byId("map").hidden = !isPartitioned();
  if (!map?.partitioned) return;
  const [down, lacking, well] = ["critical", "warning", undefined]
    .map((tone) => map.partitions.filter((range) => troubleOf(range)?.tone === tone));
  const share = (ranges, what) => ranges.length > 0 && `${ranges.length} of ${map.partitions.length} ${what}`;
  const facts = [share(down, "unavailable"), share(lacking, "short of copies"), !map.settled && "rebalancing",
    !map.current && "possibly outdated"].filter(Boolean);
  setText("map-state", `epoch ${map.epoch}, ${facts.join(", ") || "settled"}`);
  showTable("ranges", MAP_COLUMNS, [...down, ...lacking, ...well], (range) => troubleOf(range)?.tone ?? "");
}

export function showCharts() {
  showChart("throughput-chart", state.samples, ["requests_per_second"], short, SAMPLE_MS);
  showChart("latency-chart", state.samples, ["p50_us", "p99_us", "p999_us"], micros, SAMPLE_MS);
}

// A node goes on naming its leader for a moment after that has stopped answering.
function describeLeader(number, none) {
  if (!number) return [none, "critical"];
  const leader = state.cluster.members.find((node) => node.node === number);
  return !leader || isUp(leader) ? [`node ${number}`, ""] : ["unknown", "warning"];
}

function showGroups(groups) {
  fill(byId("partitions"), groups.map((group) => element("li", describeLeader(group.leader)[1],
    element("small", "", `group ${group.group}`),
    element("b", "", describeLeader(group.leader, "no leader")[0]),
    element("small", "", `term ${group.term} · index ${short(group.commit_index)}`))));
}

function eventTone(type) {
  if (["member.unhealthy", "snapshot.failed", "replica.diverged"].includes(type)) return "critical";
  if (["leader.lost", "node.stalled", "events.lost"].includes(type)) return "warning";
  return { "leader.elected": "leader", "member.healthy": "ok" }[type] ?? "plain";
}

export function showEvents() {
  fill(byId("events"), state.events.map((event) => element("li", eventTone(event.type),
    element("time", "", dated(event.time_ms)), element("b", "", event.type),
    element("span", "", event.message))).reverse());
}

function showTiles(cluster) {
  const nodes = allNodes();
  const up = nodes.filter(isUp).length;
  const drains = ["draining", "drained"].map((word) => [nodes.filter((node) => drainOf(node) === word).length, word]);
  setText("leader", ...describeLeader(cluster.leader, "none"));
  setText("up", `${up} of ${nodes.length}`, up === nodes.length ? "" : cluster.health === "unavailable" ? "critical" : "warning");
  setText("drains", drains.filter(([number]) => number).map((drain) => drain.join(" ")).join(", "));
  setText("rate", count(cluster.requests_per_second));
  setText("latency", micros(cluster.p99_us));
  setText("term", count(cluster.term));
  setText("commit", count(cluster.commit_index));
  // These tiles describe only the first Raft group.
  const scope = isPartitioned() ? "of the root" : cluster.partitions.length > 1 ? "of group 0" : "";
  for (const label of document.querySelectorAll("#tiles .scope")) label.textContent = scope;
}

export function showOverview() {
  const { cluster } = state;
  showTiles(cluster);
  showTable("nodes", COLUMNS, cluster.members, nodeTone);
  showTable("outboxes", OUTBOX_COLUMNS, allNodes(), nodeTone);
  showList("hosts", HOST_COLUMNS, cluster.data_nodes, nodeTone);
  showList("work", WORK_COLUMNS, cluster.work);
  showList("standbys", STANDBY_COLUMNS, cluster.standbys);
  showList("transactions", TRANSACTION_COLUMNS, allNodes().filter((node) => node.transactions));
  showMoves();
  showMap(state.map);
  showGroups(cluster.partitions);
}
