/** docs/reference/settings.md and docs/operating/autoscaling.md list the settings as they are in the code. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { autoscalingDocument, settingsPage } from '../../../scripts/settings-document.ts';

test('the settings in docs/reference/settings.md are up to date (npm run settings:doc)', () => {
  const { now, wanted } = settingsPage();
  assert.equal(now, wanted);
});

test('the settings in docs/operating/autoscaling.md are up to date (npm run settings:doc)', () => {
  const { now, wanted } = autoscalingDocument();
  assert.equal(now, wanted);
});
