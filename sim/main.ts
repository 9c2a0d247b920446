/** Starts the simulator's command line (`command.ts`). The knobs must be registered before any module of the product is loaded. */

import './knobs/register.ts';

await import('./command.ts');
