/** The frames of the list views and of the detail views. */

import { Waypoints } from "lucide-preact";
import type { ComponentChildren, ComponentType } from "preact";
import {
  Card,
  Empty,
  Facts,
  Loading,
  ObjectLink,
  SourceLink,
  StateBadge,
  Table,
  Tabs,
  TenantBadge,
  View,
  type Fact,
  type TableProps,
} from "../components";
import { TopologyActions } from "../editor";
import type { ObjectHealth } from "../objects/health";
import { idOf, kindTitle, type Rates } from "../objects/nodes";
import { href, objectHref, route, type ObjectKind } from "../state/router";
import { HealthCard } from "./problems";
import { RateChart } from "./rate_chart";
import "./views.css";

/** Show one of several tables. The second part of the address selects the table. */
export function TabbedView({
  title,
  tabs,
  actions = {},
}: {
  title: string;
  tabs: Record<string, () => ComponentChildren>;
  /** The buttons of each tab. */
  actions?: Record<string, ComponentChildren>;
}) {
  const { view, parts } = route.value;
  const slug = (tab: string) => tab.toLowerCase().replaceAll(" ", "-");
  const titles = Object.keys(tabs);
  const current = titles.find((tab) => slug(tab) === parts[0]) ?? titles[0];
  const Content = tabs[current];
  return (
    <View title={title} actions={actions[current]} fill>
      <Tabs
        label={title}
        tabs={titles.map((tab) => ({
          title: tab,
          href: href([view, slug(tab)]),
          isCurrent: tab === current,
        }))}
      />
      <Content />
    </View>
  );
}

/** Show a table in a card. A table without rows is omitted, unless it has a text for that case. */
export function TableCard<Row>({
  note,
  actions,
  ...props
}: TableProps<Row> & { note?: string; actions?: ComponentChildren }) {
  return props.rows?.length || props.empty ? (
    <Card
      title={props.label}
      actions={
        <>
          {note && <small class="soft">{note}</small>}
          {actions}
        </>
      }
    >
      <Table {...props} />
    </Card>
  ) : null;
}

interface Described {
  name: string;
  topology?: string;
  tenant?: string;
  description?: string;
  entity?: string;
  source?: string | null;
  status?: string;
  reason?: string;
}

/** Return a view that looks up the object in its address, and shows that object with `Content`. */
export function detailView<Subject extends Described>(
  objects: () => Subject[] | undefined,
  Content: ComponentType<{ object: Subject }>,
) {
  return function DetailView() {
    const id = route.value.parts.join("/");
    const candidates = objects();
    if (!candidates) return <Loading />;
    const object = candidates.find(
      ({ topology, name }) => (topology ? idOf({ topology, name }) : name) === id,
    );
    if (object) return <Content key={id} object={object} />;
    return (
      <View title="Not found">
        <Empty>
          {kindTitle(route.value.view)} {id} does not exist.
        </Empty>
      </View>
    );
  };
}

interface DetailProps {
  kind: ObjectKind;
  /** A more specific name of the kind, such as "VM" for a node. */
  label?: string;
  object: Described;
  facts?: Fact[];
  health?: ObjectHealth;
  rates?: Rates;
  isBridge?: boolean;
  actions?: ComponentChildren;
  notices?: ComponentChildren;
  children?: ComponentChildren;
}

export function Detail({
  kind,
  label = kindTitle(kind),
  object,
  facts = [],
  health,
  rates,
  isBridge,
  actions,
  notices,
  children,
}: DetailProps) {
  const { name, topology = "", tenant = "", source, status, reason } = object;
  const reference = { kind, topology, name };
  const mapHref = href(["map"], { select: decodeURIComponent(objectHref(reference).slice(1)) });
  return (
    <View
      title={name}
      subtitle={
        <>
          {label}
          <TenantBadge name={tenant} />
        </>
      }
      actions={
        <>
          {actions}
          <TopologyActions object={reference} />
          {["host", "node", "network", "router"].includes(kind) && (
            <a class="button" href={mapHref}>
              <Waypoints />
              Show on the map
            </a>
          )}
        </>
      }
    >
      {notices}
      <div class="card-grid">
        <Card title="Summary">
          <Facts
            facts={[
              ["Description", object.description],
              [
                "Sync",
                status && (
                  <>
                    <StateBadge state={status} /> {reason}
                  </>
                ),
              ],
              ...facts,
              ["Topology", topology && <ObjectLink kind="topology" name={topology} />],
              [
                "Declared in",
                source && <SourceLink topology={topology} source={source} entity={object.entity} />,
              ],
            ]}
          />
        </Card>
        {(health || rates) && (
          <div class="stack">
            {health && <HealthCard health={health} />}
            {rates && <RateChart rates={rates} isBridge={isBridge} />}
          </div>
        )}
      </div>
      {children}
    </View>
  );
}
