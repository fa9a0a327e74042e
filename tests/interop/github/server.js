// The HTTP server under the doubles of GitHub and GitLab. It records requests, and lets a test disturb them.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";

import { HOST, listen } from "../servers.js";

/**
 * Serves `handle(request)`, which returns `{ status, body, headers }`.
 * A test can set `intercept(request, handle)` to answer in its place. The answer `null` breaks the connection.
 * It can also set `repository`, which the double then serves. While `staleRefs` is set, git lists those refs instead.
 */
export async function serve(t, basePath, handle) {
  const double = { requests: [], refusedGitCalls: 0, intercept: undefined };
  const server = createServer(async (incoming, outgoing) => {
    const { pathname, searchParams } = new URL(incoming.url, `http://${HOST}`);
    const received = await buffer(incoming);
    // A numbered name is a copy of the repository.
    const service = ["upload-pack", "receive-pack"].find(
      (name) => pathname.replace(/-\d+\.git\//, ".git/") === `/${double.repository?.name}.git/git-${name}`,
    );
    if (service) {
      const { authorization = "", "git-protocol": protocol } = incoming.headers;
      const token = atob(authorization.replace("Basic ", "")).split(":").at(-1);
      if (token !== double.token && !double.state?.tokens.has(token)) {
        double.refusedGitCalls++;
        return outgoing.writeHead(401).end();
      }
      outgoing.writeHead(200, { "content-type": `application/x-git-${service}-result` });
      const isStale = double.staleRefs && received.includes("command=ls-refs");
      return outgoing.end(isStale ? double.staleRefs : double.repository.serve(service, received, protocol));
    }
    const request = {
      method: incoming.method,
      path: pathname.startsWith(basePath) ? pathname.slice(basePath.length) : "",
      pathname,
      query: searchParams,
      headers: incoming.headers,
      body: received.length === 0 ? undefined : JSON.parse(received),
      at: performance.now(),
    };
    double.requests.push(request);
    const answer = await (double.intercept ? double.intercept(request, handle) : handle(request));
    if (answer === null) return outgoing.destroy();
    request.status = answer.status;
    outgoing.writeHead(answer.status, { "content-type": "application/json", ...answer.headers });
    outgoing.end(Buffer.isBuffer(answer.body) ? answer.body : JSON.stringify(answer.body));
  });
  double.url = `http://${HOST}:${await listen(server)}${basePath}`;
  t.after(() => server.close().closeAllConnections());
  return double;
}

/** Matches a route such as `GET /repos/{owner}`. Only `{path}` may have slashes. */
export const patternOf = (route) =>
  new RegExp(`^${route.replace("{path}", "(?<path>.+)").replaceAll(/\{(\w+)\}/g, "(?<$1>[^/]+)")}$`);

/** Answers with one item of a short list, however many the caller asks for, so that it has to follow the pages. */
export function page(items, query) {
  const [number, size] = [Number(query.get("page")), items.length > 1000 ? 100 : 1];
  const headers = number * size < items.length ? { link: `<?page=${number + 1}>; rel="next"` } : {};
  return { status: 200, headers, body: items.slice((number - 1) * size, number * size) };
}

/** Sends a delivery, and fails unless it is accepted. */
export async function post(url, body, headers) {
  const response = await fetch(url, {
    method: "POST",
    body,
    headers: { "content-type": "application/json", ...headers },
  });
  assert.ok(response.ok, await response.text());
}

export const refusal = (status, message, headers) => ({ status, headers, body: { message } });
