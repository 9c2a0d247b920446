/** The types of paths into a JSON value, and of the values at them. */

type Token = string | number;

type AnyTokens = readonly Token[];

/** The paths to those values within `T` that are of type `V`. Beyond six levels, which ends recursive types, any path is accepted. */
type Tokens<T, V, Depth extends readonly 0[] = []> = unknown extends T
  ? AnyTokens
  : Depth['length'] extends 6
    ? AnyTokens
    :
        | (T extends V ? readonly [] : never)
        | (T extends readonly (infer E)[]
            ? readonly [number, ...Tokens<E, V, [...Depth, 0]>]
            : T extends object
              ? { [K in keyof T & Token]: readonly [K, ...Tokens<T[K], V, [...Depth, 0]>] }[keyof T & Token]
              : never);

/** A path of one token may omit its array. */
type Short<P> = P extends readonly [infer K]
  ? K
  : P extends readonly [infer K, ...infer R]
    ? [] extends R
      ? K
      : never
    : never;

/** A path to a value of type `V` within `T`: a member name, an index, or an array of those. */
export type PathTo<T, V> = unknown extends T ? Token | AnyTokens : Tokens<T, V> | Short<Tokens<T, V>>;

/** Any path within `T`. `[]` is the whole value. */
export type JsonPath<T> = PathTo<T, unknown>;

type Child<T, K> = unknown extends T
  ? unknown
  : T extends readonly (infer E)[]
    ? E
    : K extends keyof T
      ? Exclude<T[K], undefined>
      : never;

/** The type of the value at a path. */
export type ValueAt<T, P> = P extends readonly []
  ? T
  : P extends readonly [infer K, ...infer Rest]
    ? ValueAt<Child<T, K>, Rest>
    : P extends Token
      ? Child<T, P>
      : unknown;

/** A JSON Merge Patch of a `T`. */
export type MergePatch<T> = T extends readonly unknown[]
  ? T
  : T extends object
    ? { readonly [K in keyof T]?: MergePatch<T[K]> | null }
    : T;
