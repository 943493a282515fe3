// SPDX-License-Identifier: Apache-2.0
// Requests to the management API, and the choice of the node that the page shows. A `base` is the URL
// of a node's dashboard, or "" for the node that served the page.

import { SLOW_MS, request, sleep } from "./view.js";

const PROBE_MS = 2000;

const known = {
  base: "", // the node that is shown
  id: null, // of its cluster
  serves: true, // its last verdict was not "unavailable"
  isLost: false, // no node answered in the last round
  urls: new Map(), // of the members, by their numbers
};

export const shownBase = () => known.base;
export const otherBases = () => [...known.urls.values()].filter((url) => url !== `${location.origin}/`);

// A failure that the node has reported has a `status`.
export async function ask(base, path, { timeoutMs, authorization = sessionStorage.getItem("authorization") } = {}) {
  const response = await request(`${base}api/v1/${path}`,
    { timeoutMs, headers: authorization ? { Authorization: authorization } : {} });
  const { status } = response;
  const isJson = response.headers.get("Content-Type")?.startsWith("application/json");
  const result = isJson ? JSON.parse(response.content) : { message: `the answer has the status ${status} and is not a node's` };
  if (response.ok && isJson) return result;
  throw Object.assign(new Error(result.message), { status, denied: [401, 403].includes(status) });
}

// Whether anything answers there. Unlike the API, a file can be fetched by a page of any origin.
export const runs = (base, timeoutMs) => request(`${base}icon.svg`, { mode: "no-cors", timeoutMs })
  .then((response) => response.ok || response.type === "opaque", () => false);

// Only a member of that cluster lets a page of any origin read this answer.
const isMember = (base) => request(`${base}icon.svg?cluster=${known.id}`).then((response) => response.ok, () => false);

async function askForView(base) {
  try {
    const cluster = await ask(base, "cluster");
    // Only the page's own node may begin a new cluster, as after a recovery.
    if (base && cluster.id !== known.id) throw new Error(`${base} belongs to another cluster`);
    return { base, cluster };
  } catch (error) {
    return { base, error };
  }
}

// The probe keeps a node that hangs from delaying every round, but a slow node is better than none.
//
// A member refuses the page's origin once it has forgotten the page's node, because that node was
// removed or was down when the member started. The browser then reports a failure of the network.
async function probeAndAsk(base, pending) {
  const answer = await pending;
  if (answer && !answer.error?.unreachable) return answer;
  if (!await runs(base, known.isLost ? undefined : PROBE_MS)) return { base, isDown: true };
  const again = await askForView(base);
  return { ...again, refusesOrigin: base && again.error?.unreachable && await isMember(base) };
}

const serves = (answer) => Boolean(answer?.cluster) && answer.cluster.health !== "unavailable";

// Returns every node's answer, or only the first one that finds the cluster available.
function askAll(pending) {
  const asked = [...new Set([known.base, "", ...otherBases()])].map((base) => probeAndAsk(base, base === known.base ? pending : null));
  return new Promise((resolve) => {
    for (const one of asked) one.then((answer) => serves(answer) && resolve([answer]));
    Promise.all(asked).then(resolve);
  });
}

// A node that is cut off reaches fewer nodes than one in the majority does.
const reach = ({ cluster }) => cluster.members.filter((node) => node.reachable && node.state !== "unknown").length;

function adopt({ base, cluster }) {
  const isLocal = (host) => /^(localhost|127\.|\[::1\])/.test(host);
  // A node that has restarted does not know the URLs of members that are down, but the page still does.
  const urls = cluster.members.map(({ node, url }) => [node, url ? `${url}/` : known.urls.get(node)])
    // A member's loopback address is somebody else's port unless the page came from loopback too.
    .filter(([, url]) => url && (isLocal(location.hostname) || !isLocal(new URL(url).hostname)));
  Object.assign(known, { base, id: cluster.id, serves: cluster.health !== "unavailable", urls: new Map(urls) });
}

// Returns the best `cluster` that any node describes, with the members that run but do not answer this
// page as `refusing`. Only the shown node is asked as long as it finds the cluster available.
export async function findCluster() {
  const pending = askForView(known.base);
  const first = known.serves && !known.isLost ? await Promise.race([pending, sleep(SLOW_MS)]) : null;
  const answers = serves(first) || first?.error?.denied ? [first] : await askAll(pending);
  const refusing = answers.filter((answer) => answer.refusesOrigin).map((answer) => answer.base);
  const [best] = answers.filter((answer) => answer.cluster).sort((a, b) => reach(b) - reach(a));
  known.isLost = !best;
  if (best) {
    adopt(best);
    return { cluster: best.cluster, refusing };
  }
  const errors = answers.map((answer) => answer.error).filter((error) => error && !error.unreachable);
  const denial = errors.find((error) => error.denied);
  if (denial) throw denial;
  const absent = answers.filter((answer) => answer.isDown || answer.error.unreachable).map(({ base }) => new URL(base || location.href).host);
  const causes = [...errors.map((error) => error.message), ...absent.length ? [`nothing answers at ${absent.join(", ")}`] : []];
  throw Object.assign(new Error([...new Set(causes)].join("; ")), {
    refusing,
    status: errors.find((error) => error.status)?.status,
    isOwnNodeDown: answers.some(({ base, isDown }) => !base && isDown),
  });
}

// Asks the shown node, and then the others as long as they fail without a verdict on the request.
export async function askAny(path, options) {
  let failure;
  for (const base of new Set([known.base, "", ...otherBases()])) {
    try {
      return await ask(base, path, options);
    } catch (error) {
      if (error.status < 500) throw error;
      failure ??= error;
    }
  }
  throw failure;
}
