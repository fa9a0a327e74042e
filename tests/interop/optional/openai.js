// A stand-in for the Responses API of OpenAI.

import { createServer } from "node:http";
import { json as readJson } from "node:stream/consumers";

import { USAGE } from "../claude/api.js";
import { HOST, listen } from "../servers.js";

/** `answer` receives the body of each request, and returns `{ text }` or `{ tool, input }`. */
export async function startOpenAiApi(t, answer) {
  const requests = [];
  const server = createServer(async (request, response) => {
    const body = await readJson(request).catch(() => undefined);
    if (!body) return response.destroy();
    const id = requests.push({ body });
    const { text, tool, input } = answer(body);
    const item = tool
      ? { type: "function_call", call_id: `call_${id}`, name: tool, arguments: JSON.stringify(input) }
      : { type: "message", id: `msg_${id}`, role: "assistant", content: [{ type: "output_text", text }] };
    const usage = { input_tokens: USAGE.input, output_tokens: USAGE.output, total_tokens: USAGE.input + USAGE.output };
    const deltas = [
      ["response.output_item.added", { output_index: 0, item: { ...item, content: [] } }],
      ["response.output_text.delta", { item_id: item.id, output_index: 0, content_index: 0, delta: text }],
    ];
    const events = [
      ["response.created", { response: { id: `resp_${id}`, model: body.model } }],
      ...(tool ? [] : deltas),
      ["response.output_item.done", { output_index: 0, item }],
      ["response.completed", { response: { id: `resp_${id}`, model: body.model, usage } }],
    ];
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.end(events.map(([type, data]) => `event: ${type}\ndata: ${JSON.stringify({ type, ...data })}\n\n`).join(""));
  });
  const url = `http://${HOST}:${await listen(server)}/v1`;
  t.after(() => server.close().closeAllConnections());
  return { url, requests };
}
