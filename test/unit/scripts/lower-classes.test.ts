/** The bundle's classes behave like those of the sources. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runInNewContext } from 'node:vm';
import { lowerClasses } from '../../../scripts/lower-classes.ts';

const programs = {
  'equal names in a class and its subclass': `
    class A { #x = 1; x = 2; #f() { return this.#x; } a() { return this.#f(); } }
    class B extends A { #x = 3; #f() { return this.#x; } b() { return this.#f(); } }
    const b = new B(); [b.a(), b.x, b.b()]`,
  'nested classes': `
    class A { #x = 1; #y = 2; f() { const a = this; return new (class { #x = 3; g() { return [this.#x, a.#y]; } })().g().concat(this.#x); } }
    new A().f()`,
  'accessors, static members and optional chains': `
    class A { static #n = 4; #v; get #x() { return this.#v; } set #x(v) { this.#v = v + A.#n; } f(o) { this.#x = 1; return [this.#x, o?.#v]; } }
    new A().f()`,
  'fields that are assigned only sometimes': `
    class A { a; b; c = 5; constructor(f) { this.a = 1; if (f) this.b = 2; this.c = this.c + 1; } }
    Object.entries(new A(false)).sort()`,
  'text that looks like a private name, after other scripts': `
    class A { t = '두레 😀 this.#x'; #x; constructor() { this.#x = 1; } f() { return [this.t, this.#x]; } }
    new A().f()`,
};

describe('lowering classes', () => {
  for (const [name, code] of Object.entries(programs)) {
    it(`keeps the result of ${name}`, () => {
      const lowered = lowerClasses(code);
      assert.notEqual(lowered, code);
      assert.equal(JSON.stringify(runInNewContext(lowered)), JSON.stringify(runInNewContext(code)));
    });
  }

  it('refuses a brand check', () => {
    assert.throws(
      () => lowerClasses('class A { #x; f(o) { return #x in o; } }'),
      /"#x in" cannot be bundled/,
    );
  });
});
