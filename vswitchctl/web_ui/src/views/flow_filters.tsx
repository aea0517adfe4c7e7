/** The form for the filters of `GET /flows`. The address of the view has the same parameters as the request. */

import { useLayoutEffect, useRef } from "preact/hooks";
import { nodes } from "../objects/nodes";
import { navigate, route } from "../state/router";

interface Filter {
  name: string;
  label: string;
  example?: string;
  /** Whether the field takes several values, separated by spaces. */
  repeats?: boolean;
  isNumber?: boolean;
  /** The titles by value. The first value is the default of the API. */
  choices?: Record<string, string>;
}

const MAIN_FILTERS: Filter[] = [
  { name: "bridge", label: "Bridges", example: "all", repeats: true },
  { name: "port", label: "Ports", example: "VM:INTERFACE", repeats: true },
  { name: "table", label: "Tables", example: "name or number", repeats: true },
  { name: "packet", label: "Hit by packet", example: "tcp,ip_dst=10.1.0.5" },
  {
    name: "sort",
    label: "Order",
    choices: {
      "": "By table",
      rate: "Busiest now",
      packets: "Most packets",
      bytes: "Most bytes",
      age: "Newest",
    },
  },
];

const FURTHER_FILTERS: Filter[] = [
  { name: "match", label: "Could match", example: "ip_dst=10.1.0.5", repeats: true },
  { name: "has", label: "Has fields", example: "tcp_dst", repeats: true },
  { name: "cookie", label: "Cookie", example: "0x2a/0xff" },
  { name: "host", label: "Host" },
  { name: "topology", label: "Topology" },
  { name: "tenant", label: "Tenant" },
  { name: "network", label: "Network" },
  { name: "entity", label: "Object", example: "networks/NAME" },
  { name: "acl", label: "ACL" },
  { name: "rule", label: "Rule number", isNumber: true },
  {
    name: "source",
    label: "Set of flows",
    choices: { "": "Installed", desired: "Compiled", diff: "Differences in own flows" },
  },
];

function submit(form: HTMLFormElement): void {
  const values = new FormData(form);
  const query = new URLSearchParams();
  for (const { name, repeats } of [...MAIN_FILTERS, ...FURTHER_FILTERS]) {
    const text = String(values.get(name) ?? "").trim();
    for (const value of repeats ? text.split(/\s+/) : [text]) {
      if (value) query.append(name, value);
    }
  }
  navigate(query.size ? `#flows?${query}` : "#flows");
}

function Field({ name, label, example, choices, isNumber }: Filter) {
  return (
    <label class="field">
      {label}
      {choices ? (
        <select name={name} onChange={(event) => event.currentTarget.form?.requestSubmit()}>
          {Object.entries(choices).map(([choice, title]) => (
            <option value={choice}>{title}</option>
          ))}
        </select>
      ) : (
        <input
          name={name}
          type={isNumber ? "number" : undefined}
          min={isNumber ? 1 : undefined}
          placeholder={example}
          list={name === "bridge" ? "flow-bridges" : undefined}
          autocomplete="off"
          spellcheck={false}
        />
      )}
    </label>
  );
}

export function FlowFilters() {
  const { query } = route.value;
  const bridges = new Set(nodes.value.filter(({ kind }) => kind === "bridge").map(({ name }) => name));
  // The fields keep what the user types, until the address changes.
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => {
    for (const { name } of [...MAIN_FILTERS, ...FURTHER_FILTERS]) {
      const field = form.current!.elements.namedItem(name) as HTMLInputElement;
      field.value = query.getAll(name).join(" ");
    }
  }, [query]);
  return (
    <form
      ref={form}
      class="stack"
      aria-label="Filters"
      onSubmit={(event) => {
        event.preventDefault();
        submit(event.currentTarget);
      }}
    >
      <div class="flow-filters">
        {MAIN_FILTERS.map((filter) => (
          <Field {...filter} />
        ))}
        <div class="row">
          <button class="primary">Show</button>
          {query.size > 0 && <a href="#flows">Clear</a>}
        </div>
      </div>
      <details open={FURTHER_FILTERS.some(({ name }) => query.has(name))}>
        <summary>More filters</summary>
        <div class="flow-filters">
          {FURTHER_FILTERS.map((filter) => (
            <Field {...filter} />
          ))}
        </div>
      </details>
      <datalist id="flow-bridges">
        {[...bridges].map((name) => (
          <option value={name} />
        ))}
      </datalist>
    </form>
  );
}
