/** The frames from which views are composed. */

import { BookOpen } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { manualOfView } from "../state/manual";
import { route } from "../state/router";

interface FrameProps {
  title: string;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

/** Show a view with its heading. With `fill`, the view is exactly as high as the window allows. */
export function View({
  title,
  subtitle,
  actions,
  fill,
  children,
}: FrameProps & { subtitle?: ComponentChildren; fill?: boolean }) {
  useEffect(() => {
    document.title = `${title} · vswitchctl`;
  }, [title]);
  return (
    <div class={fill ? "view fill" : "view"}>
      <div class="view-header">
        <div>
          <h1>{title}</h1>
          {subtitle && <div class="row soft">{subtitle}</div>}
        </div>
        <div class="row">
          {actions}
          <a class="manual-link" href={manualOfView(route.value.view, route.value.parts[0])} target="_blank">
            <BookOpen />
            Manual
          </a>
        </div>
      </div>
      {children}
    </div>
  );
}

export function Card({ title, actions, children }: FrameProps) {
  return (
    <section class="card" aria-label={title}>
      <div class="card-header">
        <h2>{title}</h2>
        {actions && <div class="row">{actions}</div>}
      </div>
      <div class="card-body stack">{children}</div>
    </section>
  );
}

export function Tabs({
  label,
  tabs,
}: {
  label: string;
  tabs: { title: string; href: string; isCurrent: boolean }[];
}) {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.title} href={tab.href} aria-current={tab.isCurrent ? "page" : undefined}>
          {tab.title}
        </a>
      ))}
    </nav>
  );
}

export type Fact = [label: string, value: ComponentChildren];

/** Show labelled values. Empty values are omitted. */
export function Facts({ facts }: { facts: Fact[] }) {
  return (
    <dl class="facts">
      {facts
        .filter(([, value]) => value || value === 0)
        .map(([label, value]) => (
          <div key={label}>
            <dt>{label}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

export function Loading({ children = "Loading …" }: { children?: ComponentChildren }) {
  return (
    <div class="empty loading" role="status">
      {children}
    </div>
  );
}

export function Empty({ children }: { children: ComponentChildren }) {
  return <div class="empty">{children}</div>;
}
