// A scripted model for many conversations. It has no memory of its own: each answer follows from the request.

import { startClaudeApi } from "../claude/api.js";
import { bash } from "../claude/harness.js";

/** The body of an issue. Its title would not identify a conversation, because Claude Code also sends the last commits. */
export const taskOf = (title) => `Your task: ${title}.`;

/** A round in which the agent runs a command, and then answers. */
export const round = (command, text, after) => ({ after, answers: [bash(command), { text }] });

/**
 * `scripts` maps the title of an issue to its rounds. A round has `answers`, and may have `after`, a pattern that the
 * prompts must match first. The model gives the first answer that the conversation lacks.
 *
 * `given` lists the answers as `{ key, round, request }`, `idle` the `{ key }` of those after the end of a script, and `strays` the
 * requests without a script.
 * `intercept(request)` may delay a request, or return another answer.
 */
export async function startModel(t, scripts) {
  const model = { given: [], idle: [], strays: [], intercept: undefined };
  model.api = await startClaudeApi(t, async (request) => (await model.intercept?.(request)) ?? answer(request));

  function answer(request) {
    const blocksOf = (wanted) => request.body.messages.flatMap(({ role, content }) => (role === wanted ? content : []));
    const prompts = blocksOf("user").map((block) => block.text ?? block).join("\n");
    // A prompt may quote other issues after its own.
    const placeOf = (each) => prompts.indexOf(taskOf(each));
    const [key] = Object.keys(scripts).filter((each) => placeOf(each) >= 0).sort((one, other) => placeOf(one) - placeOf(other));
    if (key === undefined) {
      model.strays.push(prompts);
      return { text: "I do not know this task." };
    }
    const earlier = blocksOf("assistant").map(gist);
    for (const [index, { after, answers }] of scripts[key].entries()) {
      const next = answers.find((each) => !earlier.includes(gist(each)));
      if (!next || after?.test(prompts) === false) continue;
      model.given.push({ key, round: index, request });
      return next;
    }
    model.idle.push({ key });
    return { text: "Nothing is left to do." };
  }
  return model;
}

function gist({ text, input }) {
  return text ?? input?.command ?? JSON.stringify(input);
}
