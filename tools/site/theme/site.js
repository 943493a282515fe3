// SPDX-License-Identifier: Apache-2.0
// The menu, and a search in the index of MkDocs. The search of MkDocs itself needs a web server,
// and reads a flag such as --join as "without join".
"use strict";

const RESULT_COUNT_MAX = 40;
const base = document.documentElement.dataset.base.replace(/\/?$/, "/");
const [menu, query, results, article] =
    ["#menu", "#query", "#results", "article"].map(name => document.querySelector(name));

function element(tag, properties) {
  return Object.assign(document.createElement(tag), properties);
}

function showMenu(isOpen) {
  document.body.classList.toggle("menu-open", isOpen);
  menu.setAttribute("aria-expanded", isOpen);
}

// Every word must occur. Titles count most, and the manual comes before reference and design chapters.
function score(section, words) {
  const title = section.title.toLowerCase();
  const text = `${section.page} ${section.text}`.toLowerCase();
  let total = title.split(", ").includes(query.value.trim().toLowerCase()) ? 30 : 0;
  for (const word of words) {
    const count = text.split(word).length - 1;
    if (count === 0 && !title.includes(word))
      return 0;
    total += Math.log2(1 + count) + (title.includes(word) ? 5 : 0);
    total += section.page.toLowerCase().includes(word) ? 3 : 0;
  }
  return /^docs\/(?!design|man)/.test(section.location) ? 3 * total : total;
}

function search() {
  // Without its ending, "restoring" also finds "restore".
  const words = (query.value.toLowerCase().match(/\S+/g) ?? [])
      .map(word => word.replace(/^([a-z]{4,}?)(ing|es|ed|e|s)$/, "$1"));
  results.hidden = words.length === 0;
  article.hidden = !results.hidden;
  if (results.hidden || !window.searchIndex)
    return;
  const found = window.searchIndex.map(section => ({...section, score: score(section, words)}))
      .filter(section => section.score > 0).sort((a, b) => b.score - a.score);
  results.replaceChildren(element("h1", {textContent: `Results: ${found.length}`}));
  for (const {location, page, title, text} of found.slice(0, RESULT_COUNT_MAX)) {
    const start = text.lastIndexOf(" ", text.toLowerCase().indexOf(words[0]) - 60) + 1;
    const name = page === title ? title : `${page}: ${title}`;
    results.append(element("a", {href: base + location, textContent: name}),
                   element("p", {textContent: text.slice(start, start + 220) + "…"}));
  }
  showMenu(false);
  scrollTo(0, 0);
}

menu.addEventListener("click", () => showMenu(!document.body.classList.contains("menu-open")));
query.addEventListener("input", search);
query.addEventListener("input", () => {
  document.head.append(element("script", {src: base + "search/sections.js", onload: search}));
}, {once: true});
// A link may lead to this page, which the results hide.
document.addEventListener("click", event => {
  if (event.target.closest("a")?.pathname === location.pathname) {
    query.value = "";
    search();
  }
});
