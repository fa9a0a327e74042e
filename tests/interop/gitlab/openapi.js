// Checks the names in requests and answers against GitLab's OpenAPI description. No package has that file, so
// `checked.json` lists the names that have passed. Before you add one, run the tests with `GITLAB_OPENAPI` set to
// the file `doc/api/openapi/openapi_v2.yaml` of GitLab's sources.
// The names in `from-sdk.json` were compared only with the types of `@gitbeaker/rest`, and those in
// `from-docs.json` only with GitLab's manual and with published answers.

import { readFileSync } from "node:fs";

import { load } from "js-yaml";

const lists = ["checked.json", "from-sdk.json", "from-docs.json"].map((name) =>
  JSON.parse(readFileSync(new URL(name, import.meta.url), "utf8")),
);
const file = process.env.GITLAB_OPENAPI;
const document = file && load(readFileSync(file, "utf8"), { json: true });

/** Lists what the description lacks or forbids in a call such as `GET /projects/{id}`. */
export function findings(route, { query, body }, answer) {
  const used = {
    query: Object.fromEntries(query),
    body,
    answer: Buffer.isBuffer(answer) ? undefined : answer,
  };
  const unchecked = Object.entries(used).flatMap(([place, value]) =>
    names(value)
      .filter((name) => !lists.some((list) => list[route]?.[place]?.split(" ").includes(name)))
      .map((name) => `${place} ${name} is not in checked.json`),
  );
  if (!lists.some((list) => list[route])) unchecked.push("not in checked.json");
  return [...unchecked, ...(document ? undescribed(route, used) : [])].map(
    (finding) => `${route}: ${finding}`,
  );
}

function names(value, path = "") {
  if (Array.isArray(value)) return value.flatMap((item) => names(item, path));
  if (value === undefined || value === null) return [];
  if (typeof value !== "object") return [path.slice(1)];
  return Object.entries(value).flatMap(([name, field]) => names(field, `${path}.${name}`));
}

function undescribed(route, { query, body, answer }) {
  const [method, path] = route.split(" ");
  const operation = document.paths[`/api/v4${path}`]?.[method.toLowerCase()];
  if (!operation) return ["unknown call"];
  const parameters = (place) => operation.parameters.filter((parameter) => parameter.in === place);
  const properties = Object.fromEntries(parameters("query").map((parameter) => [parameter.name, parameter]));
  const [, { schema }] = Object.entries(operation.responses).find(([status]) => status.startsWith("2"));
  return [
    ...unknown({ properties }, query, "query"),
    ...unknown(parameters("body")[0]?.schema, body, "body"),
    ...unknown(schema, answer, "answer"),
  ];
}

/** Types are not compared, because the description calls many numbers strings, and many lists objects. */
function unknown(schema, value, place) {
  if (value === undefined || value === null) return [];
  if (schema?.$ref) return unknown(document.definitions[schema.$ref.split("/").at(-1)], value, place);
  if (Array.isArray(value)) return value.flatMap((item) => unknown(schema?.items ?? schema, item, place));
  if (typeof value !== "object") return schema && (schema.enum?.includes(value) ?? true) ? [] : [place];
  return Object.entries(value).flatMap(([name, field]) =>
    unknown(schema?.properties?.[name], field, `${place}.${name}`),
  );
}
