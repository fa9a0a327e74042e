// A registry of npm with one package.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";

import { folderWith } from "../claude/harness.js";

/** Serves version 1.0.0 of the package `name`, and returns `HOST:PORT`. In a sandbox, 127.0.0.1 is the sandbox itself. */
export async function startRegistry(t, name, code) {
  const manifest = { name, version: "1.0.0" };
  const folder = folderWith({ "package/package.json": manifest, "package/index.js": code });
  const archive = execFileSync("tar", ["-cz", "-C", folder, "package"]);
  const server = createServer(({ url, headers }, response) => {
    if (url.endsWith(".tgz")) return response.end(archive);
    const dist = { tarball: `http://${headers.host}/${name}/-/${name}-1.0.0.tgz` };
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify({ name, "dist-tags": { latest: "1.0.0" }, versions: { "1.0.0": { ...manifest, dist } } }));
  });
  await once(server.listen(0, "127.0.0.2"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `127.0.0.2:${server.address().port}`;
}
