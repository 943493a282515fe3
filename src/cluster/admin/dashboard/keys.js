// SPDX-License-Identifier: Apache-2.0
// The browsers of the store's keys and of a service's rows and failed messages. They ask only the node that
// served the page, because other members let a page do no more than an observer.
// Keys and values reach the page only as text nodes.

import { ask, otherBases, runs } from "./api.js";
import { offerLogin } from "./login.js";
import { DASH, SLOW_MS, age, badge, byId, bytes, count, element, fill, sleep } from "./view.js";

const TIMEOUT_MS = 30000;
const RETRY_MS = 2000;
const BINARY_BYTES_SHOWN = 128; // of an element, since each may take four characters
const TONES = { string: "plain", hash: "leader", list: "ok", set: "warning", zset: "forward", stream: "critical" };
const HEADINGS = {
  list: ["Index", "Element"], set: ["Member"], zset: ["Member", "Score"], hash: ["Field", "Value"],
  stream: ["ID", "Fields"],
};

// ---- bytes ----

const octets = (hex) => hex.match(/../g)?.map((pair) => parseInt(pair, 16)) ?? [];
const isPrintable = (byte) => byte >= 32 && byte < 127;
const pair = (byte) => byte.toString(16).padStart(2, "0");

// Escapes are set apart, so that they differ from text that looks like one. Characters that are
// invisible or turn the direction of writing are escaped too.
function inline(value) {
  const escape = (text) => element("span", "escape", text);
  const parts = value.text === null ?
    octets(value.hex).slice(0, BINARY_BYTES_SHOWN).map((byte) => (isPrintable(byte) ? String.fromCharCode(byte) : escape(`\\x${pair(byte)}`))) :
    value.text.split(/([\p{Cc}\u200b\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff])/u).map((part, i) => (i % 2 ?
      escape({ "\n": "\\n", "\r": "\\r", "\t": "\\t" }[part] ?? `\\u{${part.codePointAt(0).toString(16)}}`) : part));
  if (!value.bytes) parts.push(escape("(empty)"));
  if ((value.text === null ? parts.length : value.shown) < value.bytes) parts.push(escape(`… ${bytes(value.bytes)} in all`));
  return element("code", "", ...parts);
}

function hexDump(hex, offset) {
  const width = byId("value").parentNode.clientWidth < 580 ? 8 : 16;
  return hex.match(new RegExp(`.{1,${2 * width}}`, "g")).map(octets).map((line, i) => [
    (offset + width * i).toString(16).padStart(8, "0"), line.map(pair).join(" ").padEnd(3 * width - 1),
    line.map((byte) => (isPrintable(byte) ? String.fromCharCode(byte) : ".")).join(""),
  ].join("  ")).join("\n");
}

const size = (key) => (key.type === "string" ? bytes(key.size) : count(key.size));
const lifetime = (key) => (key.ttl_ms === null ? DASH : age(key.ttl_ms / 1000));

// ---- paging ----

// A search can take long, so only a node that does not even serve its files is given up early.
async function browse(path) {
  const answer = ask("", path, { timeoutMs: TIMEOUT_MS }).catch((error) => ({ error }));
  for (;;) {
    const page = await Promise.race([answer, sleep(SLOW_MS)]);
    if (page) return page;
    if (!await Promise.race([answer, runs("")])) return { error: new Error(`the server at ${location.host} does not answer`) };
  }
}

// The API words a refusal for programs, with the names of operations, headers and error codes.
function describeRefusal({ message }) {
  if (location.hash === "#rows") return "You may not browse rows. Sign in as an admin.";
  if (location.hash === "#messages") return "You may not list failed messages. Sign in as an admin.";
  if (message.includes("needs the role")) {
    return "You may not browse keys. Sign in as a user who may read them, or with an admin's token.";
  }
  const command = message.match(/^NOPERM .* run the '(\w+)' command/)?.[1].toUpperCase();
  if (command) return `You may not run ${command}, which this page needs. Sign in as a user who may.`;
  return message.startsWith("NOPERM") ? "You may not read these keys. Sign in as a user who may." : `${message}.`;
}

function explain(error) {
  if (error.denied) return [describeRefusal(error)];
  if (error.status < 500) return [error.message];
  const links = otherBases().flatMap((base) => [" ", Object.assign(element("a", "", base), { href: base + location.hash })]);
  return [`${error.message.replace(/^[A-Z]{4,} /, "")}. Trying again.`,
    ...links.length ? [" Keys and rows come only from the node that served the page, so you can also open another node's page:", ...links] : []];
}

// Cursors lead only forwards, so a pager remembers those of the pages before.
function pager(id, operation, show) {
  const [previous, next] = byId(`${id}-pager`).querySelectorAll("button");
  const view = byId(id).closest("#content > div");
  let [query, cursors, following, turn] = [{}, [], null, 0];
  function say(tone, ...words) {
    byId(`${id}-note`).className = `note ${tone}`;
    const hadFocus = byId(`${id}-note`).contains(document.activeElement);
    fill(byId(`${id}-note`), words);
    if (hadFocus && document.activeElement === document.body) view.querySelector("form button").focus();
  }
  // A button that is really disabled would lose the keyboard's focus.
  function offer(goesBack, goesOn) {
    previous.ariaDisabled = String(!goesBack);
    next.ariaDisabled = String(!goesOn);
  }
  async function load(wanted, isRetry) {
    const mine = ++turn;
    if (!isRetry) {
      offer(false, false);
      say("", "Loading…");
      byId(id).classList.add("stale");
    }
    const page = await browse(`${operation}?${new URLSearchParams({ ...query, ...(wanted.length && { cursor: wanted.at(-1) }) })}`);
    if (mine !== turn) return;
    [cursors, following] = [wanted, page.cursor];
    offer(cursors.length, following);
    if (cursors.length || following) byId(`${id}-pager`).hidden = false;
    byId(`${id}-page`).textContent = `page ${cursors.length + 1}`;
    Object.assign(byId(id), { hidden: Boolean(page.error), className: "sheet", scrollTop: 0 });
    if (!page.error) return say(page.missing_partitions?.length ? "warning" : "", show(page, query));
    say("critical", ...explain(page.error));
    if (page.error.denied && id !== "value") offerLogin();
    if (page.error.status < 500) return;
    sleep(RETRY_MS).then(() => mine === turn && !view.hidden && load(wanted, true));
  }
  previous.addEventListener("click", () => previous.ariaDisabled === "false" && load(cursors.slice(0, -1)));
  next.addEventListener("click", () => next.ariaDisabled === "false" && load([...cursors, following]));
  // The answer to the last query goes at once, so that it never stands under the new query's name.
  // Without a query, the pager shows only `hint`.
  return (newQuery, hint) => {
    [query, turn] = [newQuery, turn + 1];
    byId(id).replaceChildren();
    byId(id).hidden = byId(`${id}-pager`).hidden = true;
    return query ? load([]) : say("", hint);
  };
}

// ---- a value ----

function table(headings, rows) {
  return element("table", "", element("thead", "", element("tr", "", ...headings.map((text) => element("th", "", text)))),
    element("tbody", "", ...rows));
}

function valueRow(type, { cells, omitted }) {
  if (type !== "stream") return element("tr", "", ...cells.map((cell) => element("td", "", inline(cell))));
  const fields = cells.flatMap((cell, i) => (i % 2 ? [element("div", "", inline(cell), " = ", inline(cells[i + 1]))] : []));
  if (omitted) fields.push(element("div", "escape", `and ${count(omitted / 2)} more`));
  return element("tr", "", element("td", "", inline(cells[0])), element("td", "", ...fields));
}

const showValue = pager("value", "browse/value", ({ key, rows }) => {
  byId("value-name").replaceChildren(inline(key.name), " ", badge(TONES[key.type], key.type));
  const facts = [key.type === "string" ? size(key) : `${size(key)} element${key.size === 1 ? "" : "s"}`,
    key.ttl_ms === null ? "does not expire" : `expires in ${lifetime(key)}`];
  if (key.type !== "string") {
    byId("value").replaceChildren(table(HEADINGS[key.type], rows.map((row) => valueRow(key.type, row))));
    return facts.join(" · ");
  }
  const [offset, piece] = rows[0]?.cells ?? [{ text: "0" }, { text: "", shown: 0 }];
  const first = Number(offset.text);
  byId("value").replaceChildren(piece.text === null ? element("pre", "dump", hexDump(piece.hex, first)) :
    element("pre", "", piece.text));
  if (piece.shown < key.size) facts.push(`bytes ${count(first)} to ${count(first + piece.shown - 1)}`);
  return facts.join(" · ");
});

// ---- the keys ----

function keyRow(key, db) {
  const open = element("button", "link", inline(key.name));
  const row = element("tr", "", ...[open, badge(TONES[key.type], key.type), size(key), lifetime(key)]
    .map((content) => element("td", "", content)));
  open.disabled = key.id === null;
  if (key.id === null) open.title = "A key of over 2,048 bytes cannot be opened here.";
  open.addEventListener("click", () => {
    for (const other of row.parentNode.children) other.ariaCurrent = other === row ? "true" : null;
    byId("value-name").replaceChildren(inline(key.name));
    showValue({ db, id: key.id });
    byId("value-note").scrollIntoView({ block: "nearest" });
  });
  return row;
}

const showKeys = pager("key-list", "browse/keys", ({ keys, cursor, missing_partitions: missing = [] }, { db }) => {
  keys.sort((a, b) => (a.name.text ?? "").localeCompare(b.name.text ?? "", "en", { numeric: true }));
  byId("key-list").replaceChildren(table(["Key", "Type", "Size", "Expires in"], keys.map((key) => keyRow(key, db))));
  byId("key-list").hidden = !keys.length;
  if (missing.length) {
    const names = new Intl.ListFormat("en").format(missing.sort((a, b) => a - b).map(String));
    const gap = missing.length > 1 ? `Partitions ${names} do not answer, so their keys are missing.` :
      `Partition ${names} does not answer, so its keys are missing.`;
    return keys.length ? gap : `${gap} No other key ${cursor ? "has matched so far" : "matches"}.`;
  }
  if (keys.length) return "";
  return cursor ? "No key has matched so far. The next page searches on." : "No keys match.";
});

function closeValue() {
  byId("value-name").textContent = "Value";
  showValue(null, "Choose a key.");
}

// ---- a typed service's rows ----

const cell = (text) => element("td", "", element("code", "", text));

const showRows = pager("row-list", "browse/rows", ({ rows, skips }) => {
  byId("row-list").replaceChildren(table(["Key", "Value"], rows.map(({ key, value }) => element("tr", "", cell(key), cell(value)))));
  byId("row-list").hidden = !rows.length;
  if (skips) return "The next page omits further rows whose keys begin like the last one.";
  if (rows.some((row) => row.cut)) return "Long values are cut. The command skein rows with --limit 1 shows more of one.";
  return rows.length ? "" : "No rows match.";
});

// Without the list of tables, the request for rows fails alike, and the pager explains that.
export async function openRows() {
  const { table: select, key } = byId("row-search").elements;
  if (!select.length) {
    const { tables = [], error } = await browse("browse/tables");
    select.replaceChildren(...tables.map((one) => new Option(`${one.name} [${one.key.join(", ")}]`, one.name)));
    if (!tables.length && !error) return showRows(null, "This service has no tables.");
    if (error && !(error.status < 500)) {
      sleep(RETRY_MS).then(() => location.hash === "#rows" && openRows());
      return showRows(null, explain(error)[0]);
    }
  }
  return showRows({ table: select.value || "unknown", key: key.value });
}

// ---- a service's failed messages ----

const showFailed = pager("failed-list", "outbox/messages", ({ messages }, { waiting }) => {
  byId("failed-list").replaceChildren(table(["ID", "Sent", "Key", "Handler", "Reason", "Data"], messages.map((one) => element("tr", "",
    ...[one.id, new Date(one.sent_ms).toLocaleString(), one.key, one.handler ?? DASH, one.reason, one.data].map(cell)))));
  byId("failed-list").hidden = !messages.length;
  if (messages.some((one) => one.holds)) return "A failed message of an export holds up the later ones of its key.";
  if (messages.length) return "";
  return waiting === "true" ? "No message waits for a handler." : "No message has failed.";
});

export const openFailed = () => showFailed({ waiting: byId("failed-search").elements.waiting.value });

// The pattern goes too, because it may be the name of a key.
export function forgetKeys() {
  byId("search").reset();
  closeValue();
  showKeys(null, "");
  byId("row-search").reset();
  byId("row-search").elements.table.replaceChildren();
  showRows(null, "");
  showFailed(null, "");
}

export function openKeys() {
  closeValue();
  return showKeys(Object.fromEntries([...new FormData(byId("search"))].filter(([, value]) => value)));
}

byId("search").elements.db.append(...Array.from({ length: 16 }, (_, db) => new Option(`db ${db}`, db)));
byId("search").elements.type.append(...Object.keys(TONES).map((type) => new Option(type)));
for (const select of byId("search").querySelectorAll("select")) select.addEventListener("change", openKeys);
byId("row-search").elements.table.addEventListener("change", openRows);
byId("failed-search").elements.waiting.addEventListener("change", openFailed);
for (const [id, open] of [["search", openKeys], ["row-search", openRows], ["failed-search", openFailed]]) {
  byId(id).addEventListener("submit", (event) => {
    event.preventDefault();
    open();
  });
}
