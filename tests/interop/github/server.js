// The HTTP server under the doubles of GitHub and GitLab. It records requests, and lets a test disturb them.

import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { HOST, listen } from "../servers.js";

/**
 * Serves `handle(request)`, which returns `{ status, body, headers }`.
 * A test can set `intercept(request, handle)` to answer in its place. The answer `null` breaks the connection.
 */
export async function serve(t, basePath, handle) {
  const double = { requests: [], intercept: undefined };
  const server = createServer(async (incoming, outgoing) => {
    const { pathname, searchParams } = new URL(incoming.url, `http://${HOST}`);
    const received = await text(incoming);
    const request = {
      method: incoming.method,
      path: pathname.startsWith(basePath) ? pathname.slice(basePath.length) : "",
      query: searchParams,
      headers: incoming.headers,
      body: received === "" ? undefined : JSON.parse(received),
      at: performance.now(),
    };
    double.requests.push(request);
    const answer = await (double.intercept ? double.intercept(request, handle) : handle(request));
    if (answer === null) return outgoing.destroy();
    request.status = answer.status;
    outgoing.writeHead(answer.status, { "content-type": "application/json", ...answer.headers });
    outgoing.end(JSON.stringify(answer.body));
  });
  double.url = `http://${HOST}:${await listen(server)}${basePath}`;
  t.after(() => server.close().closeAllConnections());
  return double;
}

export const refusal = (status, message, headers) => ({ status, headers, body: { message } });
