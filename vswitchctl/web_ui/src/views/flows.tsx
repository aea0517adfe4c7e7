/** The view "Flows": the OpenFlow flows of all hosts in words, with their counters. */

import { useState } from "preact/hooks";
import { Badge, type Column, Dialog, Facts, Notice, SourceLink, Table, View } from "../components";
import { formatBytes, formatCalls, formatNumber, formatRate } from "../format";
import { type Flow, flowKey, type FlowPage, PAGE_SIZE, useFlows } from "../state/flows";
import { faults } from "../state/health";
import { route } from "../state/router";
import { FlowFilters } from "./flow_filters";
import { ProblemList } from "./problems";

/** The words of most flows fit into two lines. */
const ROW_HEIGHT = 46;

const COLUMNS: Column<Flow>[] = [
  { title: "Bridge", value: (flow) => flow.bridge },
  { title: "Table", value: (flow) => flow.table, width: 1.2 },
  {
    title: "Priority",
    value: (flow) => flow.priority,
    render: (flow) => flow.priority,
    numeric: true,
    width: 0.7,
  },
  {
    title: "Match and actions",
    value: (flow) => flow.words,
    render: ({ drift, words, installed_by }) => (
      <>
        {drift && <Badge tone="warn">{drift}</Badge>} {words}
        {installed_by?.length > 0 && <span class="soft"> ({formatCalls(installed_by)})</span>}
      </>
    ),
    width: 5,
    wraps: true,
    onPhone: "leads",
  },
  { title: "Packets", value: (flow) => flow.packets, numeric: true },
  {
    title: "Bytes",
    value: (flow) => flow.bytes,
    render: (flow) => formatBytes(flow.bytes),
    numeric: true,
    width: 0.7,
  },
  {
    title: "Rate",
    value: (flow) => flow.bytes_per_second ?? 0,
    render: (flow) => (flow.bytes_per_second ? <b>{formatRate(flow.bytes_per_second)}</b> : null),
    numeric: true,
  },
];

/** In these orders, the flows that pass every packet to the next table would fill the screen. */
const TRAFFIC_ORDERS = ["rate", "packets", "bytes"];

const onlyPassesOn = ({ match, actions, drift }: Flow) =>
  !match && !drift && /^goto_table:\d+$/.test(actions);

function formatSeconds(seconds: number): string {
  return seconds ? `${formatNumber(Math.ceil(seconds))} s` : "";
}

function FlowDialog({ flow, onClose }: { flow: Flow; onClose: () => void }) {
  const [topology] = flow.entity.split("/");
  const packetRate = flow.packets_per_second
    ? ` (${formatNumber(Math.ceil(flow.packets_per_second))} per second)`
    : "";
  return (
    <Dialog title={`Flow of ${flow.bridge}`} onClose={onClose} wide>
      <p>{flow.words}</p>
      <Facts
        facts={[
          ["Host", flow.host],
          ["Table", flow.table === String(flow.table_id) ? flow.table : `${flow.table} (${flow.table_id})`],
          ["Priority", flow.priority],
          ["Match", flow.match && <code>{flow.match}</code>],
          ["Actions", <code>{flow.actions}</code>],
          ["Cookie", <code>{flow.cookie}</code>],
          ["Object", flow.rule ? `${flow.entity}, rule ${flow.rule}` : flow.entity],
          ["Declared in", flow.source && <SourceLink topology={topology} source={flow.source} />],
          ["Installed by", formatCalls(flow.installed_by)],
          ["Packets", `${formatNumber(flow.packets)}${packetRate}`],
          ["Bytes", formatNumber(flow.bytes)],
          ["Flags", flow.flags?.join(", ")],
          ["Age", formatSeconds(flow.age)],
          ["Idle timeout", formatSeconds(flow.idle_timeout)],
          ["Hard timeout", formatSeconds(flow.hard_timeout)],
        ]}
      />
    </Dialog>
  );
}

function pageHref(cursor: string): string {
  const query = new URLSearchParams(route.value.query);
  query.delete("cursor");
  if (cursor) query.set("cursor", cursor);
  return `#flows?${query}`;
}

function Pages({ page }: { page: FlowPage }) {
  const { query } = route.value;
  const isCut = (query.get("sort") ?? "table") !== "table" && page.flows.length === PAGE_SIZE;
  return (
    <>
      {query.has("cursor") && (
        <a class="button" href={pageHref("")}>
          First page
        </a>
      )}
      {page.next && (
        <a class="button" href={pageHref(page.next)}>
          Next page
        </a>
      )}
      {isCut && <span class="soft">Only the first {PAGE_SIZE} flows in this order were read.</span>}
    </>
  );
}

export function FlowsView() {
  const { query } = route.value;
  const { data: page, error, isLoading } = useFlows(query);
  const [selected, setSelected] = useState<Flow>();
  const current = selected && page?.flows.find((flow) => flowKey(flow) === flowKey(selected));
  const [showsAll, setShowsAll] = useState(false);
  const canHide = TRAFFIC_ORDERS.includes(query.get("sort") ?? "") && page?.flows.some(onlyPassesOn);
  const rows = canHide && !showsAll ? page?.flows.filter((flow) => !onlyPassesOn(flow)) : page?.flows;
  const toolbar = page && (
    <>
      <Pages page={page} />
      {canHide && (
        <label class="row soft">
          <input type="checkbox" checked={showsAll} onChange={() => setShowsAll(!showsAll)} />
          Show flows that only lead to the next table
        </label>
      )}
    </>
  );
  return (
    <View title="Flows" fill>
      <FlowFilters />
      <ProblemList items={faults.value.problems.filter(({ cause }) => cause.startsWith("foreign-flows:"))} />
      {page && page.missingHosts.length > 0 && (
        <Notice tone="warn">
          This view lacks the flows of hosts that do not reply: {page.missingHosts.join(", ")}.
        </Notice>
      )}
      {error && !isLoading ? (
        <Notice tone="bad">The flows cannot be read: {error}</Notice>
      ) : (
        <Table
          label="Flows"
          rows={rows}
          columns={COLUMNS}
          rowKey={flowKey}
          rowHeight={ROW_HEIGHT}
          onRowClick={setSelected}
          empty={query.size ? "No flow matches the filters." : "There are no flows."}
          isPartial={page?.flows.length === PAGE_SIZE || query.has("cursor")}
          toolbar={toolbar}
          fill
        />
      )}
      {selected && <FlowDialog flow={current ?? selected} onClose={() => setSelected(undefined)} />}
    </View>
  );
}
