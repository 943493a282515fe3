// SPDX-License-Identifier: Apache-2.0
// What the dashboards of a node and of a web service share.

export const DASH = "–";

export const byId = (id) => document.getElementById(id);

export function element(tag, className, ...children) {
  const made = document.createElement(tag);
  made.className = className;
  made.append(...children);
  return made;
}

export function svgElement(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

// This and fill leave unchanged content alone, so that text can be selected and is not announced again.
export function setText(id, text, className = "") {
  if (byId(id).textContent !== text) byId(id).textContent = text;
  byId(id).className = className;
}

function copyAttributes(old, wanted) {
  for (const name of old.getAttributeNames()) if (!wanted.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of wanted.attributes) {
    if (old.getAttribute(name) === value) continue;
    // The page's security policy forbids setting a style as an attribute.
    if (name === "style") old.style.cssText = value;
    else old.setAttribute(name, value);
  }
}

// Changes only the nodes that differ, so a selection or the focus survives a change next to it.
export function fill(parent, children) {
  const wanted = children.map((child) => (child instanceof Node ? child : new Text(child)));
  const isWanted = (old, from) => wanted.some((child, i) => i >= from && child.isEqualNode(old));
  wanted.forEach((child, i) => {
    while (parent.childNodes.length > wanted.length && !isWanted(parent.childNodes[i], i) &&
      isWanted(parent.childNodes[i + 1], i)) parent.childNodes[i].remove();
    const old = parent.childNodes[i];
    if (old?.isEqualNode(child)) return;
    if (!old || old.nodeName !== child.nodeName || isWanted(old, i + 1)) {
      parent.insertBefore(child, old ?? null);
    } else if (old instanceof Text) {
      old.data = child.data;
    } else {
      copyAttributes(old, child);
      fill(old, [...child.childNodes]);
    }
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

// ---- numbers ----

export function scaled(value, step, units) {
  if (value === null) return DASH;
  let unit = 0;
  for (; value >= step && unit < units.length - 1; unit++) value /= step;
  return `${value >= 100 ? Math.round(value) : Number(value.toPrecision(3))}${units[unit]}`;
}

export const count = (value) => (value === null ? DASH : value.toLocaleString("en-US"));
export const short = (value) => scaled(value, 1000, ["", "k", "M", "G"]);
export const bytes = (value) => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
export const micros = (value) => scaled(value, 1000, [" µs", " ms", " s"]);
export const clock = (time) => new Date(time).toLocaleTimeString("en-GB");
// The Swedish form is ISO 8601 in local time, such as 2026-03-09 14:05:00.
export const dated = (time) => new Date(time).toLocaleString("sv-SE");

export function age(seconds) {
  if (seconds === null) return DASH;
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"]]
    .find(([length]) => seconds >= 2 * length) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

export const badge = (tone, text) => element("span", `badge ${tone}`, text);

// ---- charts ----

export const HISTORY_MS = 300000;
// Samples that are more than so many intervals apart have a gap between them.
const GAP_INTERVALS = 2.5;

// The smallest of 1, 2 and 5 times a power of ten that is at least `value`.
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 5, 10].find((factor) => factor * power >= value);
}

export function showChart(id, samples, fields, format, intervalMs) {
  const chart = byId(id);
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
  const follows = (i, field) => i > 0 && shown[i - 1][field] !== null &&
    shown[i].time_ms - shown[i - 1].time_ms <= GAP_INTERVALS * intervalMs;
  fields.forEach((field, series) => {
    // A second without requests has no latency, and breaks the line. "h0" makes a lone point a dot.
    const d = shown.map((sample, i) => (sample[field] === null ? "" :
      `${follows(i, field) ? "L" : "M"}${x(sample.time_ms)} ${y(sample[field])}h0`));
    parts.push(svgElement("path", { class: `series-${series}`, d: d.join("") }));
  });
  chart.replaceChildren(...parts);
}

// ---- tables ----

export function showTable(id, columns, rows, toneOf = () => "") {
  const table = byId(id);
  fill(table.tHead.rows[0], Object.keys(columns).map((label) => element("th", "", label)));
  fill(table.tBodies[0], rows.map((row) => element("tr", toneOf(row),
    ...Object.entries(columns).map(([label, content]) => {
      const cell = element("td", "", ...content(row));
      cell.dataset.label = label;
      return cell;
    }))));
}

// ---- requests ----

// A node judges its cluster within about two seconds, even while other nodes hang.
export const SLOW_MS = 3000;
const TIMEOUT_MS = 10000;

export const sleep = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

// Returns the response with its whole body as `content`. Without a response, the error names the
// server, because browsers say only "Failed to fetch".
export async function request(url, { timeoutMs = TIMEOUT_MS, ...options } = {}) {
  try {
    const response = await fetch(url, { ...options, signal: AbortSignal.timeout(timeoutMs) });
    return Object.assign(response, { content: await response.text() });
  } catch (error) {
    const unreachable = error.name === "TypeError";
    const what = unreachable ? "cannot be reached" : `has not answered within ${timeoutMs / 1000} s`;
    throw Object.assign(new Error(`the server at ${new URL(url, location.href).host} ${what}`), { unreachable });
  }
}

// Keeps a panel up to date. `load` fetches and draws it. `mark` is called with null when the panel is
// current, and otherwise with the error, or with `{ slow: true }` while the answer is overdue. Either
// has a `message`, and `since` says how old the panel's content is. Each round waits for `ready`.
export async function poll(intervalMs, load, mark, ready = () => {}) {
  let [since, hasFailed] = [null, false];
  for (;;) {
    await ready();
    const interval = sleep(intervalMs);
    // A known reason says more than that the next attempt is slow too.
    const overdue = !hasFailed && setTimeout(() => mark({ slow: true, message: "waiting for an answer", since }), SLOW_MS);
    const error = await load().then(() => null, (thrown) => thrown);
    clearTimeout(overdue);
    hasFailed = error !== null;
    if (!error) since = `what is shown is from ${clock(Date.now())}`;
    mark(error && Object.assign(error, { since }));
    await interval;
  }
}
