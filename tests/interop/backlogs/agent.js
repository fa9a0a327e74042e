// The program of the provider `scripted`. It sends its prompt and its folder to the test, and does what the test answers.

import { readdirSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { json, text } from "node:stream/consumers";

const body = JSON.stringify({ prompt: await text(process.stdin), folder: readdirSync(".") });
const answer = await json(await new Promise((resolve) => request(process.argv[2], { method: "POST" }, resolve).end(body)));
for (const [name, content] of Object.entries(answer.files ?? {})) writeFileSync(name, content);
console.log(answer.text ?? "Done");
process.exitCode = answer.code;
