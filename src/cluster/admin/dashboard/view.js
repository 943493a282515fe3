// SPDX-License-Identifier: Apache-2.0
// What the views of the dashboard share.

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

export function setText(id, text, className = "") {
  Object.assign(byId(id), { textContent: text, className });
}

// Leaves unchanged content alone, so that text can be selected and is not announced again.
export function fill(parent, children) {
  const same = parent.children.length === children.length &&
    children.every((child, i) => child.isEqualNode(parent.children[i]));
  if (!same) parent.replaceChildren(...children);
}

// ---- numbers ----

export function scaled(value, step, units) {
  if (value === null) return DASH;
  let unit = 0;
  for (; value >= step && unit < units.length - 1; unit++) value /= step;
  return `${value >= 100 ? Math.round(value) : Number(value.toPrecision(3))}${units[unit]}`;
}

export const count = (value) => (value === null ? DASH : value.toLocaleString("en-US"));
export const short = (value) => scaled(value, 1000, ["", "k", "M"]);
export const bytes = (value) => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
export const micros = (value) => scaled(value, 1000, [" µs", " ms", " s"]);
export const clock = (time) => new Date(time).toLocaleTimeString("en-GB");

export function age(seconds) {
  if (seconds === null) return DASH;
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"]]
    .find(([length]) => seconds >= 2 * length) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

export const badge = (tone, text) => element("span", `badge ${tone}`, text);

// ---- tables and requests ----

export function showTable(id, columns, rows, isWell = () => true) {
  const table = byId(id);
  fill(table.tHead.rows[0], Object.keys(columns).map((label) => element("th", "", label)));
  fill(table.tBodies[0], rows.map((row) => element("tr", isWell(row) ? "" : "critical",
    ...Object.entries(columns).map(([label, content]) => {
      const cell = element("td", "", ...content(row));
      cell.dataset.label = label;
      return cell;
    }))));
}

export async function ask(base, path, timeoutMs = 3000) {
  const token = sessionStorage.getItem("token");
  const response = await fetch(`${base}api/v1/${path}`, {
    headers: token ? { Authorization: `Bearer ${token}` } : {},
    signal: AbortSignal.timeout(timeoutMs),
  });
  const result = await response.json();
  if (response.ok) return result;
  throw Object.assign(new Error(result.message), { denied: [401, 403].includes(response.status) });
}
