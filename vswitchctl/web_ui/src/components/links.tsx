/** Links to objects and to lines of topology files. */

import type { ComponentChildren } from "preact";
import { manualOfProblem } from "../state/manual";
import { href, objectHref, type ObjectKind } from "../state/router";
import { isTenant } from "../state/session";

export function ObjectLink({
  kind,
  topology = "",
  name,
  children,
}: {
  kind: ObjectKind;
  topology?: string;
  name: string;
  children?: ComponentChildren;
}) {
  if (kind === "host" && isTenant.value) return <>{children ?? name}</>; // Tenants cannot open hosts.
  return name ? <a href={objectHref({ kind, topology, name })}>{children ?? name}</a> : null;
}

/** Return links to several objects, separated by commas, or null if there are no names. */
export function objectLinks(kind: ObjectKind, topology: string, names: readonly string[]) {
  if (!names.length) return null;
  return names.map((name, index) => [
    index > 0 && ", ",
    <ObjectLink kind={kind} topology={topology} name={name} />,
  ]);
}

/** Show a location such as "site.yaml:12" as a link to the editor. Tenants cannot open the editor. */
export function SourceLink({
  topology,
  source,
  entity,
}: {
  topology: string;
  source?: string | null;
  entity?: string;
}) {
  const [, file, line] = /^(.*):(\d+)$/.exec(source ?? "") ?? [];
  if (!line || !topology || isTenant.value) return <>{source}</>;
  return (
    <a href={href(["edit", topology], { line, file, entity })} title={`${file}:${line}`}>
      {file.split("/").at(-1)}:{line}
    </a>
  );
}

/** Show the remedy of a problem, with a link to the page of the manual for that kind of problem. */
export function Remedy({ kind, children }: { kind?: string; children: string }) {
  return (
    <>
      {children}{" "}
      <a class="remedy-link" href={manualOfProblem(kind)} target="_blank">
        Read more
      </a>
    </>
  );
}
