// SPDX-License-Identifier: Apache-2.0
// A web service's dashboard reads the Prometheus text, and computes rates from successive readings.
// Text from the service reaches the page only as text nodes, never as markup.

// A relative URL would inherit a user and password from the address bar, which fetch refuses.
const part = (name) => `${location.origin}${location.pathname}?part=${name}`;
const {
  DASH, HISTORY_MS, age, badge, byId, bytes, count, element, fill, micros, poll, request, setText, short,
  showChart, showTable,
} = await import(part("view.js"));

const POLL_MS = 2000;
const ROW_COUNT_MAX = 300;
const RESPONSES = "skein_http_route_responses_total";
const DURATIONS = "skein_http_route_duration_seconds_bucket";

const state = { series: [], time: null, samples: [], ownRoute: "" };

// ---- series ----

function parseMetrics(text) {
  const unescape = (value) => value.replace(/\\(.)/g, (_, next) => (next === "n" ? "\n" : next));
  const series = [];
  const family = {};
  for (const line of text.split("\n")) {
    const comment = line.match(/^# (HELP|TYPE) \S+ (.*)/s);
    const sample = line.match(/^(([\w:]+)(?:\{(.*)\})?) (\S+)$/s);
    if (comment) family[comment[1]] = unescape(comment[2]);
    if (!sample) continue;
    const [, key, name, labelText = "", value] = sample;
    const labels = Object.fromEntries([...labelText.matchAll(/(\w+)="((?:\\.|[^"\\])*)"/g)]
      .map(([, label, content]) => [label, unescape(content)]));
    const grows = family.TYPE !== "gauge" && !("quantile" in labels);
    series.push({ key, name, labels, value: Number(value), help: family.HELP, grows, rate: null });
  }
  return series;
}

// A counter that has fallen belongs to a new process, so it has no rate this time.
function takeReading(series) {
  const now = performance.now();
  const before = new Map(state.series.map((one) => [one.key, one.value]));
  for (const one of series) {
    const growth = one.value - (before.get(one.key) ?? 0);
    if (one.grows && state.time !== null && growth >= 0) one.rate = growth * 1000 / (now - state.time);
  }
  Object.assign(state, { series, time: now });
}

// The dashboard's own requests are not the service's traffic.
const named = (name, labels = {}) => state.series.filter((one) => one.name === name &&
  one.labels.route !== state.ownRoute &&
  Object.entries(labels).every(([label, value]) => one.labels[label] === value));

function sum(series, field) {
  const known = series.filter((one) => one[field] !== null);
  return known.length ? known.reduce((total, one) => total + one[field], 0) : null;
}

// Interpolates within the bucket that has the rank, as Prometheus' histogram_quantile does.
function quantileMicros(buckets, field, quantile) {
  const counts = new Map();
  for (const one of buckets) counts.set(one.labels.le, (counts.get(one.labels.le) ?? 0) + one[field]);
  const rank = quantile * counts.get("+Inf");
  if (!rank) return null;
  counts.delete("+Inf");
  let [low, below] = [0, 0];
  for (const [edge, total] of counts) {
    if (total >= rank) return 1e6 * (low + (edge - low) * (rank - below) / (total - below));
    [low, below] = [Number(edge), total];
  }
  return 1e6 * low;
}

// ---- views ----

function showBanner(tone, verdict, problems, badges) {
  byId("banner").className = tone;
  setText("verdict", verdict);
  fill(byId("problems"), [...new Set(problems)].map((problem) => element("li", "", problem)));
  fill(byId("checks"), badges);
}

// Each shard reports its own checks, which usually have the same names.
function showHealth({ name, checks }) {
  const failed = checks.filter((check) => !check.ok);
  const badges = [...new Set(checks.map((check) => check.name))]
    .map((label) => badge(failed.some((check) => check.name === label) ? "critical" : "ok", label));
  const [tone, verdict] = failed.length ? ["critical", "Not ready"] : ["ok", "Ready"];
  showBanner(tone, verdict, failed.map((check) => `${check.name}: ${check.detail}`), badges);
  setText("service", name);
  document.title = `${name}: ${verdict}`;
}

function showCharts() {
  showChart("throughput-chart", state.samples, ["requests", "failures"], short, POLL_MS);
  showChart("latency-chart", state.samples, ["p50", "p99"], micros, POLL_MS);
}

function showTraffic() {
  const responses = named(RESPONSES).length ? RESPONSES : "skein_http_responses_total";
  const sample = {
    time_ms: state.time,
    requests: sum(named(responses), "rate"),
    failures: sum(named(responses, { status: "5xx" }), "rate"),
    p50: quantileMicros(named(DURATIONS), "rate", 0.5),
    p99: quantileMicros(named(DURATIONS), "rate", 0.99),
  };
  state.samples = [...state.samples.filter((old) => state.time - old.time_ms <= HISTORY_MS), sample];
  setText("rate", short(sample.requests));
  setText("failures", short(sample.failures), sample.failures ? "critical" : "");
  setText("latency", micros(sample.p99));
  showCharts();
}

function showProcess() {
  const cpu = sum(named("process_cpu_seconds_total"), "rate");
  const started = sum(named("process_start_time_seconds"), "value");
  setText("connections", count(sum(named("skein_http_connections"), "value")));
  setText("cpu", cpu === null ? DASH : `${Math.round(100 * cpu)} %`);
  setText("memory", bytes(sum(named("process_resident_memory_bytes"), "value")));
  setText("uptime", started ? `up for ${age(Math.max(0, Date.now() / 1000 - started))}` : "");
}

function showRoutes() {
  const routes = [...new Set(named(RESPONSES).map((one) => one.labels.route))].sort();
  const total = (labels) => (route) => [count(sum(named(RESPONSES, { route, ...labels }), "value"))];
  const latency = (quantile) => (route) =>
    [micros(quantileMicros(named(DURATIONS, { route }), "value", quantile))];
  byId("no-routes").hidden = routes.length > 0;
  byId("routes").hidden = routes.length === 0;
  showTable("routes", {
    Route: (route) => [route === "none" ? "(no route)" : route],
    Requests: total({}),
    "Per second, now": (route) => [short(sum(named(RESPONSES, { route }), "rate"))],
    "4xx": total({ status: "4xx" }),
    "5xx": total({ status: "5xx" }),
    p50: latency(0.5),
    p99: latency(0.99),
  }, routes);
}

// The program's own metrics come before the library's.
function showMetrics() {
  const words = byId("filter").value.toLowerCase().split(/\s+/);
  const isBuiltIn = (one) => /^(skein|process)_/.test(one.name);
  const rows = state.series
    .filter((one) => !("le" in one.labels) && words.every((word) => one.key.toLowerCase().includes(word)))
    .sort((a, b) => isBuiltIn(a) - isBuiltIn(b));
  const format = (one, value) => {
    if (value === null || Number.isNaN(value)) return DASH;
    if (/_bytes(_total|_sum)?$/.test(one.name)) return bytes(value);
    return Math.abs(value) < 100 ? String(Number(value.toPrecision(3))) : count(Math.round(value));
  };
  const shown = rows.length > ROW_COUNT_MAX ? `the first ${ROW_COUNT_MAX} of ` : "";
  setText("matches", `${shown}${count(rows.length)} series`);
  showTable("metrics", {
    Name: (one) => [element("code", "", one.name), element("small", "", one.help)],
    Labels: (one) => Object.entries(one.labels).map(([label, value]) => `${label}=${value} `),
    Value: (one) => [format(one, one.value)],
    "Per second": (one) => (one.grows ? [format(one, one.rate)] : []),
  }, rows.slice(0, ROW_COUNT_MAX));
}

// ---- polling ----

async function read(name) {
  const response = await request(part(name));
  if (!response.ok) throw new Error(`the answer has the status ${response.status}`);
  return response.content;
}

async function load() {
  const [health, metrics] = await Promise.all([read("health").then(JSON.parse), read("metrics")]);
  takeReading(parseMetrics(metrics));
  state.ownRoute = health.route;
  Object.assign(byId("content"), { hidden: false, className: "" });
  showHealth(health);
  showTraffic();
  showProcess();
  showRoutes();
  showMetrics();
}

function markPage(trouble) {
  if (!trouble) return;
  const [tone, verdict] = trouble.slow ? ["warning", "No recent answer"] : ["critical", "The service does not answer"];
  showBanner(tone, verdict, [trouble.message, trouble.since].filter(Boolean), []);
  document.title = verdict;
  byId("content").className = "stale";
}

byId("filter").addEventListener("input", showMetrics);
addEventListener("resize", showCharts);
poll(POLL_MS, load, markPage);
