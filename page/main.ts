/**
 * Entry point of the status page that every node serves at `/`: the header, the login form and view
 * selection.
 */

import { html, render } from 'htm/preact';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { formatDuration } from '../src/base/format.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import { Data } from './data.ts';
import { FaultInjection } from './fault-injection.ts';
import { Manage } from './manage.ts';
import { initialLanguage, type Say, savePreference, translatorFor } from './messages.ts';
import { Overview } from './overview.ts';
import { credentials, logIn, logOut, useClusterOverview } from './polling.ts';
import { Ring } from './ring.ts';
import { hrefOf, useRoute, VIEWS } from './route.ts';
import { ignoreRepeatedClicks } from './single-action.ts';
import { cancelTour } from './tour-run.ts';
import { TourBanner } from './tours.ts';
import { Usage } from './usage.ts';

const views = {
  overview: Overview,
  ring: Ring,
  data: Data,
  usage: Usage,
  manage: Manage,
  trial: FaultInjection,
} as const;

function App(): VNode {
  const [language, setLanguage] = useState(initialLanguage);
  const [login, setLogin] = useState(credentials);
  const { overview, history, silentSince } = useClusterOverview(login);
  const say = translatorFor(language);
  const route = useRoute();
  document.documentElement.lang = language;
  const switchLanguage = (): void => {
    const other = language === 'ko' ? 'en' : 'ko';
    savePreference('dure-language', other);
    setLanguage(other);
  };
  return html`<header class="top">
      <h1>Dure</h1>
      ${
        overview !== undefined &&
        html`<span>${say('cluster', overview.cluster)} <small>${overview.versions.join(', ')}</small></span>`
      }
      <nav>
        ${VIEWS.filter((view) => view !== 'trial' || overview?.dev !== undefined).map(
          (
            view,
          ) => html`<a key=${view} href=${hrefOf(view)} aria-current=${view === route.view ? 'page' : undefined}>
            ${say(view)}
          </a>`,
        )}
      </nav>
      <span class="space"></span>
      <${Login} ...${{ overview, login, setLogin, say }} />
      <button class="plain" onClick=${switchLanguage}>${say('language')}</button>
    </header>
    <main>
      ${route.view !== 'trial' && html`<${TourBanner} say=${say} />`}
      ${silentSince !== undefined && html`<${UnresponsiveBanner} ...${{ overview, silentSince, say }} />`}
      ${
        overview === undefined
          ? silentSince === undefined && html`<p class="dim">${say('loading')}</p>`
          : html`<div class=${silentSince === undefined ? '' : 'old'}>
              <${views[route.view]} key=${login} ...${{ overview, history, language, say, route }} />
            </div>`
      }
    </main>`;
}

interface LoginProps {
  readonly overview: ClusterOverview | undefined;
  readonly login: string | null;
  readonly setLogin: (login: string | null) => void;
  readonly say: Say;
}

function Login({ overview, login, setLogin, say }: LoginProps): VNode | null {
  const needsLogin = overview?.locked === 'unauthorized';
  if (!needsLogin && login === null) return null;
  if (!needsLogin) {
    const handleLogOut = (): void => {
      cancelTour();
      logOut();
      setLogin(null);
    };
    return html`<button class="plain" onClick=${handleLogOut}>${say('logOut')}</button>`;
  }
  const handleLogIn = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    logIn(String(fields.get('user')), String(fields.get('password')));
    setLogin(credentials());
  };
  return html`<form class="login" onSubmit=${handleLogIn}>
    ${login !== null && html`<span class="waits">${say('wrongPassword')}</span>`}
    <input name="user" autocomplete="username" placeholder=${say('user')} aria-label=${say('user')} size="8" />
    <input
      name="password" type="password" autocomplete="current-password" required
      placeholder=${say('password')} aria-label=${say('password')} size="12"
    />
    <button>${say('logIn')}</button>
  </form>`;
}

interface UnresponsiveBannerProps {
  readonly overview: ClusterOverview | undefined;
  readonly silentSince: number;
  readonly say: Say;
}

/** Shown when the node that served the page stops responding. Links to the same page on the other nodes. */
function UnresponsiveBanner({ overview, silentSince, say }: UnresponsiveBannerProps): VNode {
  const others = (overview?.nodes ?? []).filter(({ id, own }) => id !== overview?.node && own !== undefined);
  return html`<section class="verdict critical" role="alert">
    <h2>${say('noAnswer', overview?.node ?? location.host, formatDuration(Date.now() - silentSince))}</h2>
    ${
      others.length > 0 &&
      html`<p>
        ${say('otherPages')}
        ${others.map(({ id, address }) => html` <a key=${id} href=${`http://${address}/`}>${id}</a>`)}
      </p>`
    }
  </section>`;
}

ignoreRepeatedClicks();
// A page that the browser keeps for the back button may keep its connections too.
addEventListener('pagehide', cancelTour);
render(html`<${App} />`, document.getElementById('app')!);
