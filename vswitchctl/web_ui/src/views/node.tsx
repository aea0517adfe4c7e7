/** The detail views of a node, and of a VM that is in no topology. */

import { Pin, Route } from "lucide-preact";
import { CaptureButton } from "../actions/capture";
import { MigrateButton } from "../actions/migrate";
import { VerifyButton } from "../actions/verify";
import { api, body, type Schemas } from "../api/client";
import { Notice, ObjectLink, objectLinks, StateBadge, type Column } from "../components";
import { FormButton } from "../forms";
import { domainState, healthOfNode } from "../objects/health";
import {
  domainOf,
  domainsByUuid,
  idOf,
  interfacesOf,
  isEndpoint,
  kindTitle,
  neighborsOf,
  nodeIdOf,
  nodes,
  ratesOf,
  type MapNode,
} from "../objects/nodes";
import { documents, healthChecks, natRules, vms } from "../state/inventory";
import { useQuery } from "../state/resource";
import { href } from "../state/router";
import { isOperator } from "../state/session";
import { AuditNotice } from "./acls";
import { stateColumn } from "./columns";
import { RecentEvents } from "./events";
import { FlowsButton } from "./flow_links";
import { Detail, detailView, TableCard } from "./frames";
import { LinksCard } from "./links";
import { MirrorsCard } from "./mirrors";
import { EndpointsCard, InterfacesCard, NODE_COLUMNS } from "./node_tables";
import { NAT_COLUMNS } from "./routers";
import { RulesCard } from "./rules";
import { latestMigrations, MIGRATION_COLUMNS } from "./vms";

function linkState(nic: Schemas["NicView"]): string {
  if (!nic.device) return "inactive";
  return nic.link_up ? "up" : "down";
}

const NIC_COLUMNS: Column<Schemas["NicView"]>[] = [
  { title: "MAC address", value: (nic) => nic.mac, width: 1.6 },
  stateColumn("Link", linkState),
  { title: "Device", value: (nic) => nic.device },
  { title: "Model", value: (nic) => nic.model },
  { title: "Source", value: (nic) => `${nic.type} ${nic.source}`, width: 1.4 },
  {
    title: "Remark",
    value: (nic) => nic.reason || (nic.topology ? "" : "This NIC is in no topology."),
    width: 4,
    wraps: true,
  },
];

function AddressButtons({ node }: { node: MapNode }) {
  const nics = interfacesOf(node).filter((nic) => nic.addresses.length);
  return nics.map((nic) => {
    const label = nic.portgroup ? "Give a fixed address" : "Change the address";
    return (
      <FormButton
        icon={Pin}
        label={nics.length > 1 ? `${label} (${nic.network})` : label}
        title={nic.portgroup ? `Give ${nic.domain} a fixed address` : `Change the address of ${nic.domain}`}
        topology={nic.topology}
        form={(forms) => forms.fixAddress(nic.name)}
      />
    );
  });
}

function listFixedAddresses(node: MapNode): string[] {
  const { networks = {} } = documents.data.value?.find(({ name }) => name === node.topology) ?? {};
  return interfacesOf(node).flatMap(({ network, domain, mac }) => {
    const entries = networks[network]?.addresses ?? {};
    return entries[`${domain}:${mac}`] ?? (Object.hasOwn(entries, domain) ? entries[domain] : []);
  });
}

function EndpointActions({ node }: { node: MapNode }) {
  const { topology, name } = node;
  const domain = domainOf(node);
  const isMovable = useQuery(async (signal) => {
    if (node.kind === "vm" || !isOperator.value) return false;
    const declared = await body(
      api.GET("/topologies/{topology}/nodes/{name}", { params: { path: { topology, name } }, signal }),
    );
    return "movable" in declared.node && declared.node.movable;
  }, []).data;
  return (
    <>
      {(domain || isMovable) && (
        <MigrateButton
          name={domain?.domain ?? name}
          host={domain?.host ?? node.host}
          isVm={Boolean(domain)}
        />
      )}
      {node.kind === "vm" && <AddressButtons node={node} />}
      {node.interfaces.length > 0 && (
        <>
          <a
            class="button"
            href={href(["path"], {
              from: idOf({ topology, name: node.interfaces.length > 1 ? name : node.interfaces[0] }),
            })}
          >
            <Route />
            Trace from here
          </a>
          <CaptureButton topology={topology} interfaces={node.interfaces} />
          <VerifyButton topology={topology} source={name} />
        </>
      )}
    </>
  );
}

function EndpointTables({ node }: { node: MapNode }) {
  const natRows = natRules.data.value?.filter(
    (rule) => rule.topology === node.topology && node.interfaces.includes(rule.interface),
  );
  return (
    <>
      <InterfacesCard rows={interfacesOf(node)} />
      {node.acls.length > 0 && <RulesCard topology={node.topology} names={node.acls} />}
      <MirrorsCard node={node} />
      <TableCard label="NAT" rows={natRows} columns={NAT_COLUMNS} />
      <TableCard label="NICs in libvirt" rows={domainOf(node)?.nics} columns={NIC_COLUMNS} />
      <TableCard
        label="Migrations"
        rows={latestMigrations()?.filter((row) => nodeIdOf(row) === idOf(node))}
        columns={MIGRATION_COLUMNS}
      />
    </>
  );
}

export const NodeDetail = detailView(
  () => nodes.value,
  ({ object: node }) => {
    const domain = domainOf(node);
    const neighbors = neighborsOf(node);
    const unlinked = interfacesOf(node).filter((row) => !row.linked_to);
    return (
      <Detail
        kind="node"
        label={kindTitle(node.kind)}
        object={{ ...node, entity: `nodes/${node.name}` }}
        health={healthOfNode(node)}
        rates={ratesOf([node])}
        isBridge={node.kind === "bridge"}
        actions={
          <>
            {isEndpoint(node) && <EndpointActions node={node} />}
            <FlowsButton node={node} />
          </>
        }
        notices={
          <>
            <AuditNotice members={interfacesOf(node)} />
            {unlinked.map(({ name }) => (
              <Notice tone="warn">The topology has no link for interface {name}.</Notice>
            ))}
            {domain?.problem && <Notice tone="warn">{domain.problem}</Notice>}
          </>
        }
        facts={[
          [
            "libvirt domain",
            domain && (
              <>
                <StateBadge state={domainState(node)} /> {domain.domain}
              </>
            ),
          ],
          ["Host", node.host && <ObjectLink kind="host" name={node.host} />],
          ["Networks", objectLinks("network", node.topology, node.networks)],
          ["Addresses", node.addresses.join(", ")],
          ["Fixed addresses", node.kind === "vm" && listFixedAddresses(node).join(", ")],
        ]}
      >
        {isEndpoint(node) ? (
          <EndpointTables node={node} />
        ) : (
          <>
            <EndpointsCard nodes={neighbors} />
            <TableCard
              label="Linked to"
              rows={neighbors.filter((other) => !isEndpoint(other))}
              columns={NODE_COLUMNS}
            />
          </>
        )}
        <LinksCard node={node} />
        <RecentEvents filter={(event) => nodeIdOf(event) === idOf(node)} />
      </Detail>
    );
  },
);

export const DomainDetail = detailView(
  () => vms.data.value && [...domainsByUuid.value].map(([uuid, domain]) => ({ ...domain, name: uuid })),
  ({ object: { domain, host, state, uuid, nics } }) => {
    const checks = (healthChecks.data.value?.reports ?? []).filter(
      (check) => check.kind === "vm-interface" && check.host === host && check.name.startsWith(`${domain}:`),
    );
    return (
      <Detail
        kind="domain"
        object={{ name: domain }}
        health={checks.length ? { state: "", checks, risks: [] } : undefined}
        actions={<MigrateButton name={domain} host={host} isVm />}
        notices={
          !nics.some(nodeIdOf) && (
            <Notice tone="warn">
              This VM is in no topology, so vswitchctl neither connects nor protects it.
            </Notice>
          )
        }
        facts={[
          ["State", <StateBadge state={state} />],
          ["Host", <ObjectLink kind="host" name={host} />],
          ["UUID", uuid],
        ]}
      >
        <TableCard label="NICs in libvirt" rows={nics} columns={NIC_COLUMNS} />
      </Detail>
    );
  },
);
