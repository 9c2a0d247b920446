/** Keeps a button from acting twice. */

import { useRef, useState } from 'preact/hooks';

/**
 * Drops the second click of a double click on any button. By then the first may have completed, and have put another button
 * under the pointer, such as the next step of a tour, or Revive in place of Kill.
 */
export function ignoreRepeatedClicks(): void {
  const drop = (event: MouseEvent): void => {
    if (event.detail < 2 || (event.target as Element).closest('button') === null) return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener('click', drop, { capture: true });
}

/** Returns whether an action is in progress, and a function that runs an action unless one is. */
export function useSingleAction(): [isBusy: boolean, run: (action: () => Promise<void>) => void] {
  // State changes only at the next render, which may come after a second event.
  const isRunning = useRef(false);
  const [isBusy, setBusy] = useState(false);
  const run = (action: () => Promise<void>): void => {
    if (isRunning.current) return;
    isRunning.current = true;
    setBusy(true);
    action().finally(() => {
      isRunning.current = false;
      setBusy(false);
    });
  };
  return [isBusy, run];
}
