/** The form in which thresholds are listed. */

/** The small values of a knob, or the test that crosses a fixed threshold: its path below `test/`, without `.test.ts`. */
export type Threshold = readonly number[] | string;

/** By the path of a file below `src/`, and the name of one of its top-level constants. */
export type Thresholds = Readonly<Record<string, Readonly<Record<string, Threshold>>>>;
