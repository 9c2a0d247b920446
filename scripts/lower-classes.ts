/**
 * Rewrites the classes of a bundle into a form that V8 runs faster (docs/internals/runtime.md):
 *
 * - A private name becomes an ordinary property, with a name that no other class has. Private names cost brand checks
 *   and bytecode, which uses up the budget for inlining.
 * - A field that the constructor always assigns loses its declaration. That would first set it to undefined, after
 *   which V8 tracks neither its type nor that it is constant.
 *
 * Private fields thus become enumerable, so the bundled code must not spread or serialize an instance that has some.
 */

import { type ESTree, parseSync, Visitor } from 'rolldown/utils';

interface Edit extends ESTree.Span {
  readonly text: string;
}

export function lowerClasses(code: string): string {
  const edits: Edit[] = [];
  /** The new names of the enclosing classes, innermost last. */
  const scopes: ReadonlyMap<string, string>[] = [];
  let classCount = 0;
  new Visitor({
    ClassBody({ body }) {
      const names: Map<string, string> = new Map();
      const assigned = assignedFields(body);
      classCount++;
      for (const member of body) {
        if (!('key' in member)) continue;
        const { key, start, end } = member;
        if (key.type === 'PrivateIdentifier') names.set(key.name, `${key.name}$${classCount}`);
        const isBare = member.type === 'PropertyDefinition' && member.value === null;
        if (isBare && !member.static && !member.computed && assigned.has(nameOf(key)))
          edits.push({ start, end, text: '' });
      }
      scopes.push(names);
    },
    'ClassBody:exit': () => void scopes.pop(),
    PrivateIdentifier({ name, start, end }) {
      edits.push({ start, end, text: scopes.findLast((names) => names.has(name))!.get(name)! });
    },
    BinaryExpression({ left }: ESTree.BinaryExpression | ESTree.PrivateInExpression) {
      if (left.type === 'PrivateIdentifier') throw new Error(`"#${left.name} in" cannot be bundled`);
    },
  }).visit(parseSync('chunk.mjs', code).program);
  return applyEdits(code, edits);
}

/** Returns the fields that the top-level statements of the constructor assign. */
function assignedFields(members: readonly ESTree.ClassElement[]): ReadonlySet<string | undefined> {
  const fields: Set<string | undefined> = new Set();
  for (const member of members) {
    if (member.type !== 'MethodDefinition' || member.kind !== 'constructor') continue;
    for (const statement of member.value.body?.body ?? []) {
      const expression = statement.type === 'ExpressionStatement' ? statement.expression : undefined;
      if (expression?.type !== 'AssignmentExpression' || expression.operator !== '=') continue;
      const { left } = expression;
      if (left.type === 'MemberExpression' && left.object.type === 'ThisExpression' && !left.computed)
        fields.add(nameOf(left.property));
    }
  }
  return fields;
}

function nameOf(key: ESTree.PropertyKey): string | undefined {
  if (key.type === 'PrivateIdentifier') return `#${key.name}`;
  return key.type === 'Identifier' ? key.name : undefined;
}

/** An edit within a removed declaration is skipped. */
function applyEdits(code: string, edits: readonly Edit[]): string {
  let result = '';
  let at = 0;
  for (const { start, end, text } of edits.toSorted((a, b) => a.start - b.start || b.end - a.end)) {
    if (start < at) continue;
    result += code.slice(at, start) + text;
    at = end;
  }
  return result + code.slice(at);
}
