// Adds OAuth to the doubles of GitHub and GitLab, and has a double of an OpenID provider. Each checks the client,
// the redirect address and PKCE, and accepts a code once. A test sets `person` to the account that signs in.

import { createHash, generateKeyPairSync, randomUUID, sign } from "node:crypto";

import { operation } from "../github/openapi.js";
import { pageOfGitHub, pageOfGitLab } from "../github/pages.js";
import { refusal, serve } from "../github/server.js";
import { PROJECT_ID } from "../gitlab/repository-routes.js";

export const CLIENT = { id: "orc-client", secret: "s3cret+of/the:client" };
const STANDARD_ERRORS = { client: [401, "invalid_client"], code: [400, "invalid_grant"] };
const ok = (body) => ({ status: 200, body });
const base64 = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");

/** `person` has `id`, `login` and `level`, from 0 for no access to 3 for an admin. */
export function addToGitHub(github) {
  const [user, list, one] = ["/user", "/user/repos", "/repos/{owner}/{repo}"].map((path) => operation(`GET ${path}`));
  const view = (id, level) => ({ ...list.example[0], id, permissions: { pull: true, push: level > 1, admin: level > 2 } });
  addOAuth(github, {
    paths: ["/login/oauth/authorize", "/login/oauth/access_token"],
    errors: { client: [200, "incorrect_client_credentials"], code: [200, "bad_verification_code"] },
    api(request, { person: { id, login, level }, scopes }) {
      if (request.path === "/user") return ok({ ...user.example, id, login });
      if (request.path !== "/user/repos") return refusal(404, "Not Found");
      github.violations.push(...list.checkRequest(request.query));
      const namesake = { ...view(99, 3), full_name: github.repository.name };
      return pageOfGitHub([namesake, ...(level && scopes.includes("repo") ? [view(one.example.id, level)] : [])], request);
    },
  });
}

/** Like `addToGitHub`. The level 0 is a guest. */
export function addToGitLab(gitlab) {
  addOAuth(gitlab, {
    paths: ["/oauth/authorize", "/oauth/token"],
    api(request, { person: { id, login, level }, scopes }) {
      if (!scopes.includes("read_api")) return { status: 403, body: { error: "insufficient_scope" } };
      if (request.path === "/user") return ok({ id, username: login });
      if (request.path !== "/projects") return refusal(404, "404 Not Found");
      const isListed = 10 + 10 * level >= Number(request.query.get("min_access_level"));
      const namesake = { id: 99, path_with_namespace: gitlab.repository.name };
      return pageOfGitLab([namesake, ...(isListed ? [{ id: PROJECT_ID }] : [])], request);
    },
  });
}

/** `person` has the claims of the user info. `claims` changes the ID token, and `document` the discovery. */
export async function startOpenId(t) {
  const { privateKey } = generateKeyPairSync("ed25519");
  const provider = await serve(t, "/realm", ({ path }) => {
    if (path !== "/.well-known/openid-configuration") return refusal(404, "Not Found");
    const endpoints = ["authorization", "token", "userinfo"].map((name) => [`${name}_endpoint`, `${provider.url}/${name}`]);
    return ok({ issuer: provider.url, ...Object.fromEntries(endpoints), ...provider.document });
  });
  addOAuth(provider, {
    paths: ["/realm/authorization", "/realm/token"],
    needsBasic: true,
    api: (_, { person, scopes }) => ok({ ...person, groups: scopes.includes("groups") ? person.groups : undefined }),
    idToken({ sub }) {
      const iat = Math.floor(Date.now() / 1000);
      const claims = { iss: provider.url, aud: CLIENT.id, sub, iat, exp: iat + 300, ...provider.claims };
      const signed = `${base64({ alg: "EdDSA" })}.${base64(claims)}`;
      return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
    },
  });
  return provider;
}

function addOAuth(double, { paths, errors = STANDARD_ERRORS, needsBasic, api, idToken }) {
  const [codes, tokens] = [new Map(), new Map()];
  const fail = ([status, error]) => ({ status, body: { error } });

  function authorize({ query }) {
    const expected = { client_id: CLIENT.id, response_type: "code", code_challenge_method: "S256" };
    if (Object.entries(expected).some(([name, value]) => query.get(name) !== value)) return refusal(404, "Not Found");
    const code = randomUUID();
    codes.set(code, { person: double.person, scopes: query.get("scope").split(" "), query });
    return { status: 302, headers: { location: `${query.get("redirect_uri")}?code=${code}&state=${query.get("state")}` } };
  }

  function redeem({ body, headers }) {
    const basic = atob(headers.authorization?.replace("Basic ", "") ?? "").split(":").map(decodeURIComponent);
    const [id, secret] = needsBasic ? basic : [body.client_id, body.client_secret];
    if (id !== CLIENT.id || secret !== CLIENT.secret) return fail(errors.client);
    const grant = codes.get(body.code);
    codes.delete(body.code);
    const isProven = grant?.query.get("code_challenge") === createHash("sha256").update(body.code_verifier).digest("base64url");
    if (!isProven || grant.query.get("redirect_uri") !== body.redirect_uri) return fail(errors.code);
    const answer = { access_token: randomUUID(), token_type: "bearer", id_token: idToken?.(grant.person) };
    tokens.set(`Bearer ${answer.access_token}`, grant);
    // GitHub answers with a form by default.
    return ok(headers.accept === "application/json" ? answer : Buffer.from(String(new URLSearchParams(answer))));
  }

  double.intercept = (request, handle) => {
    if (request.pathname === paths[0]) return authorize(request);
    if (request.pathname === paths[1]) return double.tokenAnswer ?? redeem(request);
    const grant = tokens.get(request.headers.authorization);
    return grant ? api(request, grant) : handle(request);
  };
}
