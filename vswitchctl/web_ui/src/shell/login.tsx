/** The form that asks for an API token. */

import { useEffect, useRef } from "preact/hooks";
import { refusal, storeToken } from "../api/client";
import { Notice } from "../components";
import { drafts } from "../editor/drafts";
import { caller } from "../state/session";
import { Brand } from "./sidebar";

export function Login() {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => input.current?.focus(), []);

  function logIn(event: Event) {
    event.preventDefault();
    storeToken(input.current!.value.trim());
  }

  return (
    <main>
      <form class="login card stack" onSubmit={logIn}>
        <Brand />
        <h1>Log in</h1>
        {refusal.value && <Notice tone="bad">{refusal.value}</Notice>}
        {drafts.value.size > 0 && (
          <Notice tone="info">
            Your edits return when you log in under the same name: {caller.value?.name}
          </Notice>
        )}
        <label class="field">
          Token
          <input
            id="token"
            ref={input}
            type="password"
            autocomplete="current-password"
            pattern="[ -~]+"
            required
          />
        </label>
        <button class="primary">Log in</button>
        <p class="soft">
          If you started <code>vswitchctl ui</code>, open the link that it printed, because it accepts no
          token. For remote access, an administrator runs <code>vswitchctl token create --role viewer</code>.
        </p>
      </form>
    </main>
  );
}
