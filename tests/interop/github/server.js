// The HTTP server under the doubles of GitHub and GitLab. It records requests, and lets a test disturb them.

import assert from "node:assert/strict";
import { createServer, request as send } from "node:http";
import { buffer } from "node:stream/consumers";

import { HOST, listen } from "../servers.js";
import { followFork } from "./forks.js";
import { advertisement, refusedPush } from "./pushes.js";

/**
 * Serves `handle(request)`, which returns `{ status, body, headers }`.
 * A test can set `intercept(request, handle)` to answer in its place. The answer `null` breaks the connection.
 * `interceptPush(bytes, receive)` does the same for a push.
 * It can also set `repository`, which the double then serves. While `staleRefs` is set, git lists those refs instead.
 * `lagMs` is the time that the API needs for a new commit or pull request. It starts at the first call about it.
 * With `Infinity`, the lag lasts until the test sets 0. While `isReadOnly` is set, the token may not push.
 */
export async function serve(t, basePath, handle) {
  const double = { requests: [], refusedGitCalls: 0, intercept: undefined, lagMs: 0 };
  const firstCalls = new Map();
  double.isLate = (subject) => {
    if (!firstCalls.has(subject)) firstCalls.set(subject, { at: performance.now(), lags: double.lagMs > 0 });
    const { at, lags } = firstCalls.get(subject);
    return lags && performance.now() < at + double.lagMs;
  };
  const server = createServer(async (incoming, outgoing) => {
    const url = new URL(incoming.url, double.url);
    const { pathname, searchParams } = url;
    const received = await buffer(incoming);
    // A numbered name is a copy of the repository.
    const service = ["upload-pack", "receive-pack"].find(
      (name) => pathname.replace(/-\d+\.git\//, ".git/") === `/${double.repository?.name}.git/git-${name}`,
    );
    const ofFork = ["upload-pack", "receive-pack"].find((name) => pathname === `/${double.fork?.name}.git/git-${name}`);
    if (ofFork) {
      const answer = double.fork.serve(ofFork, received, incoming.headers["git-protocol"]);
      followFork(double);
      return outgoing.writeHead(200, { "content-type": `application/x-git-${ofFork}-result` }).end(answer);
    }
    const isAdvertisement = incoming.url === `/${double.repository?.name}.git/info/refs?service=git-receive-pack`;
    const isGreeting = incoming.url === `/${double.repository?.name}.git/info/refs?service=git-upload-pack`;
    if (service || isAdvertisement || isGreeting) {
      const { authorization = "", "git-protocol": protocol } = incoming.headers;
      const token = atob(authorization.replace("Basic ", "")).split(":").at(-1);
      if (token !== double.token && !double.state?.tokens.has(token)) {
        double.refusedGitCalls++;
        return outgoing.writeHead(401).end();
      }
      if (isGreeting) {
        outgoing.writeHead(200, { "content-type": "application/x-git-upload-pack-advertisement" });
        return outgoing.end("000eversion 2\n000cls-refs\n0012fetch=shallow\n0000");
      }
      if (double.isReadOnly && service !== "upload-pack") return outgoing.writeHead(403).end();
      if (isAdvertisement) {
        outgoing.writeHead(200, { "content-type": "application/x-git-receive-pack-advertisement" });
        return outgoing.end(advertisement(double.repository));
      }
      outgoing.writeHead(200, { "content-type": `application/x-git-${service}-result` });
      const refused = service === "receive-pack" && refusedPush(double, received);
      if (refused) return outgoing.end(refused);
      const isStale = double.staleRefs && received.includes("command=ls-refs");
      const receive = () => (isStale ? double.staleRefs : double.repository.serve(service, received, protocol));
      const report = service === "receive-pack" && double.interceptPush ? double.interceptPush(received, receive) : receive();
      return report === null ? outgoing.destroy() : outgoing.end(report);
    }
    const request = {
      method: incoming.method,
      path: pathname.startsWith(basePath) ? pathname.slice(basePath.length) : "",
      url,
      pathname,
      query: searchParams,
      headers: incoming.headers,
      body: received.length === 0 ? undefined : parse(received, incoming.headers["content-type"]),
      at: performance.now(),
    };
    double.requests.push(request);
    const answer = await (double.intercept ? double.intercept(request, handle) : handle(request));
    if (answer === null) return outgoing.destroy();
    request.status = answer.status;
    outgoing.writeHead(answer.status, { "content-type": "application/json", ...answer.headers });
    outgoing.end(Buffer.isBuffer(answer.body) ? answer.body : JSON.stringify(answer.body));
  });
  // After a long call of git, Node would close an idle connection although its next request has arrived.
  server.keepAliveTimeout = 0;
  double.url = `http://${HOST}:${await listen(server)}${basePath}`;
  t.after(() => server.close().closeAllConnections());
  return double;
}

const parse = (body, type) =>
  type === "application/x-www-form-urlencoded" ? Object.fromEntries(new URLSearchParams(String(body))) : JSON.parse(body);

/** Matches a route such as `GET /repos/{owner}`. Only `{path}` may have slashes. */
export const patternOf = (route) =>
  new RegExp(`^${route.replace("{path}", "(?<path>.+)").replaceAll(/\{(\w+)\}/g, "(?<$1>[^/]+)")}$`);

/** Sends a delivery on a new connection, as the hosts do, and fails unless it is accepted. */
export async function post(url, body, headers) {
  const options = { method: "POST", agent: false, headers: { "content-type": "application/json", ...headers } };
  const response = await new Promise((resolve, reject) => send(url, options, resolve).on("error", reject).end(body));
  assert.ok(response.statusCode < 300, String(await buffer(response)));
}

export const refusal = (status, message, headers) => ({ status, headers, body: { message } });
