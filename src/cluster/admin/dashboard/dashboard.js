// SPDX-License-Identifier: Apache-2.0
// Keeps the dashboard up to date. Each panel has a request of its own, so a request that hangs holds up
// no other panel, and each panel says when it is loading, old or failed.

import { ask, findCluster, shownBase } from "./api.js";
import { forgetKeys, openFailed, openKeys, openRows } from "./keys.js";
import { login, onDenied } from "./login.js";
import { forget, showCharts, showContended, showEvents, showMoves, showOverview, showSlow, state } from "./overview.js";
import { byId, clock, element, fill, poll, setText, sleep } from "./view.js";

const POLL_MS = 1000;
const WAIT_MS = 100;
const EVENT_COUNT = 50;
const VERDICTS = { ok: ["ok", "Healthy"], degraded: ["warning", "Degraded"], unavailable: ["critical", "Unavailable"] };

const showsCommands = (cluster) => cluster.is_store || cluster.is_typed;

async function until(condition) {
  while (!condition()) await sleep(WAIT_MS);
}

// ---- the verdict ----

function showBanner(tone, verdict, lines, tolerated) {
  byId("banner").className = tone;
  setText("verdict", verdict);
  setText("tolerance", tolerated ? `Any ${tolerated > 1 ? `${tolerated} nodes` : "one node"} can fail.` : "");
  fill(byId("problems"), lines);
  document.title = `${verdict} · Skein ${state.cluster?.name ?? ""}`;
}

const pointTo = (base) => element("li", "", "another node runs, but does not answer this page. Open ",
  Object.assign(element("a", "", base), { href: base }), ".");

async function loadCluster() {
  const { turn } = login;
  const { cluster, refusing, error } = await findCluster().catch((thrown) => ({ error: thrown }));
  // An answer or a refusal was meant for the previous user.
  if (turn !== login.turn) return loadCluster();
  if (error) throw error;
  Object.assign(state, { cluster, seenAt: Date.now() });
  const problems = cluster.problems.map(({ severity, message, fix }) => element("li", severity, fix ? `${message}. Fix: ${fix}.` : message));
  showBanner(...VERDICTS[cluster.health], [...problems, ...cluster.health === "unavailable" ? refusing.map(pointTo) : []],
    cluster.failures_tolerated);
  setText("name", cluster.name);
  setText("source", `as node ${cluster.node} sees it, at ${clock(state.seenAt)}`);
  const views = {
    "#overview": true, "#slow-log": showsCommands(cluster), "#keys": cluster.is_store, "#rows": cluster.is_typed,
    "#messages": cluster.members.some((node) => Number.isInteger(node.messages_waiting)),
  };
  for (const link of document.querySelectorAll("nav a")) link.hidden = !views[link.hash];
  byId("slow-hint").hidden = !cluster.is_store;
  byId("content").hidden = false;
  return showOverview();
}

function hideContent() {
  byId("content").hidden = true;
  forget();
  forgetKeys();
}

function markPage(trouble) {
  byId("content").classList.toggle("stale", Boolean(trouble));
  if (!trouble) return;
  if (trouble.denied) {
    hideContent();
    showBanner("warning", "Sign in", []);
    onDenied(trouble);
  } else if (trouble.isOwnNodeDown && trouble.refusing.length) {
    // The members answer only pages of nodes that they know, so continue with a member's own page.
    location.assign(trouble.refusing[0] + location.hash);
  } else {
    const lines = [trouble.message, trouble.since].filter(Boolean).map((line) => element("li", "", line));
    const verdict = trouble.slow ? "No recent answer" : trouble.status ? "No verdict" : "No node answers";
    showBanner(trouble.slow ? "warning" : "critical", verdict, [...lines, ...(trouble.refusing ?? []).map(pointTo)]);
  }
}

// ---- the other panels ----

// Keeps the elements with `data-source="name"` up to date. `load` returns new fields of the state.
// It pauses while the verdict is overdue, because a browser has only six connections to a node.
function follow(name, isWanted, load, draw) {
  const panels = document.querySelectorAll(`[data-source=${name}]`);
  const notes = [...panels].map((panel) => panel.querySelector("h2").insertAdjacentElement("afterend", element("p", "note", "Loading…")));
  const attempt = async () => {
    await until(() => state.cluster);
    const [base, { turn }] = [shownBase(), login];
    // An answer is not awaited once the page shows another node, or has another user.
    const isOutdated = () => shownBase() !== base || login.turn !== turn || !state.cluster;
    let isOver = false;
    const fields = await Promise.race([load(base), until(() => isOver || isOutdated())])
      .catch((error) => (isOutdated() ? null : Promise.reject(error))).finally(() => { isOver = true; });
    if (!fields || isOutdated()) return attempt();
    Object.assign(state, fields);
    return draw();
  };
  poll(POLL_MS, attempt, (trouble) => {
    for (const panel of panels) panel.classList.toggle("old", Boolean(trouble));
    for (const note of notes) {
      note.className = `note ${trouble?.slow ? "warning" : "critical"}`;
      note.textContent = trouble ? `Not up to date: ${[trouble.message, trouble.since].filter(Boolean).join("; ")}.` : "";
    }
  }, () => until(() => state.cluster && !byId("content").classList.contains("stale") && isWanted(state.cluster)));
}

// A cursor is valid only on the node that made it.
async function loadEvents(base) {
  const continues = state.eventsFrom?.base === base;
  const { events, cursor } = await ask(base, continues ? `events?after=${state.eventsFrom.cursor}` : `events?last=${EVENT_COUNT}`);
  return { events: [...continues ? state.events : [], ...events].slice(-EVENT_COUNT), eventsFrom: { base, cursor } };
}

const always = () => true;
const hasMap = (cluster) => cluster.partition_count !== 0;

const field = (name, path, pick) => async (base) => ({ [name]: pick(await ask(base, path)) });
const loadChange = field("change", "members", (members) => members.change);

follow("events", always, loadEvents, showEvents);
follow("history", always, field("samples", "cluster/history", (history) => history.samples), showCharts);
follow("map", hasMap, field("map", "partitions", (map) => map), showOverview);
follow("slow", showsCommands, field("slow", "slow-commands", (list) => list.commands), showSlow);
follow("contended", (cluster) => cluster.is_typed || (cluster.is_store && hasMap(cluster)),
  field("contended", "contended-keys", (list) => list.keys), showContended);
// Only a leader knows of a change of members.
follow("change", always, (base) => (state.cluster.leader ? loadChange(base) : { change: null }), showMoves);

// ---- the views ----

function showView() {
  const wanted = ["#slow-log", "#keys", "#rows", "#messages"].includes(location.hash) ? location.hash : "#overview";
  for (const link of document.querySelectorAll("nav a")) {
    link.ariaCurrent = link.hash === wanted ? "page" : null;
    byId(`${link.hash.slice(1)}-view`).hidden = link.hash !== wanted;
  }
  if (wanted === "#keys") openKeys();
  if (wanted === "#rows") openRows();
  if (wanted === "#messages") openFailed();
  if (wanted === "#overview") showCharts();
}

// What the previous user could see must not stay on the page.
login.onChange = () => {
  hideContent();
  showBanner("", "Connecting…", []);
  showView();
};
forget();
addEventListener("resize", showCharts);
addEventListener("hashchange", showView);
showView();
poll(POLL_MS, loadCluster, markPage, () => until(() => !login.isRequired));
