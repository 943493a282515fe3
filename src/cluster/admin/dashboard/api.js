// SPDX-License-Identifier: Apache-2.0
// Requests to the management API, and the choice of the node that the page shows. A `base` is the URL
// of a node's dashboard, or "" for the node that served the page.

import { SLOW_MS, request, sleep } from "./view.js";

const PROBE_MS = 2000;

const known = {
  base: "", // the node that is shown
  id: null, // of its cluster
  serves: true, // its last verdict was not "unavailable"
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
export const runs = (base) => request(`${base}icon.svg`, { mode: "no-cors", timeoutMs: PROBE_MS })
  .then((response) => response.ok || response.type === "opaque", () => false);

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

// A member refuses the page's origin once it has forgotten the page's node, because that node was
// removed or was down when the member started. The browser then reports a failure of the network.
async function probeAndAsk(base, pending) {
  if (!await runs(base)) return { base, isDown: true };
  let answer = await pending;
  if (!answer || answer.error?.unreachable) answer = await askForView(base);
  return { ...answer, refusesOrigin: base && answer.error?.unreachable && await runs(base) };
}

// A node that is cut off reaches fewer nodes than one in the majority does.
const reach = ({ cluster }) => (cluster.health === "unavailable" ? 0 : 1000) +
  cluster.members.filter((node) => node.reachable && node.state !== "unknown").length;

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
  const first = known.serves && await Promise.race([pending, sleep(SLOW_MS)]);
  const suffices = first && (first.error?.denied || (first.cluster && first.cluster.health !== "unavailable"));
  const answers = suffices ? [first] : await Promise.all([...new Set([known.base, "", ...otherBases()])]
    .map((base) => probeAndAsk(base, base === known.base ? pending : null)));
  const refusing = answers.filter((answer) => answer.refusesOrigin).map((answer) => answer.base);
  const [best] = answers.filter((answer) => answer.cluster).sort((a, b) => reach(b) - reach(a));
  if (best) {
    adopt(best);
    return { cluster: best.cluster, refusing };
  }
  if (!suffices) known.serves = false;
  const errors = answers.map((answer) => answer.error).filter((error) => error && !error.unreachable);
  const hosts = answers.map(({ base }) => new URL(base || location.href).host);
  throw Object.assign(errors.find((error) => error.denied) ?? errors[0] ?? new Error(`nothing answers at ${hosts.join(", ")}`),
    { refusing, isOwnNodeDown: answers.some(({ base, isDown }) => !base && isDown) });
}
