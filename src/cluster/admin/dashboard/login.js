// SPDX-License-Identifier: Apache-2.0
// Signing in with a token or a password. Credentials are kept only once a node has accepted them, and
// only for the life of the tab.

import { askAny } from "./api.js";
import { byId, setText } from "./view.js";

const form = byId("login");

// While the page may see nothing, it asks for nothing, because each refusal is counted.
// `turn` counts the changes of user.
export const login = { isRequired: false, turn: 0, onChange: () => {} };

// Gives the keyboard's focus to the first control that is shown, if its holder has just been hidden.
function keepFocus() {
  const isShown = (control) => control !== document.body && !control.closest("[hidden]");
  if (!isShown(document.activeElement)) ["user", "sign-out", "sign-in"].map(byId).find(isShown)?.focus();
}

function show(isOpen, reason = "") {
  const who = sessionStorage.getItem("who");
  setText("who", who ? `Signed in as ${who}` : "");
  setText("login-note", reason, "note critical");
  form.hidden = !isOpen;
  byId("cancel").hidden = login.isRequired;
  byId("sign-in").hidden = isOpen || Boolean(who);
  byId("sign-out").hidden = !who;
}

function change(reason) {
  Object.assign(login, { isRequired: false, turn: login.turn + 1 });
  login.onChange();
  show(Boolean(reason), reason);
  keepFocus();
}

function signOut(reason) {
  sessionStorage.clear();
  change(reason);
}

export function offerLogin() {
  if (!form.hidden) return;
  show(true);
  keepFocus();
}

// Credentials that have stopped working are dropped, so that the page shows what anybody may see.
export function onDenied(error) {
  if (sessionStorage.getItem("who")) return signOut(`You were signed out, because ${error.message}.`);
  login.isRequired = true;
  show(true, byId("login-note").textContent);
  return keepFocus();
}

const isToken = (secret) => secret.trim().startsWith("skein1.");

function authorizationOf(user, secret) {
  if (!user && isToken(secret)) return `Bearer ${secret.replace(/[^\x21-\x7e]/g, "")}`;
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user || "default"}:${secret}`)))}`;
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const [user, secret] = [byId("user").value.trim(), byId("token").value];
  const authorization = authorizationOf(user, secret);
  setText("login-note", "Signing in…", "note");
  try {
    const { name, role } = await askAny("access/self", { authorization });
    // The API says "user:NAME" or "token:NAME:ID".
    const who = name.replace(/^user:/, "").replace(/^token:(.*):\w+$/, "the token $1");
    if (role === "none") throw new Error(`${who} has no role for managing the cluster`);
    sessionStorage.setItem("authorization", authorization);
    sessionStorage.setItem("who", `${who} (${role})`);
    form.reset();
    change();
    byId("sign-out").focus();
  } catch (error) {
    if (form.hidden) return;
    const isMixedUp = error.denied && user && isToken(secret);
    show(true, isMixedUp ? "A token needs no user name. Leave the field User empty, and sign in again." :
      `Signing in failed, because ${error.message}.`);
    const field = byId(isMixedUp ? "user" : "token");
    field.focus();
    field.select();
  }
});
byId("sign-in").addEventListener("click", () => {
  show(true);
  byId("user").focus();
});
byId("cancel").addEventListener("click", () => {
  form.reset();
  show(false);
  byId("sign-in").focus();
});
byId("sign-out").addEventListener("click", () => signOut());
show(false);
