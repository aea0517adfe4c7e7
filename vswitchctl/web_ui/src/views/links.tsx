/** The links of a node, with their traffic, the values that they emulate, and the flows of their ports. */

import type { Schemas } from "../api/client";
import type { Column } from "../components";
import { formatRate } from "../format";
import { type LinkRates, ratesOfLink } from "../objects/link_rates";
import { idOf, linksOf, type MapNode } from "../objects/nodes";
import { href } from "../state/router";
import { syncColumn } from "./columns";
import { TableCard } from "./frames";

type Row = Schemas["MapLink"] & { rates?: LinkRates; flows?: string };

function rateColumn(title: string, direction: keyof LinkRates): Column<Row> {
  return {
    title,
    value: ({ rates }) => rates && Math.round(rates[direction]),
    render: ({ rates }) => rates && formatRate(rates[direction]),
    numeric: true,
  };
}

const COLUMNS: Column<Row>[] = [
  { title: "Link", value: (row) => row.name, width: 2.4 },
  { title: "Emulates", value: (row) => row.emulate, width: 3, wraps: true },
  rateColumn("Sent", "sent"),
  rateColumn("Received", "received"),
  syncColumn,
  {
    title: "",
    value: () => "",
    render: ({ name, flows }) =>
      flows && (
        <a href={flows} aria-label={`Flows of ${name}`}>
          Flows
        </a>
      ),
    width: 0.7,
  },
];

/** Return the address of the flows of a link's port, if one of its ends is a bridge. */
function flowsOfPort(link: Schemas["MapLink"], ends: MapNode[]): string | undefined {
  const bridge = ends.find(({ kind }) => kind === "bridge");
  return bridge && href(["flows"], { bridge: bridge.name, port: idOf(link) });
}

export function LinksCard({ node }: { node: MapNode }) {
  const rows = linksOf(node).map(({ link, far }) => ({
    ...link,
    rates: ratesOfLink(`${link.topology}/links/${link.name}`, node.name),
    flows: flowsOfPort(link, [node, far]),
  }));
  return <TableCard label="Links" rows={rows} columns={COLUMNS} rowKey={idOf} />;
}
