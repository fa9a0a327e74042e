// Stands between Gitea and a cluster, so that a test can delay, repeat and lose deliveries.

import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { eventually } from "../cluster.js";
import { HOST, listen } from "../servers.js";

/** Pass `flags` to `orc repo add`. While `isHolding` is set, a delivery arrives only by its `send`. */
export async function startCourier(t, cluster) {
  const deliveries = [];
  const courier = {
    isHolding: false,
    /** Waits for the delivery of a push. */
    deliveryOf: (sha) => eventually(`Gitea delivers ${sha}`, () => deliveries.findLast(({ after }) => after === sha)),
    /** Waits for the delivery of an issue's label. */
    labelOf: (issue) =>
      eventually(`Gitea delivers a label of #${issue}`, () =>
        deliveries.findLast(({ action, number }) => action === "label_updated" && number === issue),
      ),
  };
  const server = createServer(async (request, response) => {
    try {
      const body = await text(request);
      const headers = Object.fromEntries(Object.entries(request.headers).filter(([name]) => /^(x|linear)-/.test(name)));
      const send = (sent = body) => cluster.request("POST", request.url.replace("/api/v1", ""), sent, headers);
      const { after, action, number } = JSON.parse(body);
      deliveries.push({ after, action, number, body, send });
      response.statusCode = courier.isHolding ? 502 : (await send()).status;
    } catch {
      response.statusCode = 502;
    }
    response.end();
  });
  courier.flags = [`--hook-base=http://${HOST}:${await listen(server)}`];
  t.after(() => server.close().closeAllConnections());
  return courier;
}
