/** The results of a search. */

import { useEffect } from "preact/hooks";
import { ObjectLink, Table, View, type Column } from "../components";
import { count } from "../format";
import { isSearchComplete, search, type SearchEntry } from "../objects/search";
import { navigate, objectHref, route } from "../state/router";
import { tenantColumn } from "./columns";

const COLUMNS: Column<SearchEntry>[] = [
  {
    title: "Name",
    value: (entry) => entry.title,
    render: (entry) => <ObjectLink {...entry.object}>{entry.title}</ObjectLink>,
    width: 1.5,
  },
  { title: "Kind", value: (entry) => entry.kind },
  tenantColumn,
  { title: "Topology", value: (entry) => entry.object.topology },
  { title: "Details", value: (entry) => [...entry.terms, ...entry.macs].join(" · "), width: 4 },
];

export function SearchView() {
  const text = route.value.parts.join("/");
  const results = search(text);
  const isComplete = isSearchComplete.value;
  const shouldOpen =
    route.value.query.has("open") && text && results.length > 0 && (isComplete || results[0].title === text);
  useEffect(() => {
    if (!shouldOpen) return;
    navigate(objectHref(results[0].object), { replace: true });
    document.querySelector("main")?.focus();
  }, [shouldOpen]);
  return (
    <View
      title="Search"
      subtitle={text ? `${count(results.length, "match", "matches")} for “${text}”` : "All objects"}
      fill
    >
      <Table
        key={text}
        label="Search results"
        rows={results.length || isComplete ? results : undefined}
        columns={COLUMNS}
        empty="No object has this name or address."
        fill
      />
    </View>
  );
}
