/**
 * JSON commands with the replies of Redis 8.4, which no packaged server has. They come from its documentation and its tests.
 *
 * Each line is a command, ` → ` and its reply as `describeReply` writes it. `-…` stands for any error that contains the text after it. A command
 * without a reply must get OK, and `?` stands for any reply but an error.
 */

import { utf8Text } from '../../src/base/bytes.ts';
import { DoubleReply, ErrorReply, MapReply, type RespValue, SimpleString } from '../../src/resp/value.ts';

/** A bulk string is in single quotes, a simple string follows `+`, a double `,`, and an error `-`. */
export function describeReply(reply: RespValue): string {
  if (reply instanceof Uint8Array) return `'${utf8Text(reply)}'`;
  if (reply instanceof SimpleString) return `+${reply.text}`;
  if (reply instanceof ErrorReply) return `-${reply.text}`;
  if (reply instanceof DoubleReply) return `,${reply.value}`;
  if (reply instanceof MapReply)
    return `{${reply.pairs.map((pair) => pair.map(describeReply).join(': ')).join(', ')}}`;
  return Array.isArray(reply) ? `(${reply.map(describeReply).join(' ')})` : String(reply);
}

export interface Exchange {
  readonly args: readonly string[];
  readonly expected: string;
}

/** In an argument, `␣` is a space. In an argument or a reply, `⏎` is a line feed. */
export function exchangesOf(transcript: string): Exchange[] {
  return transcript
    .trim()
    .split('\n')
    .map((line) => {
      const [command, expected = '+OK'] = line.trim().replaceAll('⏎', '\n').split(' → ');
      return { args: command!.split(' ').map((word) => word.replaceAll('␣', ' ')), expected };
    });
}

export function isExpected(reply: string, expected: string): boolean {
  if (expected === '?') return !reply.startsWith('-');
  return expected.startsWith('-…')
    ? /^-[A-Z]/.test(reply) && reply.includes(expected.slice(2))
    : reply === expected;
}

const lamp = '{"name":"lamp","power":{"mains":true},"price":24.5,"stock":6,"shades":["red","grey"]}';

/** The cases of the examples in the documentation of each command, and of its page on paths. */
export const DOCUMENTED: Readonly<Record<string, string>> = {
  'SET replaces, adds, and sets many values': `
    JSON.SET k $ {"x":1}
    JSON.SET k $.x 5
    JSON.SET k $.y 6
    JSON.GET k $ → '[{"x":5,"y":6}]'
    JSON.SET k $ {"p":␣{"x":1},␣"q":{"x":2}}
    JSON.SET k $..x 9
    JSON.GET k → '{"p":{"x":9},"q":{"x":9}}'`,
  'GET takes several paths, and formats': `
    JSON.SET k $ {"x":1,"y":2,"in":{"x":3,"y":null}}
    JSON.GET k $..y → '[2,null]'
    JSON.GET k ..x $..y → '{"..x":[1,3],"$..y":[2,null]}'
    JSON.GET k .x in.x → '{".x":1,"in.x":3}'
    JSON.GET k INDENT ~ NEWLINE ⏎ SPACE _ $.in → '[⏎~{⏎~~"x":_3,⏎~~"y":_null⏎~}⏎]'`,
  'MSET and MGET': `
    JSON.MSET a $ {"x":1,"in":{"x":2}} b $ {"x":3,"in":{"x":4}}
    JSON.MGET a b c $..x → ('[1,2]' '[3,4]' null)
    JSON.MSET a $ {"x":5} b $.in.x 6 c $ {"p":{}}
    JSON.MGET a b c . → ('{"x":5}' '{"x":3,"in":{"x":6}}' '{"p":{}}')`,
  MERGE: `
    JSON.SET k $ {"x":1}
    JSON.MERGE k $.y [1,2,3]
    JSON.MERGE k $.x 4
    JSON.MERGE k $.y [7]
    JSON.GET k $ → '[{"x":4,"y":[7]}]'
    JSON.MERGE k $ {"x":null,"y":null}
    JSON.GET k $ → '[{}]'
    JSON.SET k $ {"p":{"x":1},"q":{"x":2}}
    JSON.MERGE k $ {"p":null,"q":{"x":5,"y":6},"r":[0]}
    JSON.GET k → '{"q":{"x":5,"y":6},"r":[0]}'`,
  'DEL, FORGET and CLEAR': `
    JSON.SET k $ {"x":1,"in":{"x":2,"y":3}}
    JSON.DEL k $..x → 2
    JSON.GET k $ → '[{"in":{"y":3}}]'
    JSON.FORGET k $.in → 1
    EXISTS k → 0
    JSON.SET k $ {"o":{"x":1},"a":[1],"s":"text","b":true,"i":7,"d":0.5}
    JSON.CLEAR k $.* → 4
    JSON.GET k $ → '[{"o":{},"a":[],"s":"text","b":true,"i":0,"d":0}]'`,
  arrays: `
    JSON.SET k $ ${lamp}
    JSON.ARRAPPEND k $.shades "blue" → (3)
    JSON.GET k $.shades[*] → '["red","grey","blue"]'
    JSON.ARRINSERT k $.shades 2 "tan" "pink" → (5)
    JSON.GET k $.shades → '[["red","grey","tan","pink","blue"]]'
    JSON.ARRINDEX k $..shades "grey" → (1)
    JSON.ARRLEN k $.[*] → (null null null null 5)
    JSON.SET k $ [{"watts":[1]},{"watts":[10,20,30]}]
    JSON.ARRPOP k $.[1].watts 0 → ('10')
    JSON.ARRINSERT k $.[1].watts 0 15 → (3)
    JSON.ARRAPPEND k $.[1].watts 40 50 60 → (6)
    JSON.ARRTRIM k $.[1].watts 2 4 → (3)
    JSON.GET k $.[1].watts → '[[30,40,50]]'`,
  numbers: `
    JSON.SET k . {"x":"s","list":[{"x":3},{"x":6},{"x":"t"}]}
    JSON.NUMINCRBY k $.x 2 → '[null]'
    JSON.NUMINCRBY k $..x 2 → '[null,5,8,null]'
    JSON.NUMMULTBY k $..x 3 → '[null,15,24,null]'
    JSON.SET n $ 0
    JSON.NUMINCRBY n $ 1.5 → '[1.5]'
    JSON.NUMINCRBY n $ -0.75 → '[0.75]'
    JSON.NUMMULTBY n $ 8 → '[6.0]'`,
  'objects, strings, booleans and types': `
    JSON.SET k $ {"x":[1],"in":{"x":{"q":1,"p":2}}}
    JSON.OBJKEYS k $..x → (null ('q' 'p'))
    JSON.OBJLEN k $..x → (null 2)
    JSON.SET k $ {"x":"ab","in":{"x":"cdef"},"out":{"x":1},"on":true}
    JSON.STRLEN k $..x → (2 4 null)
    JSON.STRAPPEND k $..x "gh" → (4 6 null)
    JSON.GET k $..x → '["abgh","cdefgh",1]'
    JSON.TOGGLE k $.on → (0)
    JSON.GET k $.on → '[false]'
    JSON.TOGGLE k $.on → (1)
    JSON.TYPE k $..x → ('string' 'string' 'integer')
    JSON.TYPE k $.on → ('boolean')
    JSON.TYPE k $..none → ()`,
  RESP: `
    JSON.SET k $ ${lamp}
    JSON.RESP k → (+{ 'name' 'lamp' 'power' (+{ 'mains' +true) 'price' '24.5' 'stock' 6 'shades' (+[ 'red' 'grey'))
    JSON.RESP k $.stock → (6)`,
  'paths with filters': `
    JSON.SET k $ {"max":30,"lamps":[{"id":"a","price":20,"spec":{"base":"Brass"}},{"id":"b","price":45,"spec":{"base":"oak"}},{"id":"c","price":70}]}
    JSON.GET k $.lamps[0:2].id → '["a","b"]'
    JSON.GET k $.lamps[0,2].id → '["a","c"]'
    JSON.GET k $..lamps[?(@.price␣>␣30␣&&␣@.price␣<␣50)].id → '["b"]'
    JSON.GET k $.lamps[?(@.spec.base␣=~␣"(?i)br")].id → '["a"]'
    JSON.GET k $.lamps[?(@.price<$.max)].id → '["a"]'
    JSON.SET k $.lamps[?(@.price<50)].price 25
    JSON.NUMINCRBY k $..price -5 → '[20,20,65]'`,
};

/** Further behaviour of Redis. */
export const AS_IN_REDIS: Readonly<Record<string, string>> = {
  'conditions, and paths that cannot be created': `
    JSON.SET k $ {} XX → null
    JSON.SET k $.x 1 → -ERR new objects must be created at the root
    JSON.MERGE k $.x 1 → -ERR new objects must be created at the root
    JSON.SET k $ {} NX
    JSON.SET k $ [] NX → null
    JSON.SET k .x [0] XX → null
    JSON.SET k .x [0] NX
    JSON.SET k .x [1] NX → null
    JSON.SET k .x[0] 1 NX → null
    JSON.SET k .x[0] 2 XX
    JSON.SET k .x[1] 3 → -ERR array index out of range
    JSON.SET k $..y 3 → -…wrong static path
    JSON.SET k $.y.z 3 → null
    JSON.SET k $.x.z 3 → null
    JSON.MERGE k $.y.z 3 → null
    JSON.SET k $ 1 NX XX → -ERR syntax error
    JSON.MERGE k $ 1 NX → -ERR syntax error
    JSON.GET k → '{"x":[2]}'`,
  'legacy paths': `
    JSON.SET k . {"n":1,"s":"a","b":true,"a":[1,2,3],"o":{"n":10}}
    JSON.GET k ..n → '1'
    JSON.NUMINCRBY k ..n 1 → '11'
    JSON.NUMPOWBY k n 10 → '1024'
    JSON.TOGGLE k b → 'false'
    JSON.STRAPPEND k s "b" → 2
    JSON.ARRAPPEND k a 4 → 4
    JSON.ARRPOP k a → '4'
    JSON.ARRINDEX k a 3 → 2
    JSON.OBJKEYS k o → ('n')
    JSON.TYPE k → 'object'
    JSON.TYPE k none → null
    JSON.OBJLEN k none → null
    JSON.OBJKEYS k none → null
    JSON.MGET k none → (null)
    JSON.GET k none → -ERR Path does not exist
    JSON.GET k n none → -ERR Path does not exist
    JSON.RESP k none → -ERR Path does not exist
    JSON.ARRLEN k none → -ERR Path does not exist
    JSON.ARRLEN k s → -ERR Path does not exist or not an array
    JSON.ARRPOP k s → -ERR Path does not exist or not an array
    JSON.OBJKEYS k s → -ERR Path does not exist or not an object
    JSON.TOGGLE k s → -ERR Path does not exist or not a bool
    JSON.NUMINCRBY k s 1 → -ERR Path does not exist or does not contains a number
    JSON.STRAPPEND k n "a" → -ERR Path does not exist or not a string
    JSON.STRLEN k n → -WRONGTYPE wrong type of path value - expected string
    JSON.OBJLEN k n → -WRONGTYPE wrong type of path value - expected object
    JSON.ARRINDEX k n 1 → -WRONGTYPE wrong type of path value - expected array`,
  'missing keys, and keys of other types': `
    JSON.GET k $ → null
    JSON.TYPE k $ → null
    JSON.RESP k $ → null
    JSON.DEL k → 0
    JSON.ARRLEN k → null
    JSON.STRLEN k → null
    JSON.OBJLEN k → null
    JSON.OBJKEYS k → null
    JSON.DEBUG MEMORY k → 0
    JSON.DEBUG MEMORY k $ → ()
    JSON.ARRLEN k $ → -…key that doesn't exist
    JSON.CLEAR k → -…key that doesn't exist
    JSON.NUMINCRBY k $ 1 → -…key that doesn't exist
    JSON.OBJLEN k $ → -…does not exist
    JSON.ARRINDEX k $ 1 → -…does not exist
    SET s 1
    HSET h f 1 → 1
    JSON.GET s → -…wrong Redis type
    JSON.GET h → -…wrong Redis type
    JSON.SET s $ 1 → -…wrong Redis type
    JSON.DEL h → -…wrong Redis type
    JSON.SET k $ 1
    JSON.MGET s h k . → (null null '1')
    GET k → -…WRONGTYPE
    HGETALL k → -…WRONGTYPE
    TYPE k → +ReJSON-RL`,
  'indexes beyond the ends': `
    JSON.SET k $ [0,1,2,3,4,0]
    JSON.ARRINDEX k . 0 1 → 5
    JSON.ARRINDEX k . 0 1 5 → -1
    JSON.ARRINDEX k . 0 1 -1 → -1
    JSON.ARRINDEX k . 0 99 → 5
    JSON.ARRINDEX k . 4 -2 0 → 4
    JSON.ARRINSERT k . 7 9 → -ERR index out of bounds
    JSON.ARRINSERT k . -7 9 → -ERR index out of bounds
    JSON.ARRINSERT k . 6 7 → 7
    JSON.ARRINSERT k . -1 6 → 8
    JSON.ARRPOP k . 99 → '7'
    JSON.ARRPOP k . -99 → '0'
    JSON.ARRTRIM k . 1 99 → 5
    JSON.ARRTRIM k . -4 -2 → 3
    JSON.GET k → '[3,4,0]'
    JSON.ARRTRIM k . 3 9 → 0
    JSON.ARRPOP k → null
    JSON.ARRPOP k $ → (null)
    JSON.ARRTRIM k $ 0 0 → (0)
    JSON.ARRINSERT k $ 0 1 2 → (2)
    JSON.ARRTRIM k $ 1 0 → (0)
    JSON.GET k → '[]'`,
  'equality of elements': `
    JSON.SET k $ [2.0,2,[{"x":2,"y":1}],[{"x":1,"y":2}],[1,2],"2"]
    JSON.ARRINDEX k $ 2 → (1)
    JSON.ARRINDEX k $ 2.00 → (0)
    JSON.ARRINDEX k $ [{"y":2,"x":1}] → (3)
    JSON.ARRINDEX k $ [2,1] → (-1)`,
  'values that are selected twice, or within one another': `
    JSON.SET k $ [1,true]
    JSON.NUMINCRBY k $[0,0] 1 → '[2,3]'
    JSON.TOGGLE k $[1,1] → (0 1)
    JSON.DEL k $[0,0] → 1
    JSON.SET k $ {"x":[{"x":[1]}],"y":0}
    JSON.ARRAPPEND k $..x 2 → (2 2)
    JSON.ARRPOP k $..x 0 → ('{"x":[2]}' '1')
    JSON.GET k → '{"x":[2],"y":0}'
    JSON.SET k $ {"x":{"x":1},"y":0}
    JSON.MERGE k $..x {"z":1}
    JSON.GET k → '{"x":{"x":{"z":1},"z":1},"y":0}'
    JSON.CLEAR k $..x → 1
    JSON.SET k $.x.x 1
    JSON.DEL k $..x → 1
    JSON.GET k → '{"y":0}'`,
  'exact numbers, and strings in bytes': String.raw`
    JSON.SET k $ {"z":9007199254740993,"a":2.0,"u":18446744073709551615,"e":[],"s":"é\n\u0001\\u,:{"}
    JSON.NUMINCRBY k $.z 2 → '[9007199254740995]'
    JSON.NUMINCRBY k $.a 1 → '[3.0]'
    JSON.TYPE k $.* → ('integer' 'number' 'integer' 'array' 'string')
    JSON.STRLEN k $.s → (9)
    JSON.STRAPPEND k $.s "\"" → (10)
    JSON.GET k SPACE _ NEWLINE / NOESCAPE e s → '{/"e":_[],/"s":_"é\n\u0001\\u,:{\""/}'
    JSON.SET k $ {"a\"b":1e308}
    JSON.OBJKEYS k → ('a"b')
    JSON.NUMMULTBY k $.* 10 → -…result is not a number
    JSON.NUMINCRBY k $.* "1" → -…bad input number
    JSON.STRAPPEND k $.* 1 → -…expected string
    JSON.GET k $.* → '[1e308]'`,
  RESP3: `
    JSON.SET k $ {"i":1,"d":0.5,"s":"a","a":[true,null,{"x":1}]}
    JSON.GET k FORMAT EXPAND $ → -ERR FORMAT argument is not supported on RESP2
    HELLO 3 → ?
    JSON.NUMINCRBY k $.* 1 → (2 ,1.5 null null)
    JSON.NUMMULTBY k .i 2 → (4)
    JSON.TYPE k $.a[*] → (('boolean' 'null' 'object'))
    JSON.TYPE k → ('object')
    JSON.TYPE none $ → (null)
    JSON.RESP k .d → ,1.5
    JSON.GET k $.i → '[4]'
    JSON.GET k FORMAT EXPAND $.a $.s $.none → (((true null {'x': 1})) ('a') ())
    JSON.GET k FORMAT EXPAND1 $.* → ((4 ,1.5 '"a"' '[true,null,{"x":1}]'))
    JSON.GET k FORMAT JSON $ → -ERR wrong reply format
    JSON.ARRPOP k FORMAT EXPAND $.a → ({'x': 1})
    JSON.ARRPOP k FORMAT STRINGS $.a 0 → ('true')`,
};
