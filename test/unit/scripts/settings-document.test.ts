/** docs/reference/settings.md and docs/operating/autoscaling.md list the settings as they are in the code. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { autoscalingDocument, settingsPage } from '../../../scripts/docs/settings.ts';

test('the settings in docs/reference/settings.md are up to date (npm run docs -- settings)', () => {
  const { now, wanted } = settingsPage();
  assert.equal(now, wanted);
});

test('the settings in docs/operating/autoscaling.md are up to date (npm run docs -- settings)', () => {
  const { now, wanted } = autoscalingDocument();
  assert.equal(now, wanted);
});
