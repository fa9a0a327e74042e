// Lets a handler set variables of its run.

import { toJson } from '../client/transport.js';
import { usage } from '../errors.js';
import { kindOf } from '../json.js';
import { ASKER } from './questions.js';

/** @import { TaskContext } from './attempt.js' */
/** @import { AskingContext } from './questions.js' */

/**
 * The variables change when the attempt completes, and only then.
 * @param {TaskContext} context The second argument of the handler.
 * @param {Record<string, unknown>} vars
 */
export function setVars(context, vars) {
  const asker = /** @type {AskingContext} */ (context)?.[ASKER];
  if (!asker?.setVars || kindOf(vars) !== 'Object')
    throw usage(
      'setVars needs the context of a handler and an object, as in `setVars(context, { count: 1 })`',
    );
  asker.setVars(JSON.parse(toJson(vars) ?? '{}'));
}
