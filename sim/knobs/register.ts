/**
 * Makes the knobs of the files that are loaded afterwards variable.
 *
 * If `DURE_TEST_KNOBS` is a seed, knobs have small values from the start: all that the simulation does not reach, and half of the
 * others. With this file in the `--import` of `NODE_OPTIONS`, any test thus crosses their thresholds, and so do the nodes that it
 * starts from the sources. Worker threads inherit no options, and keep the usual values.
 */

import { registerHooks } from 'node:module';
import { declareKnobs, drawKnobs } from './knobs.ts';
import { OUTER_THRESHOLDS } from './outer.ts';
import { THRESHOLDS } from './thresholds.ts';

const sources = new URL('../../src/', import.meta.url).href;
const seed = process.env.DURE_TEST_KNOBS;
const initial =
  seed === undefined
    ? {}
    : { ...drawKnobs(Number(seed), 0.5), ...drawKnobs(Number(seed), 1, OUTER_THRESHOLDS) };

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context);
    // The URL of a mutant's module has a query.
    const file = url.startsWith(sources) ? url.slice(sources.length).split('?')[0]! : '';
    if (!(file in THRESHOLDS)) return loaded;
    return { ...loaded, source: declareKnobs(file, String(loaded.source), initial) };
  },
});
