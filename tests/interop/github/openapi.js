// Checks requests and answers against GitHub's own OpenAPI description, and reads its examples.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

import Ajv from "ajv";

// The entry point of the package would load the descriptions of all GitHub products.
const file = createRequire(import.meta.url).resolve("@octokit/openapi/generated/api.github.com.json");
const document = JSON.parse(readFileSync(file, "utf8"));
const ajv = new Ajv({ strict: false, allErrors: true, validateFormats: false, validateSchema: false });
const NO_CONTENT = { schema: {}, examples: [{}] };

/** Returns the operation of a route such as `GET /app`. Its checks return a list of findings. */
export function operation(route) {
  const [method, path] = route.split(" ");
  const { parameters = [], requestBody, responses } = document.paths[path][method.toLowerCase()];
  const status = Object.keys(responses).find((code) => /^[23]/.test(code));
  const answer = resolved(responses[status].content?.["application/json"] ?? NO_CONTENT);
  const request = resolved(requestBody?.content["application/json"].schema ?? { properties: {} });
  const queries = resolved(parameters).filter((parameter) => parameter.in === "query");
  const example = Object.values(answer.examples)[0].value;
  const { properties } = request.properties ? request : (request.oneOf?.[0] ?? request.anyOf[1]);
  return {
    status: Number(status),
    example,
    isPaged: queries.some(({ name }) => name === "page"),
    checkAnswer: (body) => {
      // Some of GitHub's examples do not fit its own schemas.
      const ofExample = findings(answer.schema, example);
      return findings(answer.schema, body).filter((finding) => !ofExample.includes(finding));
    },
    checkRequest: (query, body) => [
      ...[...query.keys()].filter((name) => !queries.some((known) => known.name === name)),
      ...Object.keys(body ?? {}).filter((name) => !(name in properties)),
      ...(body === undefined ? [] : findings(request, body)),
    ],
  };
}

function findings(schema, value) {
  const validate = ajv.compile(schema);
  return validate(value)
    ? []
    : validate.errors.map((error) => ajv.errorsText([error]).replaceAll(/\/\d+/g, ""));
}

/** Replaces references by their targets, because Ajv takes seconds to index the whole description. */
function resolved(value) {
  if (Array.isArray(value)) return value.map(resolved);
  if (value === null || typeof value !== "object") return value;
  if (value.$ref) {
    const [, , kind, name] = value.$ref.split("/");
    return resolved(document.components[kind][name]);
  }
  const { nullable, ...fields } = value;
  const plain = Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, resolved(field)]));
  // Ajv applies `nullable` only to a type, and GitHub also means it for lists of values and for unions.
  return nullable ? { anyOf: [{ type: "null" }, plain] } : plain;
}
