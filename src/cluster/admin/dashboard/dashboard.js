// SPDX-License-Identifier: Apache-2.0
// The dashboard asks one node each second, and moves to another member when that node fails.
// Text from the cluster reaches the page only as text nodes, never as markup.

import { openKeys } from "./keys.js";
import {
  DASH, age, ask, badge, byId, bytes, clock, count, element, fill, micros, setText, short, showTable,
  showChart,
} from "./view.js";

const POLL_MS = 1000;
const EVENT_COUNT = 50;
const DAY_S = 86400;
const STAGES = {
  queue: "waiting for a leader or a place in the log",
  sync: "the leader's disk",
  replicate: "the network or the followers' disks",
  apply: "executing this or earlier commands",
  forward: "the way to the leader and back",
  other: "work outside the replicated request",
};

const state = {
  base: "", // the node that is asked; "" is the one that served the page
  others: [],
  cluster: null,
  map: null,
  change: null,
  slow: [],
  contended: [],
  samples: [],
  events: [],
  cursor: "",
  seenAt: null,
  refused: false, // the credentials; they are not tried again, because each attempt is logged
};

// ---- drawing ----

function showBanner(tone, verdict, problems, tolerated) {
  const tolerance = tolerated ? `Any ${tolerated > 1 ? `${tolerated} nodes` : "one node"} can fail.` : "";
  if (byId("tolerance").textContent !== tolerance) byId("tolerance").textContent = tolerance;
  byId("banner").className = tone;
  if (byId("verdict").textContent !== verdict) byId("verdict").textContent = verdict;
  fill(byId("problems"), problems.map((problem) => element("li", problem.severity,
    problem.fix ? `${problem.message}. Fix: ${problem.fix}.` : problem.message)));
  document.title = `${verdict} · Skein ${state.cluster?.name ?? ""}`;
}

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
  return element("span", `badge ${tones[node.state] ?? "warning"}`,
    several ? `leader of ${node.groups_led}` : node.state);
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
  const same = [...state.cluster.members, ...state.cluster.data_nodes ?? []]
    .every((other) => !other.reachable || other.version === node.version);
  return [same ? node.version : badge("warning", node.version)];
}

const COLUMNS = {
  "Node": (node) => [`node ${node.node}`],
  "Role": (node) => [stateBadge(node)],
  "Peer address": (node) => [node.address],
  "Log lag": (node) => [count(node.lag_entries) + (node.copy_lag_seconds ? ` (under ${node.copy_lag_seconds} s)` : "")],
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

const replicasOn = (node) => state.map.replicas?.filter((replica) => replica.node === node.node) ?? [];

// A column of the members' table, from the data node's own report.
const reported = (name) => (node) => {
  const figures = state.cluster.data_nodes?.find((other) => other.node === node.node);
  return figures ? COLUMNS[name](figures) : [DASH];
};

const HOST_COLUMNS = {
  "Node": (node) => [`node ${node.node}`],
  "State": (node) => [node.up ? badge(node.state === "active" ? "ok" : "warning", node.state) :
    badge("critical", "unreachable")],
  "Peer address": (node) => [node.address],
  "Zone": (node) => [node.zone ?? DASH],
  "Replicas": (node) => [count(node.replicas)],
  "Leads": (node) => [count(node.leads)],
  "Highest lag": (node) => {
    const lags = replicasOn(node).map((replica) => replica.lag_entries).filter((lag) => lag !== null);
    return [count(lags.length ? Math.max(...lags) : null)];
  },
  ...Object.fromEntries(["Requests/s", "Memory", "Disk", "Up for", "Version", "Certificates"]
    .map((name) => [name, reported(name)])),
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
  "At": (command) => [clock(command.time_ms)],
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
  return state.map.replicas?.filter((replica) => replica.partition === range.id)
    .flatMap((replica) => [element("span", `badge ${tones[replica.state] ?? "warning"}`,
      `${replica.node}: ${replica.state}` +
      (replica.state === "behind" ? ` by ${count(replica.lag_entries)}` :
        replica.lag_entries ? `, lag ${count(replica.lag_entries)}` : "")), " "]) ?? [DASH];
}

const MAP_COLUMNS = {
  "Partition": (range) => [`partition\u00a0${range.id}`],
  "State": (range) => [element("span", `badge ${range.state === "stable" ? "ok" : "warning"}`,
    range.state)],
  "Slots": (range) => [`${range.first_slot}–${range.last_slot}`],
  "Leader": (range) => [range.leader ? `node ${range.leader}` : "none"],
  "Voters": (range) => nodeList(range.voters),
  "Read replicas": (range) => nodeList(range.readers),
  "Leaving": (range) => nodeList(range.leaving),
  "Replicas": replicaBadges,
};

function showList(id, columns, rows, isWell) {
  byId(id).closest("section").hidden = !rows.length;
  showTable(id, columns, rows, isWell);
}

// A new replica is empty until all of its snapshot has arrived, so a move has steps, not a share.
function describeMove(range) {
  const replicas = state.map.replicas?.filter((one) => one.partition === range.id && !one.root) ?? [];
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

function showMoves() {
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

function showSlow(commands) {
  byId("no-slow").hidden = commands.length > 0;
  byId("slow").hidden = !commands.length;
  showTable("slow", SLOW_COLUMNS, commands);
}

function showMap(map) {
  showList("hosts", HOST_COLUMNS, map?.nodes.filter((node) => !node.member && node.state !== "removed") ?? [],
    (node) => node.up);
  byId("map").hidden = !map?.partitioned;
  if (!map?.partitioned) return;
  setText("map-state", `epoch ${map.epoch}, ${map.settled ? "settled" : "rebalancing"}`);
  showTable("ranges", MAP_COLUMNS, map.partitions, (range) => range.leader);
}

function showCharts() {
  showChart("throughput-chart", state.samples, ["requests_per_second"], short);
  showChart("latency-chart", state.samples, ["p50_us", "p99_us", "p999_us"], micros);
}

function showPartitions(partitions) {
  fill(byId("partitions"), partitions.map((group) => element("li", group.leader ? "" : "critical",
    element("small", "", `group ${group.group}`),
    element("b", "", group.leader ? `node ${group.leader}` : "no leader"),
    element("small", "", `term ${group.term} · index ${short(group.commit_index)}`))));
}

function eventTone(type) {
  if (["member.unhealthy", "snapshot.failed", "replica.diverged"].includes(type)) return "critical";
  if (["leader.lost", "events.lost"].includes(type)) return "warning";
  return { "leader.elected": "leader", "member.healthy": "ok" }[type] ?? "plain";
}

function showEvents() {
  fill(byId("events"), state.events.map((event) => element("li", eventTone(event.type),
    element("time", "", clock(event.time_ms)), element("b", "", event.type),
    element("span", "", event.message))).reverse());
}

function showCluster(cluster) {
  const [tone, verdict] = {
    ok: ["ok", "Healthy"], degraded: ["warning", "Degraded"], unavailable: ["critical", "Unavailable"],
  }[cluster.health];
  const up = cluster.members.filter((node) => node.reachable).length;
  showBanner(tone, verdict, cluster.problems, cluster.failures_tolerated);
  Object.assign(byId("content"), { hidden: false, className: "" });
  // The slow log and the key browser are the store's; another service has only the overview.
  for (const link of document.querySelectorAll("nav a")) {
    link.hidden = cluster.is_store === false && link.hash !== "#overview";
  }
  setText("name", cluster.name);
  setText("source", `as node ${cluster.node} sees it, at ${clock(state.seenAt)}`);
  setText("leader", cluster.leader ? `node ${cluster.leader}` : "none", cluster.leader ? "" : "critical");
  setText("up", `${up} of ${cluster.members.length}`, up < cluster.members.length ? tone : "");
  setText("rate", count(cluster.requests_per_second));
  setText("latency", micros(cluster.p99_us));
  setText("term", count(cluster.term));
  setText("commit", count(cluster.commit_index));
  showTable("nodes", COLUMNS, cluster.members, (node) => node.reachable);
  showList("work", WORK_COLUMNS, cluster.work ?? []);
  showList("standbys", STANDBY_COLUMNS, cluster.standbys ?? []);
  showList("transactions", TRANSACTION_COLUMNS,
    [...cluster.members, ...cluster.data_nodes ?? []].filter((node) => node.transactions));
  showMoves();
  showMap(state.map);
  showSlow(state.slow);
  byId("contention").hidden = !state.contended.length;
  showTable("contended", CONTENDED_COLUMNS, state.contended);
  showCharts();
  showPartitions(cluster.partitions);
  showEvents();
}

function showFailure(error) {
  const problems = [{ severity: "", message: error.message }];
  if (error.denied) {
    state.refused = true;
    showBanner("warning", "Sign in", sessionStorage.getItem("token") ? problems : []);
    byId("login").hidden = false;
    byId("content").hidden = true;
    return;
  }
  if (state.seenAt) problems.push({ severity: "", message: `the figures are from ${clock(state.seenAt)}` });
  showBanner("critical", "No node answers", problems);
  byId("content").className = "stale";
}

// ---- asking ----

// A member's loopback address is somebody else's port unless the page came from loopback too.
function usableUrls(members) {
  const isLocal = (host) => /^(localhost|127\.|\[::1\])/.test(host);
  return members.filter((node) => node.url).map((node) => `${node.url}/`)
    .filter((url) => isLocal(location.hostname) || !isLocal(new URL(url).hostname));
}

async function load(base) {
  const moved = base !== state.base || !state.cursor;
  const [cluster, page, history, map, slow, contended] = await Promise.all([
    ask(base, "cluster"),
    ask(base, moved ? `events?last=${EVENT_COUNT}` : `events?after=${state.cursor}`),
    ask(base, "cluster/history"),
    ask(base, "partitions").catch(() => null), // a member of an older version has no map
    ask(base, "slow-commands").catch(() => null),
    ask(base, "contended-keys").catch(() => null),
  ]);
  if (state.cluster && base && cluster.id !== state.cluster.id) {
    throw new Error(`${base} belongs to another cluster`);
  }
  Object.assign(state, {
    slow: slow?.commands ?? [],
    contended: contended?.keys ?? [],
    base, cluster, map, cursor: page.cursor, samples: history.samples, seenAt: Date.now(),
    events: [...(moved ? [] : state.events), ...page.events].slice(-EVENT_COUNT),
    others: [...new Set([...usableUrls(cluster.members), ...state.others])],
  });
  // Only the leader knows of a change of members, and the page must not wait for a lost one.
  if (!cluster.leader) state.change = null;
  else ask(base, "members").then((members) => { state.change = members.change; }, () => {});
}

async function refresh() {
  let failure;
  for (const base of new Set([state.base, "", ...state.others])) {
    try {
      await load(base);
      return showCluster(state.cluster);
    } catch (error) {
      failure ??= error;
      if (error.denied) return showFailure(error);
    }
  }
  return showFailure(failure);
}

function showView() {
  const wanted = ["#slow-log", "#keys"].includes(location.hash) ? location.hash : "#overview";
  for (const link of document.querySelectorAll("nav a")) {
    link.ariaCurrent = link.hash === wanted ? "page" : null;
    byId(`${link.hash.slice(1)}-view`).hidden = link.hash !== wanted;
  }
  byId("login").hidden = !state.refused;
  if (wanted === "#keys") openKeys();
  if (wanted === "#overview") showCharts();
}

byId("login").addEventListener("submit", (event) => {
  event.preventDefault();
  sessionStorage.setItem("token", byId("token").value.replace(/[^\x21-\x7e]/g, ""));
  byId("token").value = "";
  state.refused = false;
  showView();
});
addEventListener("resize", showCharts);
addEventListener("hashchange", showView);
showView();

for (;;) {
  if (!state.refused) await refresh();
  await new Promise((resolve) => { setTimeout(resolve, state.refused ? 100 : POLL_MS); });
}
