/** The recent events of all hosts. */

import { useState } from "preact/hooks";
import {
  Badge,
  Card,
  Dialog,
  Facts,
  Notice,
  ObjectLink,
  Table,
  View,
  type Column,
  type Fact,
} from "../components";
import { formatTime } from "../format";
import { objectOf } from "../objects/nodes";
import { eventKey, events, pollError, type HostEvent } from "../state/events";
import { hostColumn } from "./columns";

const MAX_RECENT_EVENTS = 6;
const WARNING_KINDS = /\.(failed|lost|refused|expired|exhausted|duplicate|found|down)$/;

const COLUMNS: Column<HostEvent>[] = [
  { title: "Time", value: (event) => event.time, render: (event) => formatTime(event.time), width: 1.8 },
  {
    title: "Event",
    value: (event) => event.kind,
    render: ({ kind }) => <Badge tone={WARNING_KINDS.test(kind) ? "warn" : "neutral"}>{kind}</Badge>,
    width: 1.6,
  },
  hostColumn,
  {
    title: "Object",
    value: (event) => objectOf(event)?.name ?? event.topology,
    render: (event) => <ObjectLink {...(objectOf(event) ?? { kind: "topology", name: event.topology })} />,
    width: 1.2,
  },
  { title: "Message", value: (event) => event.message, width: 4.6 },
];

function EventDialog({ event, onClose }: { event: HostEvent; onClose: () => void }) {
  const fields = Object.entries(event.fields ?? {}).map(([name, value]): Fact => [name, String(value)]);
  return (
    <Dialog title={event.kind} onClose={onClose}>
      <p>{event.message}</p>
      <Facts
        facts={[
          ["Time", formatTime(event.time)],
          ["Host", event.host],
          ["Topology", event.topology],
          ["Object", event.entity],
          ...fields,
        ]}
      />
    </Dialog>
  );
}

export function EventsView() {
  const [onlyWarnings, setOnlyWarnings] = useState(false);
  const [selected, setSelected] = useState<HostEvent>();
  return (
    <View title="Events" fill>
      {pollError.value && (
        <Notice tone="warn">Events of other hosts may be missing: {pollError.value}</Notice>
      )}
      <Table
        label="Events"
        rows={events.value?.filter(({ kind }) => !onlyWarnings || WARNING_KINDS.test(kind))}
        columns={COLUMNS}
        rowKey={eventKey}
        onRowClick={setSelected}
        empty="There are no recent events."
        fill
        toolbar={
          <label class="row">
            <input type="checkbox" checked={onlyWarnings} onChange={() => setOnlyWarnings(!onlyWarnings)} />
            Only warnings
          </label>
        }
      />
      {selected && <EventDialog event={selected} onClose={() => setSelected(undefined)} />}
    </View>
  );
}

export function RecentEvents({ filter = () => true }: { filter?: (event: HostEvent) => boolean }) {
  const rows = events.value
    ?.filter((event) => event.kind !== "operation.step" && filter(event))
    .slice(0, MAX_RECENT_EVENTS);
  if (!rows?.length) return null;
  return (
    <Card title="Recent events" actions={<a href="#events">All events</a>}>
      <Table label="Recent events" rows={rows} columns={COLUMNS} rowKey={eventKey} />
    </Card>
  );
}
