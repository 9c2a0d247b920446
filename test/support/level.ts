/** The level of the test run, which the runner passes in `DURE_TEST_LEVEL`. */

/** True under `npm test all`, where tests use more seeds and run for longer. */
export const IS_LEVEL_ALL: boolean = process.env.DURE_TEST_LEVEL === 'all';
