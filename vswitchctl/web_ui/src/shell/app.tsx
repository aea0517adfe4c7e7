/** The frame of the web UI, which shows the view that the address names. */

import { useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import { Tasks } from "../actions/tasks";
import { messageOf, token } from "../api/client";
import { Empty, Loading, Notice, View } from "../components";
import { PendingConfirmations } from "../editor";
import type { ViewName } from "../state/manual";
import { watchedResources } from "../state/resource";
import { route } from "../state/router";
import { isTenant } from "../state/session";
import { SearchView } from "../views/search";
import { Header } from "./header";
import { Login } from "./login";
import { NAVIGATION } from "./navigation";
import { Sidebar } from "./sidebar";
import { identifiedToken, isLoaded, startError } from "./start";

function CurrentView({ name }: { name: string }) {
  const [error] = useErrorBoundary(reportError);
  if (error)
    return <Notice tone="bad">This view failed: {messageOf(error)}. Reload the web UI to try again.</Notice>;
  const entry = NAVIGATION.find(({ views }) => Object.hasOwn(views, name));
  const Content = name === "find" ? SearchView : entry?.views[name as ViewName];
  if (!Content)
    return (
      <View title="Not found">
        <Empty>The web UI has no view at this address.</Empty>
      </View>
    );
  if (entry?.isHiddenFromTenants && isTenant.value) {
    return (
      <View title={entry.title}>
        <Empty>A token that is restricted to a tenant cannot open this view.</Empty>
      </View>
    );
  }

  return <Content />;
}

/** Say so if any data of the current view is outdated or incomplete. */
function DataWarnings() {
  const resources = watchedResources.value;
  const error = resources.map((resource) => resource.error.value).find(Boolean);
  const missingHosts = resources.map((resource) => resource.missingHosts.value).find(Boolean);
  if (error) return <Notice tone="bad">This view may be outdated or incomplete: {error}</Notice>;
  if (missingHosts)
    return <Notice tone="warn">This view lacks the data of hosts that do not reply: {missingHosts}.</Notice>;
  const absentHosts = resources.map((resource) => resource.absentHosts.value).find(Boolean);
  if (absentHosts)
    return (
      <Notice tone="info">This view omits the hosts that are off for maintenance: {absentHosts}.</Notice>
    );
  const isLate = resources.some((resource) => resource.isLate.value);
  return isLate ? <Notice tone="info">Some data in this view is still loading.</Notice> : null;
}

function Shell() {
  const main = useRef<HTMLElement>(null);
  const { view, parts } = route.value;
  useLayoutEffect(() => {
    main.current?.scrollTo(0, 0);
    // If the link that the user followed has disappeared, the keyboard continues at the top of the new view.
    if (isLoaded.peek() && document.activeElement === document.body) main.current?.focus();
  }, [view, parts.join("/")]);
  return (
    <div class="shell">
      <button class="skip-link" onClick={() => main.current?.focus()}>
        Skip to the content
      </button>
      <Sidebar />
      <Header />
      <main ref={main} tabIndex={0}>
        <DataWarnings />
        <Tasks />
        {isLoaded.value && <PendingConfirmations />}
        {isLoaded.value ? <CurrentView key={view} name={view} /> : <Loading />}
      </main>
    </div>
  );
}

export function App() {
  if (!token.value) return <Login />;
  if (token.value === identifiedToken.value) return <Shell />;
  return <main>{startError.value ? <Notice tone="bad">{startError.value}</Notice> : <Loading />}</main>;
}
