/** The main navigation. On a phone, a button in the header opens it. */

import { signal } from "@preact/signals";
import { Fragment } from "preact";
import { networkMap } from "../state/inventory";
import { route } from "../state/router";
import { caller, isTenant } from "../state/session";
import { NAVIGATION } from "./navigation";

export const isMenuOpen = signal(false);

export function Brand() {
  return (
    <div class="brand">
      <img src="icon.svg" alt="" width={24} height={24} />
      vswitchctl
    </div>
  );
}

export function Sidebar() {
  const entries = NAVIGATION.filter((entry) => !(entry.isHiddenFromTenants && isTenant.value));
  const { name, role, tenant } = caller.value!;
  const host = networkMap.data.value?.host;
  return (
    <nav class={isMenuOpen.value ? "sidebar open" : "sidebar"} aria-label="Main">
      <Brand />
      {entries.map(({ title, section, icon: Icon, views }, index) => (
        <Fragment key={title}>
          {section !== entries[index - 1]?.section && <div class="sidebar-section">{section}</div>}
          <a
            href={`#${Object.keys(views)[0]}`}
            aria-current={Object.hasOwn(views, route.value.view) ? "page" : undefined}
            onClick={() => (isMenuOpen.value = false)}
          >
            <Icon />
            {title}
          </a>
        </Fragment>
      ))}
      <div class="sidebar-user">
        {name && <div title={name}>{tenant ? `Tenant: ${tenant}` : `Role: ${role}`}</div>}
        {host && <div class="soft">Connected to {host}</div>}
      </div>
    </nav>
  );
}
