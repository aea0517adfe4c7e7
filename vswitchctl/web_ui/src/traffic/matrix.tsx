/** The reachability matrix: which groups of endpoints may open connections to which other groups. */

import { useState } from "preact/hooks";
import { api, body, type Schemas } from "../api/client";
import { Badge, Dialog, Empty, Loading, Notice, SourceLink, Table } from "../components";
import { compareNames, count } from "../format";
import { site } from "../maps/site";
import { revision, useQuery } from "../state/resource";
import { href, navigate, route } from "../state/router";
import { isPhone } from "../state/screen";
import { tenantColor } from "../state/tenants";
import { PROTOCOLS, shortName } from "./endpoints";

type Reachability = Schemas["ReachabilityView"];
type Cell = Schemas["CellView"];

/** A matrix with more groups than this has symbols in its cells instead of ports. */
const MAX_GROUPS_WITH_TEXT = 8;
const MAX_NAMED_MEMBERS = 2;

const SYMBOLS = { all: "●", some: "◐", none: "○", undecided: "?" };

export function Matrix() {
  const { query } = route.value;
  const byTopology = Map.groupBy(site.value.nodes.values(), (node) => node.topology);
  const topologies = [...byTopology.keys()].sort(compareNames);
  const topology = query.get("topology") ?? topologies.at(0);
  const within = query.get("within") ?? "";
  const nodes = (byTopology.get(topology ?? "") ?? []).filter((node) => node.interfaces.length);
  const { data, error } = useQuery(
    async (signal) =>
      topology
        ? body(
            api.GET("/topologies/{name}:reachability", {
              params: { path: { name: topology }, query: within ? { within } : {} },
              signal,
            }),
          )
        : undefined,
    [topology, within, revision.value],
  );
  if (!topology) return <Empty>No topology has been applied.</Empty>;
  const show = (changes: Record<string, string>) =>
    navigate(href(["traffic", "matrix"], { topology, ...changes }));
  const options = (names: string[]) =>
    [...new Set(names)].sort(compareNames).map((name) => <option>{name}</option>);
  return (
    <>
      <div class="row">
        {topologies.length > 1 && (
          <select
            aria-label="Topology"
            value={topology}
            onChange={(event) => show({ topology: event.currentTarget.value })}
          >
            {options(topologies)}
          </select>
        )}
        <select
          aria-label="Endpoints"
          value={within}
          onChange={(event) => show({ within: event.currentTarget.value })}
        >
          <option value="">All endpoints</option>
          <optgroup label="Tenants">{options(nodes.map((node) => node.tenant))}</optgroup>
          <optgroup label="Networks">{options(nodes.flatMap((node) => node.networks))}</optgroup>
        </select>
        <span class="reach all">{SYMBOLS.all} all traffic</span>
        <span class="reach some">{SYMBOLS.some} some traffic</span>
        <span class="reach none">{SYMBOLS.none} no traffic</span>
        <span class="soft">· not connected</span>
      </div>
      {error ? <Notice tone="bad">{error}</Notice> : <LoadedGrid matrix={data} />}
      <p class="path-hint soft">
        The matrix shows what the topology allows. To check the installed flows and the faults, select a cell
        and trace its path.
      </p>
    </>
  );
}

function LoadedGrid({ matrix }: { matrix: Reachability | undefined }) {
  if (!matrix) return <Loading />;
  if (!matrix.groups.length) return <Empty>The topology has no endpoints.</Empty>;
  return <Grid key={`${matrix.topology} ${matrix.groups.length}`} matrix={matrix} />;
}

const WAYS = {
  "": "",
  "link-local": " by link-local address",
  nat: " through NAT",
  "other-address": " with another address",
};

/**
 * Return the verdict on each class of IP traffic for which both groups have addresses. Traffic by another way
 * is listed only if it may pass although it does not pass between the primary addresses.
 */
function verdictsOf({ traffic }: Reachability, cell: Cell) {
  const verdicts = traffic
    .map((kind, index) => ({
      ...kind,
      name: kind.name + WAYS[kind.way],
      reaches: cell.reaches[index],
      isUndecided: cell.why[index] === "undecided",
      reason: cell.reasons[index],
      line: cell.sources[index],
    }))
    .filter((_, index) => cell.why[index] !== "address")
    .filter(({ way, reaches, isUndecided }) => !way || reaches || isUndecided)
    .filter(({ direct }) => !direct.some((twin) => cell.reaches[twin]));
  const ipVerdicts = verdicts.filter(({ version }) => version);
  return ipVerdicts.some(({ reaches }) => reaches) ? ipVerdicts : verdicts;
}

function verdictWord({ reaches, isUndecided }: { reaches: boolean; isUndecided: boolean }): string {
  if (isUndecided) return "undecided";
  return reaches ? "allowed" : "blocked";
}

function groupName({ topology, groups }: Reachability, index: number): string {
  const { members, network } = groups[index];
  if (members.length <= MAX_NAMED_MEMBERS) return members.map((end) => shortName(topology, end)).join(", ");
  const isWholeNetwork = groups.filter((group) => group.network === network).length === 1;
  return isWholeNetwork ? network : `${shortName(topology, members[0])} and ${members.length - 1} more`;
}

function Grid({ matrix }: { matrix: Reachability }) {
  const { groups } = matrix;
  const [selected, setSelected] = useState("");
  const cells = new Map(matrix.cells.map((cell) => [`${cell.source} ${cell.to}`, cell]));
  const order = [...groups.keys()].sort(
    (a, b) =>
      compareNames(groups[a].tenant, groups[b].tenant) || compareNames(groups[a].network, groups[b].network),
  );
  const isDense = isPhone.value || groups.length > MAX_GROUPS_WITH_TEXT;
  const selectedCell = cells.get(selected);

  function heading(index: number) {
    const { tenant, network, members } = groups[index];
    const name = groupName(matrix, index);
    return (
      <div title={`tenant ${tenant}, network ${network}`}>
        <i class="tenant-dot" style={{ background: tenantColor(tenant) }} />
        {name}{" "}
        <small class="soft">{name === network ? count(members.length, "endpoint") : `in ${network}`}</small>
      </div>
    );
  }

  function content(source: number, to: number) {
    const cell = cells.get(`${source} ${to}`);
    if (!cell)
      return (
        source !== to && (
          <span role="img" aria-label="not connected">
            ·
          </span>
        )
      );
    const verdicts = verdictsOf(matrix, cell);
    const allowed = verdicts.filter(({ reaches }) => reaches);
    let extent: keyof typeof SYMBOLS = "some";
    if (!allowed.length) extent = verdicts.some(({ isUndecided }) => isUndecided) ? "undecided" : "none";
    else if (allowed.length === verdicts.length) extent = "all";
    const text = {
      all: "all traffic",
      none: "no traffic",
      undecided: "undecided",
      some: [...new Set(allowed.map(({ name }) => name))].join(", "),
    }[extent];
    const label = `${groupName(matrix, source)} to ${groupName(matrix, to)}: ${text}`;
    return (
      <button
        class={`reach ${extent}`}
        aria-label={label}
        title={label}
        onClick={() => setSelected(`${source} ${to}`)}
      >
        {SYMBOLS[extent]} {!isDense && text}
      </button>
    );
  }

  return (
    <div class={isDense ? "matrix dense" : "matrix"} tabIndex={0}>
      <table aria-label="Reachability">
        <thead>
          <tr>
            <td>From ↓ to →</td>
            {order.map((index) => (
              <th scope="col">{heading(index)}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {order.map((source) => (
            <tr>
              <th scope="row">{heading(source)}</th>
              {order.map((to) => (
                <td>{content(source, to)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {selectedCell && <CellDetails matrix={matrix} cell={selectedCell} onClose={() => setSelected("")} />}
    </div>
  );
}

function CellDetails({ matrix, cell, onClose }: { matrix: Reachability; cell: Cell; onClose: () => void }) {
  const { topology, groups } = matrix;
  const source = groups[cell.source].members[0];
  const destination = groups[cell.to].members.find((end) => end !== source);
  const addresses = [...site.value.nodes.values()]
    .filter((node) => node.topology === topology)
    .flatMap((node) => node.attachments)
    .find(({ end }) => end === source)?.addresses;

  function traceLink({ name, port, version, way }: Schemas["TrafficView"]) {
    const protocol = PROTOCOLS.find((known) => name.startsWith(known));
    const address = version === 6 ? addresses?.find((text) => text.includes(":")) : "";
    const query = {
      from: `${topology}/${source}`,
      to: `${topology}/${destination}`,
      protocol,
      port: protocol === "icmp" ? "" : port,
      address,
    };
    return protocol && destination && !way && <a href={href(["path"], query)}>Trace</a>;
  }

  return (
    <Dialog
      title={`From ${groupName(matrix, cell.source)} to ${groupName(matrix, cell.to)}`}
      onClose={onClose}
      wide
    >
      <Table
        label="Verdicts"
        rows={verdictsOf(matrix, cell)}
        columns={[
          {
            title: "Traffic",
            width: 1.3,
            value: ({ name, version }) => (version ? `${name} (IPv${version})` : "not IP"),
          },
          {
            title: "Verdict",
            value: verdictWord,
            render: (verdict) => <Badge tone={verdict.reaches ? "ok" : "warn"}>{verdictWord(verdict)}</Badge>,
          },
          { title: "Reason", width: 3.5, value: ({ reason }) => reason },
          {
            title: "Line",
            width: 1.1,
            value: ({ line }) => line,
            render: ({ line }) => <SourceLink topology={topology} source={line} />,
          },
          { title: "", width: 0.6, value: () => "", render: traceLink },
        ]}
      />
    </Dialog>
  );
}
