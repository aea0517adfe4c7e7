/** The header with the search field, the health of the site and the state of the connection. */

import { LogOut, Menu, Moon, Search, Sun } from "lucide-preact";
import { useEffect, useRef } from "preact/hooks";
import { logOut } from "../api/client";
import { drafts, removeDrafts } from "../editor/drafts";
import { streamError } from "../state/events";
import { networkMap } from "../state/inventory";
import { REFRESH_INTERVAL_MS } from "../state/resource";
import { href, navigate, route } from "../state/router";
import { caller, isTenant } from "../state/session";
import { summary } from "../state/summary";
import { theme, toggleTheme } from "../state/theme";
import { isMenuOpen } from "./sidebar";

function SearchField() {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    function focusOnSlash(event: KeyboardEvent) {
      const target = event.composedPath()[0] as HTMLElement; // The editor is inside a shadow root.
      if (event.key !== "/" || target.isContentEditable || target.matches("input, textarea, select")) return;
      event.preventDefault();
      input.current?.focus();
    }
    document.addEventListener("keydown", focusOnSlash);
    return () => document.removeEventListener("keydown", focusOnSlash);
  }, []);

  function search(event: Event) {
    event.preventDefault();
    const query = event.type === "submit" ? { open: "first" } : {};
    // A search is one entry in the browser's history, so that "back" leads to the previous view.
    navigate(href(["find", input.current!.value], query), { replace: route.value.view === "find" });
  }

  const { view, parts } = route.value;
  return (
    <form role="search" onSubmit={search}>
      <Search />
      <input
        id="search"
        ref={input}
        type="search"
        autocomplete="off"
        placeholder="Search names, addresses and subnets"
        aria-label="Search by name, IP address, subnet or MAC address"
        aria-keyshortcuts="/"
        value={view === "find" ? parts.join("/") : ""}
        onInput={search}
      />
    </form>
  );
}

function describeConnection(): [tone: string, text: string] {
  const error = networkMap.error.value || streamError.value;
  if (!networkMap.data.value) return ["neutral", "○ connecting"];
  if (error)
    return [
      "bad",
      `○ last updated at ${new Date(networkMap.readTime).toLocaleTimeString("en-GB")}: ${error}`,
    ];
  return ["ok", isTenant.value ? `● updated every ${REFRESH_INTERVAL_MS / 1000} seconds` : "● live"];
}

/** A logout also applies to the other tabs of the same person. */
const logouts = new BroadcastChannel("vswitchctl.logout");
logouts.onmessage = ({ data: name }) => name === caller.value?.name && removeDrafts().then(logOut);

async function leave() {
  if (drafts.value.size && !confirm("Logging out deletes the edits that you have not applied.")) return;
  logouts.postMessage(caller.value?.name);
  await removeDrafts();
  logOut();
}

export function Header() {
  const { tone, text } = summary.value;
  const [connectionTone, connectionText] = describeConnection();
  const themeLabel = `Use the ${theme.value === "dark" ? "light" : "dark"} theme`;
  return (
    <header class="topbar">
      <button
        class="quiet menu-button"
        aria-label="Menu"
        aria-expanded={isMenuOpen.value}
        onClick={() => (isMenuOpen.value = !isMenuOpen.value)}
      >
        <Menu />
      </button>
      <SearchField />
      <a id="health" class={`badge ${tone}`} href="#overview" title={text} aria-live="polite">
        {text}
      </a>
      <span id="live" class={connectionTone} role="status" title={connectionText}>
        {connectionText}
      </span>
      <button class="quiet" aria-label={themeLabel} title={themeLabel} onClick={toggleTheme}>
        {theme.value === "dark" ? <Sun /> : <Moon />}
      </button>
      <button class="quiet" aria-label="Log out" title="Log out" onClick={leave}>
        <LogOut />
      </button>
    </header>
  );
}
