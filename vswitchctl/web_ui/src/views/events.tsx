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
import { idOf, nodesById, objectOf } from "../objects/nodes";
import { eventKey, events, pollError, type HostEvent } from "../state/events";
import { acls, networks, routers, topologies } from "../state/inventory";
import type { ObjectRef } from "../state/router";
import { hostColumn } from "./columns";

const MAX_RECENT_EVENTS = 6;

/** Many messages need two lines. */
const ROW_HEIGHT = 46;

const WARNING_KINDS = /\.(failed|lost|refused|expired|exhausted|duplicate|found|down)$/;

/** The steps by which a host carries out a change. The event "topology.applied" reports the result. */
const INTERNAL_KINDS = /^(operation\.(begun|step|ended)|(link|bridge|port)\.(made|plugged|gone))$/;

// Saved openings of older releases have the kind "operation.step", so only the entity identifies them all.
const isOpening = ({ entity }: HostEvent) => entity === "outside";

const isInternal = (event: HostEvent) => INTERNAL_KINDS.test(event.kind) && !isOpening(event);
const isWarning = (event: HostEvent) => WARNING_KINDS.test(event.kind) || isOpening(event);

const LISTS = { network: networks, router: routers, acl: acls };

/** Check whether an object has a detail view. An event outlives its object. */
function exists(object: ObjectRef): boolean {
  const { kind, name } = object;
  if (kind === "node") return nodesById.value.has(idOf(object));
  if (kind === "topology") return Boolean(topologies.data.value?.some((topology) => topology.name === name));
  if (kind !== "network" && kind !== "router" && kind !== "acl") return true;
  return Boolean(LISTS[kind].data.value?.some((other) => idOf(other) === idOf(object)));
}

function EventObject({ event }: { event: HostEvent }) {
  const object = objectOf(event) ?? { kind: "topology", topology: "", name: event.topology };
  return exists(object) ? <ObjectLink {...object} /> : <>{object.name}</>;
}

const COLUMNS: Column<HostEvent>[] = [
  { title: "Time", value: (event) => event.time, render: (event) => formatTime(event.time), width: 1.8 },
  {
    title: "Event",
    value: (event) => event.kind,
    render: (event) => <Badge tone={isWarning(event) ? "warn" : "neutral"}>{event.kind}</Badge>,
    width: 1.6,
  },
  hostColumn,
  {
    title: "Object",
    value: (event) => objectOf(event)?.name ?? event.topology,
    render: (event) => (event.entity || event.topology) && <EventObject event={event} />,
    width: 1.2,
  },
  { title: "Message", value: (event) => event.message, width: 4.6, wraps: true, onPhone: "leads" },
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
  const [showsSteps, setShowsSteps] = useState(false);
  const [selected, setSelected] = useState<HostEvent>();
  return (
    <View title="Events" fill>
      {pollError.value && (
        <Notice tone="warn">Events of other hosts may be missing: {pollError.value}</Notice>
      )}
      <Table
        label="Events"
        rows={events.value?.filter((event) =>
          onlyWarnings ? WARNING_KINDS.test(event.kind) : showsSteps || !isInternal(event),
        )}
        columns={COLUMNS}
        rowKey={eventKey}
        rowHeight={ROW_HEIGHT}
        onRowClick={setSelected}
        empty="There are no recent events."
        fill
        toolbar={
          <>
            <label class="row">
              <input type="checkbox" checked={onlyWarnings} onChange={() => setOnlyWarnings(!onlyWarnings)} />
              Only warnings
            </label>
            <label class="row">
              <input type="checkbox" checked={showsSteps} onChange={() => setShowsSteps(!showsSteps)} />
              Show internal steps ({events.value?.filter(isInternal).length ?? 0})
            </label>
          </>
        }
      />
      {selected && <EventDialog event={selected} onClose={() => setSelected(undefined)} />}
    </View>
  );
}

export function RecentEvents({ filter = () => true }: { filter?: (event: HostEvent) => boolean }) {
  const rows = events.value
    ?.filter((event) => !isInternal(event) && filter(event))
    .slice(0, MAX_RECENT_EVENTS);
  if (!rows?.length) return null;
  return (
    <Card title="Recent events" actions={<a href="#events">All events</a>}>
      <Table label="Recent events" rows={rows} columns={COLUMNS} rowKey={eventKey} rowHeight={ROW_HEIGHT} />
    </Card>
  );
}
