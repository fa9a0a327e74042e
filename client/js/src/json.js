// Writes JSON without the silent losses of `JSON.stringify`.

/**
 * Converts sets, maps and errors. Throws a `TypeError` with the place of any value that would be lost.
 * @param {unknown} root
 * @returns {string | undefined}
 */
export function writeJson(root) {
  /** The objects around the current value, outermost first. @type {{ key: string, value: unknown }[]} */
  const path = [];
  return JSON.stringify(root, function (key, given) {
    if (typeof given === 'string' || typeof given === 'boolean' || Number.isFinite(given)) return given;
    while (path.length > 0 && path.at(-1)?.value !== this) path.pop();
    const value = simplify(given);
    path.push({ key, value });
    // `toJSON` has already turned an invalid date into null.
    const loss = value === null && kindOf(this[key]) === 'Date' ? 'an invalid date' : lossOf(value);
    if (!loss) return value;
    const place = path.slice(1).map((step) => `/${step.key}`);
    throw new TypeError(`${place.join('') || 'it'} is ${loss}`);
  });
}

/**
 * Unlike `instanceof`, this also works for the objects of another realm, as in Jest.
 * @param {unknown} value
 */
export function kindOf(value) {
  return Object.prototype.toString.call(value).slice(8, -1);
}

/** @param {any} value */
export function simplify(value) {
  switch (kindOf(value)) {
    case 'Set':
      return [...value];
    case 'Map': {
      const hasPlainKeys = [...value.keys()].every((key) => typeof key === 'string' || Number.isFinite(key));
      const object = hasPlainKeys ? Object.fromEntries(value) : {};
      return Object.keys(object).length === value.size ? object : value;
    }
    case 'Error':
    case 'DOMException':
      return { name: value.name, message: value.message, cause: value.cause, errors: value.errors, ...value };
    case 'Number':
    case 'String':
    case 'Boolean':
      return value.valueOf();
    default:
      return value;
  }
}

/**
 * Describes a value that JSON cannot hold.
 * @param {any} value
 */
function lossOf(value) {
  if (typeof value === 'number' && !Number.isFinite(value))
    return `${value}: use a finite number, null or text`;
  if (typeof value === 'function') return 'a function: the cluster takes only data, and conditions as text';
  if (typeof value === 'symbol' || typeof value === 'bigint') return `a ${typeof value}: convert it to text`;
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined;
  if (typeof value.then === 'function') return 'a promise: await it';
  if (kindOf(value) === 'Map')
    return 'a Map whose keys are not distinct texts or numbers: convert it to a list';
  if (!hidesContent(value)) return undefined;
  return `an object of the class ${value.constructor?.name || kindOf(value)}: convert it, or give it a \`toJSON\``;
}

/**
 * Whether an object would become `{}` although it has content, as a RegExp or a class with private fields does.
 * @param {any} object
 */
function hidesContent(object) {
  const prototype = Object.getPrototypeOf(object);
  if (!prototype || !Object.getPrototypeOf(prototype)) return false;
  if (object.length === 0 || Object.keys(object).length > 0) return false;
  return kindOf(object) !== 'Object' || Reflect.ownKeys(prototype).length > 1;
}
