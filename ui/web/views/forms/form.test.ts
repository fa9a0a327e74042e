import { expect, test } from 'vitest';
import { changedInputs, type Form, initialText, inputsForm, schemaForm, valuesOf } from './form';

/** The JSON that a form sends after a person has changed the texts in `typed`. */
function sent({ fields = [] }: Form, typed: Record<string, string> = {}): string {
  const texts = new Map(fields.map((field) => [field.name, initialText(field)]));
  for (const [name, text] of Object.entries(typed)) texts.set(name, text);
  return JSON.stringify(valuesOf(fields, (name) => texts.get(name) ?? ''));
}

test.each([
  ['string', '', '{}'],
  ['string', ' 007 ', '{"a":" 007 "}'],
  [{ type: 'string', default: 'x' }, 'x', '{}'],
  [{ type: 'string', default: 'x' }, '', '{"a":""}'],
  [{ type: 'string', enum: ['1', '2'] }, '"2"', '{"a":"2"}'],
  ['int', '0', '{"a":0}'],
  ['integer', 'many', '{"a":"many"}'],
  [{ type: 'number', default: 2 }, ' ', '{}'],
  [{ type: 'bool', default: true }, 'false', '{"a":false}'],
  ['list', '[1, 2]', '{"a":[1,2]}'],
  [null, 'main', '{"a":"main"}'],
  [{}, '{"b": null}', '{"a":{"b":null}}'],
])('the input %j with the text %j sends %s', (input, text, expected) => {
  expect(sent(inputsForm({ inputs: { a: input } }), { a: text })).toBe(expected);
});

test('an object that is not JSON names its field', () => {
  expect(() => sent(inputsForm({ inputs: { a: 'object' } }), { a: '{b' })).toThrow(
    '`a` must be a JSON object',
  );
});

test('the inputs of an earlier run are sent again, even if they equal the default', () => {
  const inputs = { a: { default: 1 }, b: 'string', constructor: 'string' };
  expect(sent(inputsForm({ inputs }, { a: 1, b: '' }))).toBe('{"a":1,"b":""}');
});

test('a workflow without `inputs` takes any JSON, and one with empty `inputs` takes nothing', () => {
  expect(inputsForm({}).fields).toBeUndefined();
  expect(inputsForm({ inputs: null }).fields).toEqual([]);
});

test('required fields come first, and a default makes an input optional', () => {
  const inputs = { a: { required: true, default: 1 }, b: { required: true } };
  expect(inputsForm({ inputs }).fields).toMatchObject([
    { name: 'b', required: true },
    { name: 'a', required: false },
  ]);
});

test('a schema sends its defaults, and asks for required names that it does not describe', () => {
  const form = schemaForm({ properties: { a: { type: 'integer', default: 5 } }, required: ['b'] });
  expect(sent(form, { b: 'x' })).toBe('{"b":"x","a":5}');
});

test.each([{ type: 'string' }, { properties: {}, oneOf: [] }])('the schema %j takes JSON', (schema) => {
  expect(schemaForm(schema).fields).toBeUndefined();
});

test('an input that is emptied for a rerun does not keep its old value', () => {
  const before = { a: 5, b: 6 };
  const form = inputsForm({ inputs: { a: { type: 'int', default: 1 }, b: 'int' } }, before);
  const changes = (typed = {}) => changedInputs(form, before, JSON.parse(sent(form, typed)));
  expect(changes()).toBeUndefined();
  expect(changes({ a: '' })).toEqual({ a: 1 });
  expect(() => changes({ b: '' })).toThrow('cannot remove the input `b`');
});

test.each([{ b: 2 }, undefined])('a rerun refuses the JSON %j, which lacks an earlier input', (after) => {
  expect(() => changedInputs({}, { a: 1, b: 2 }, after)).toThrow('cannot remove the input `a`');
});
