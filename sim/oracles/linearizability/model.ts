/**
 * Sequential specifications (models) of a key, for `search.ts`.
 *
 * A model takes one operation at a time and returns the next state, or rejects the operation if its result is
 * impossible in the current state. A concurrent history is *linearizable* if the model accepts all its
 * operations in some order that respects real time.
 *
 * States are primitive values, so they can be compared with `===`.
 */

/** A key's value; null if the key does not exist. */
export type KeyValue = string | number | null;

/** A model of one key. `S` is its state, and `A` is an operation together with its result. */
export interface Model<S extends KeyValue, A> {
  readonly initial: S;
  /** Returns the state after `action`, or undefined if the action's result is impossible in `state`. */
  step(state: S, action: A): S | undefined;
  /** Returns true if the action never changes the state. */
  isRead(action: A): boolean;
  /**
   * Returns the value that is read or written. Defined only for registers, where every action is a read or a
   * blind write.
   */
  readonly registerValue?: (action: A) => S;
  /**
   * Optional look-ahead for pruning. The predicate may return false only for an action that is impossible in
   * `state` and in every state that the `remaining` actions can reach from it.
   */
  readonly mayFitLater?: (state: S, remaining: readonly A[]) => (action: A) => boolean;
  /** Describes the action. Actions with the same description are interchangeable. */
  text(action: A): string;
}

/** A read with its result, a write or a delete. */
export type RegisterAction =
  | { readonly kind: 'read'; readonly value: KeyValue }
  | { readonly kind: 'write'; readonly value: KeyValue }
  | { readonly kind: 'delete' };

/** A register: a read returns the last write, or null initially and after a delete. */
export const REGISTER: Model<KeyValue, RegisterAction> = {
  initial: null,
  step(state, action) {
    if (action.kind === 'read') return action.value === state ? state : undefined;
    return action.kind === 'write' ? action.value : null;
  },
  isRead: (action) => action.kind === 'read',
  registerValue: (action) => (action.kind === 'delete' ? null : action.value),
  text: formatRegisterAction,
};

/**
 * An action on a register with read-modify-write operations. `result` is undefined if the outcome is unknown.
 */
export type UpdateAction =
  | RegisterAction
  /** `result`: whether it was set. */
  | { readonly kind: 'set-if-missing'; readonly value: KeyValue; readonly result: boolean | undefined }
  /** `result`: whether the value equalled `expected` and was replaced. */
  | {
      readonly kind: 'compare-and-set';
      readonly expected: KeyValue;
      readonly value: KeyValue;
      readonly result: boolean | undefined;
    }
  /**
   * `result`: the sum. A missing key counts as 0. An increment of a non-number fails and is omitted from the
   * history.
   */
  | { readonly kind: 'increment'; readonly by: number; readonly result: number | undefined };

export const UPDATES: Model<KeyValue, UpdateAction> = {
  initial: null,
  step(state, action) {
    switch (action.kind) {
      case 'set-if-missing':
        return conditional(state, state === null, action.value, action.result);
      case 'compare-and-set':
        return conditional(state, state === action.expected, action.value, action.result);
      case 'increment': {
        if (typeof state === 'string') return undefined;
        const sum = (state ?? 0) + action.by;
        return action.result === undefined || action.result === sum ? sum : undefined;
      }
      default:
        return REGISTER.step(state, action);
    }
  },
  // A conditional write that was rejected is a read.
  isRead: (action) => action.kind === 'read' || ('result' in action && action.result === false),
  text(action) {
    switch (action.kind) {
      case 'set-if-missing':
        return `set-if-missing ${formatValue(action.value)}${formatResult(action.result)}`;
      case 'compare-and-set':
        return `compare-and-set ${formatValue(action.expected)} to ${formatValue(action.value)}${formatResult(action.result)}`;
      case 'increment':
        return `increment by ${action.by}${formatResult(action.result)}`;
      default:
        return formatRegisterAction(action);
    }
  },
};

/** A counter: its only actions are increments by 1, reads and deletes. */
export const COUNTER: Model<KeyValue, UpdateAction> = {
  ...UPDATES,
  mayFitLater(state, remaining) {
    const fits = canReachAllSums(Number(state), remaining);
    return () => fits;
  },
};

/**
 * Returns false if the remaining increments cannot all return their sums, in any order. Each one that returns n needs its own
 * predecessor that leaves n - 1: the present value, another increment, or for 0 a delete. Increments of unknown outcome fill gaps.
 */
function canReachAllSums(present: number, remaining: readonly UpdateAction[]): boolean {
  const returning: number[] = [];
  let unknown = 0;
  let deletes = 0;
  for (const action of remaining) {
    if (action.kind === 'delete') deletes++;
    if (action.kind !== 'increment') continue;
    if (action.result === undefined) unknown++;
    else returning[action.result] = (returning[action.result] ?? 0) + 1;
  }
  // How often the counter must pass through `sum + 1`.
  let passes = 0;
  for (let sum = returning.length - 1; sum > 0; sum--) {
    const known = returning[sum] ?? 0;
    const gaps = Math.max(0, passes - known - (sum === present ? 1 : 0));
    unknown -= gaps;
    passes = known + gaps;
  }
  return unknown >= 0 && passes <= deletes + (present === 0 ? 1 : 0);
}

function conditional(
  state: KeyValue,
  holds: boolean,
  value: KeyValue,
  result: boolean | undefined,
): KeyValue | undefined {
  if (result !== undefined && result !== holds) return undefined;
  return holds ? value : state;
}

function formatRegisterAction(action: RegisterAction): string {
  if (action.kind === 'read') return `read ${formatValue(action.value)}`;
  return action.kind === 'write' ? `write ${formatValue(action.value)}` : 'delete';
}

function formatResult(result: boolean | number | undefined): string {
  if (result === undefined) return '';
  if (typeof result === 'number') return `, returned ${result}`;
  return result ? ', applied' : ', rejected';
}

export function formatValue(value: KeyValue): string {
  return value === null ? 'nothing' : String(value);
}
