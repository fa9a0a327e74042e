// A person's browser without pages: it keeps cookies, and makes the calls that the dashboard makes.

import assert from "node:assert/strict";

import { HOST } from "../servers.js";

export class Browser {
  /** All servers of a test share a host, and thus their cookies. */
  cookies = new Map();
  #nodes;

  constructor(cluster) {
    this.#nodes = cluster.nodes;
  }

  async fetch(url, { headers, ...options } = {}) {
    const cookie = [...this.cookies].map((pair) => pair.join("=")).join("; ");
    const response = await fetch(url, { ...options, headers: { cookie, ...headers }, redirect: "manual" });
    for (const line of response.headers.getSetCookie()) {
      const [, name, value] = line.match(/^([^=]+)=([^;]*)/);
      if (value) this.cookies.set(name, value);
      else this.cookies.delete(name);
    }
    return { status: response.status, location: response.headers.get("location"), text: await response.text() };
  }

  async request(method, path, body, node = this.#nodes.at(-1)) {
    const options = { method, body: JSON.stringify(body), headers: { "content-type": "application/json" } };
    const response = await this.fetch(`http://${HOST}:${node.port}/api/v1${path}`, options);
    return { ...response, body: response.text && JSON.parse(response.text) };
  }

  async call(...args) {
    const { status, text, body } = await this.request(...args);
    assert.ok(status < 300, text);
    return body;
  }

  /** Begins on the first node, and returns the query of the way back. `visit` does what the provider asks. */
  async begin(visit = (url) => this.fetch(url), returnTo) {
    const { url } = await this.call("POST", "/access/sign-in/start", { returnTo }, this.#nodes[0]);
    const { location, text } = await visit(url, this);
    assert.match(location ?? text, /\/ui\/sign-in\/callback\?/);
    return new URL(location).searchParams;
  }

  /** Ends on the last node. */
  finish(query) {
    return this.request("POST", "/access/sign-in/finish", { query: String(query) });
  }

  async attempt(visit) {
    return this.finish(await this.begin(visit));
  }

  /** Returns the identity. */
  async signIn(visit) {
    const { status, text } = await this.attempt(visit);
    assert.equal(status, 200, text);
    return this.call("GET", "/access/me");
  }

  /** Posts the hidden fields of a page together with these. */
  submit(page, url, fields) {
    const hidden = [...page.text.matchAll(/type="hidden" name="(\w+)" value="([^"]*)"/g)].map((match) => match.slice(1));
    return this.fetch(url, { method: "POST", body: new URLSearchParams({ ...Object.fromEntries(hidden), ...fields }) });
  }
}

/** Fills in Gitea's forms for the password and the consent, as far as it shows them. */
export const atGitea = (gitea, name) => async (url, browser) => {
  const login = await browser.fetch(`${gitea.url}/user/login`);
  if (!login.location) await browser.submit(login, `${gitea.url}/user/login`, { user_name: name, password: gitea.password });
  const page = await browser.fetch(url);
  return page.location ? page : browser.submit(page, `${gitea.url}/login/oauth/grant`, { granted: "true" });
};
