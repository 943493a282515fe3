// SPDX-License-Identifier: Apache-2.0
// The dashboard asks one node each second, and moves to another member when that node fails.
// Text from the cluster reaches the page only as text nodes, never as markup.

const POLL_MS = 1000;
const TIMEOUT_MS = 3000;
const EVENT_COUNT = 50;
const HISTORY_MS = 300000;
const DASH = "–";

const state = {
  base: "", // the node that is asked; "" is the one that served the page
  others: [],
  token: sessionStorage.getItem("token") ?? "",
  cluster: null,
  map: null,
  samples: [],
  events: [],
  cursor: "",
  seenAt: null,
  refused: false, // the credentials; they are not tried again, because each attempt is logged
};

const byId = (id) => document.getElementById(id);

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  made.className = className;
  made.append(...children);
  return made;
}

function svgElement(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

function setText(id, text, className = "") {
  Object.assign(byId(id), { textContent: text, className });
}

// Leaves unchanged content alone, so that text can be selected and is not announced again.
function fill(parent, children) {
  const same = parent.children.length === children.length &&
    children.every((child, i) => child.isEqualNode(parent.children[i]));
  if (!same) parent.replaceChildren(...children);
}

// ---- numbers ----

function scaled(value, step, units) {
  if (value === null) return DASH;
  let unit = 0;
  for (; value >= step && unit < units.length - 1; unit++) value /= step;
  return `${value >= 100 ? Math.round(value) : Number(value.toPrecision(3))}${units[unit]}`;
}

const count = (value) => (value === null ? DASH : value.toLocaleString("en-US"));
const short = (value) => scaled(value, 1000, ["", "k", "M"]);
const bytes = (value) => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
const micros = (value) => scaled(value, 1000, [" µs", " ms", " s"]);
const clock = (time) => new Date(time).toLocaleTimeString("en-GB");

function age(seconds) {
  if (seconds === null) return DASH;
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"]]
    .find(([length]) => seconds >= 2 * length) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

// ---- drawing ----

function showBanner(tone, verdict, problems) {
  byId("banner").className = tone;
  if (byId("verdict").textContent !== verdict) byId("verdict").textContent = verdict;
  fill(byId("problems"), problems.map((problem) => element("li", problem.severity, problem.message)));
  document.title = `${verdict} · Skein ${state.cluster?.name ?? ""}`;
}

function meter(text, used, total) {
  if (used === null || !total) return [text];
  const share = used / total;
  const bar = element("span", share > 0.95 ? "critical" : share > 0.85 ? "warning" : "leader");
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

const COLUMNS = {
  "Node": (node) => [`node ${node.node}`],
  "Role": (node) => [stateBadge(node)],
  "Peer address": (node) => [node.address],
  "Log lag": (node) => [count(node.lag_entries)],
  "Requests/s": (node) => [count(node.requests_per_second)],
  "p99": (node) => [micros(node.p99_us)],
  "Keys": (node) => [count(node.keys)],
  "Memory": (node) => meter(bytes(node.memory_bytes), node.memory_bytes, node.memory_total_bytes),
  "Disk": (node) => meter(node.disk_free_bytes === null ? DASH : `${bytes(node.disk_free_bytes)} free`,
    node.disk_total_bytes - node.disk_free_bytes, node.disk_total_bytes),
  "Up for": (node) => [age(node.uptime_seconds)],
};

const nodeList = (nodes) => [nodes.join(", ") || DASH];

// Each replica as its node reports it, such as "2: behind by 1,200".
function replicaBadges(range) {
  const tones = { current: "ok", unknown: "critical", unlisted: "plain" };
  return state.map.replicas?.filter((replica) => replica.partition === range.id)
    .flatMap((replica) => [element("span", `badge ${tones[replica.state] ?? "warning"}`,
      `${replica.node}: ${replica.state}` +
      (replica.state === "behind" ? ` by ${count(replica.lag_entries)}` : "")), " "]) ?? [DASH];
}

const MAP_COLUMNS = {
  "Partition": (range) => [`partition ${range.id}`],
  "State": (range) => [element("span", `badge ${range.state === "stable" ? "ok" : "warning"}`,
    range.state)],
  "Slots": (range) => [`${range.first_slot}–${range.last_slot}`],
  "Leader": (range) => [range.leader ? `node ${range.leader}` : "none"],
  "Voters": (range) => nodeList(range.voters),
  "Read replicas": (range) => nodeList(range.readers),
  "Leaving": (range) => nodeList(range.leaving),
  "Replicas": replicaBadges,
};

function showTable(id, columns, rows, isWell) {
  const table = byId(id);
  fill(table.tHead.rows[0], Object.keys(columns).map((label) => element("th", "", label)));
  fill(table.tBodies[0], rows.map((row) => element("tr", isWell(row) ? "" : "critical",
    ...Object.entries(columns).map(([label, content]) => {
      const cell = element("td", "", ...content(row));
      cell.dataset.label = label;
      return cell;
    }))));
}

function showMap(map) {
  byId("map").hidden = !map?.partitioned;
  if (!map?.partitioned) return;
  setText("map-state", `epoch ${map.epoch}, ${map.settled ? "settled" : "rebalancing"}`);
  showTable("ranges", MAP_COLUMNS, map.partitions, (range) => range.leader);
}

// The smallest of 1, 2 and 5 times a power of ten that is at least `value`.
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 5, 10].find((factor) => factor * power >= value);
}

function showChart(id, fields, format) {
  const chart = byId(id);
  const { samples } = state;
  const { width, height } = chart.getBoundingClientRect();
  const [left, right, top, bottom] = [52, width - 4, 8, height - 20];
  const end = samples.at(-1)?.time_ms ?? 0;
  const known = end - (samples[0]?.time_ms ?? 0);
  const span = [60000, 120000].find((length) => known <= length) ?? HISTORY_MS;
  const shown = samples.filter((sample) => end - sample.time_ms <= span);
  const values = shown.flatMap((sample) => fields.map((field) => sample[field]));
  const max = roundUp(Math.max(10, ...values));
  const x = (time) => (right - ((end - time) / span) * (right - left)).toFixed(1);
  const y = (value) => (bottom - (value / max) * (bottom - top)).toFixed(1);
  const label = (attributes, text) => svgElement("text", attributes, text);
  const parts = [0, max / 2, max].flatMap((value) => [
    svgElement("line", { x1: left, x2: right, y1: y(value), y2: y(value) }),
    label({ x: left - 6, y: y(value), dy: 4, "text-anchor": "end" }, value ? format(value) : "0"),
  ]);
  parts.push(label({ x: left, y: height - 3 }, `${span / 60000} min ago`),
    label({ x: right, y: height - 3, "text-anchor": "end" }, "now"));
  if (values.every((value) => value === null)) {
    parts.push(label({ x: (left + right) / 2, y: y(max * 0.7), "text-anchor": "middle" },
      "no requests were timed"));
  }
  fields.forEach((field, series) => {
    // A second without requests has no latency, and breaks the line. "h0" makes a lone point a dot.
    const d = shown.map((sample, i) => (sample[field] === null ? "" :
      `${i && shown[i - 1][field] !== null ? "L" : "M"}${x(sample.time_ms)} ${y(sample[field])}h0`));
    parts.push(svgElement("path", { class: `series-${series}`, d: d.join("") }));
  });
  chart.replaceChildren(...parts);
}

function showCharts() {
  showChart("throughput-chart", ["requests_per_second"], short);
  showChart("latency-chart", ["p50_us", "p99_us", "p999_us"], micros);
}

function showPartitions(partitions) {
  fill(byId("partitions"), partitions.map((group) => element("li", group.leader ? "" : "critical",
    element("small", "", `group ${group.group}`),
    element("b", "", group.leader ? `node ${group.leader}` : "no leader"),
    element("small", "", `term ${group.term} · index ${short(group.commit_index)}`))));
}

function eventTone(type) {
  if (["member.unhealthy", "snapshot.failed"].includes(type)) return "critical";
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
  showBanner(tone, verdict, cluster.problems);
  byId("login").hidden = true;
  Object.assign(byId("content"), { hidden: false, className: "" });
  setText("name", cluster.name);
  setText("source", `as node ${cluster.node} sees it, at ${clock(state.seenAt)}`);
  setText("leader", cluster.leader ? `node ${cluster.leader}` : "none", cluster.leader ? "" : "critical");
  setText("up", `${up} of ${cluster.members.length}`, up < cluster.members.length ? tone : "");
  setText("rate", count(cluster.requests_per_second));
  setText("latency", micros(cluster.p99_us));
  setText("term", count(cluster.term));
  setText("commit", count(cluster.commit_index));
  showTable("nodes", COLUMNS, cluster.members, (node) => node.reachable);
  showMap(state.map);
  showCharts();
  showPartitions(cluster.partitions);
  showEvents();
}

function showFailure(error) {
  const problems = [{ severity: "", message: error.message }];
  if (error.denied) {
    state.refused = true;
    showBanner("warning", "Sign in", state.token ? problems : []);
    byId("login").hidden = false;
    byId("content").hidden = true;
    return;
  }
  if (state.seenAt) problems.push({ severity: "", message: `the figures are from ${clock(state.seenAt)}` });
  showBanner("critical", "No node answers", problems);
  byId("content").className = "stale";
}

// ---- asking ----

async function ask(base, path) {
  const response = await fetch(`${base}api/v1/${path}`, {
    headers: state.token ? { Authorization: `Bearer ${state.token}` } : {},
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  const result = await response.json();
  if (response.ok) return result;
  throw Object.assign(new Error(result.message), { denied: [401, 403].includes(response.status) });
}

// A member's loopback address is somebody else's port unless the page came from loopback too.
function usableUrls(members) {
  const isLocal = (host) => /^(localhost|127\.|\[::1\])/.test(host);
  return members.filter((node) => node.url).map((node) => `${node.url}/`)
    .filter((url) => isLocal(location.hostname) || !isLocal(new URL(url).hostname));
}

async function load(base) {
  const moved = base !== state.base || !state.cursor;
  const [cluster, page, history, map] = await Promise.all([
    ask(base, "cluster"),
    ask(base, moved ? `events?last=${EVENT_COUNT}` : `events?after=${state.cursor}`),
    ask(base, "cluster/history"),
    ask(base, "partitions").catch(() => null), // a member of an older version has no map
  ]);
  if (state.cluster && base && cluster.id !== state.cluster.id) {
    throw new Error(`${base} belongs to another cluster`);
  }
  Object.assign(state, {
    base, cluster, map, cursor: page.cursor, samples: history.samples, seenAt: Date.now(),
    events: [...(moved ? [] : state.events), ...page.events].slice(-EVENT_COUNT),
    others: [...new Set([...usableUrls(cluster.members), ...state.others])],
  });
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

byId("login").addEventListener("submit", (event) => {
  event.preventDefault();
  state.token = byId("token").value.replace(/[^\x21-\x7e]/g, "");
  sessionStorage.setItem("token", state.token);
  byId("token").value = "";
  state.refused = false;
});
addEventListener("resize", showCharts);

for (;;) {
  if (!state.refused) await refresh();
  await new Promise((resolve) => { setTimeout(resolve, state.refused ? 100 : POLL_MS); });
}
