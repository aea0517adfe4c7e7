/** The view "Map": #map/logical and #map/physical. Without a choice, it opens the one that shows more. */

import { useMemo, useState } from "preact/hooks";
import { Empty, Loading, Notice, Tabs, View } from "../components";
import { isEndpoint, nodeIdOf, objectOf } from "../objects/nodes";
import { doubt } from "../state/summary";
import { migrations, networks, routers } from "../state/inventory";
import { href, navigate, route } from "../state/router";
import { isTenant } from "../state/session";
import { tenantColor, tenantNames } from "../state/tenants";
import { Canvas } from "./canvas";
import { Inspector } from "./inspector";
import { logicalScene } from "./logical";
import { physicalScene } from "./physical";
import { type Card, type Item, MAX_UNFOLDED_NODES, type Scene } from "./scene";
import { site } from "./site";

function itemsOf(cards: Card[]): Item[] {
  return cards.flatMap((card) => [card, ...card.chips]);
}

function findGroup(scene: Scene, id: string) {
  return scene.groups.find((group) => [group, ...itemsOf(group.cards)].some((item) => item.id === id));
}

/** Check for a site of several bridges whose logical map would have at most one box. */
function isFabric(): boolean {
  const nodes = [...site.value.nodes.values()];
  return (
    nodes.filter(({ kind }) => kind === "bridge").length > 1 && (networks.data.value?.length ?? Infinity) <= 1
  );
}

export function MapView() {
  const { parts, query } = route.value;
  const selected = query.get("select") ?? "";
  const tenant = query.get("tenant") ?? "";
  const selectedNode = site.value.nodes.get(selected.replace(/^node\//, ""));
  const selectedDevice = selectedNode && !isEndpoint(selectedNode) ? selectedNode : undefined;
  const wantsPhysical = parts[0] ? parts[0] === "physical" : !selected && isFabric();
  const isPhysical = wantsPhysical || selected.startsWith("host/") || Boolean(selectedDevice);
  const show = (changes: Record<string, string>) =>
    navigate(href(["map", isPhysical ? "physical" : "logical"], { tenant, ...changes }), { replace: true });

  const [folding, setFolding] = useState<{ all?: boolean; groups?: Record<string, boolean> }>({});
  const nodeCount = [...site.value.nodes.values()].filter(
    (node) => !tenant || node.tenant === tenant || (isPhysical && !node.tenant),
  ).length;
  const foldsAll = folding.all ?? nodeCount > MAX_UNFOLDED_NODES;
  const networkList = isPhysical ? undefined : networks.data.value;
  const routerList = isPhysical ? undefined : routers.data.value;
  const error = !isPhysical && (networks.error.value || routers.error.value);
  const scene = useMemo(() => {
    const isFolded = (id: string) =>
      folding.groups?.[id] ?? (foldsAll && id !== `host/${selectedDevice?.host}`);
    if (isPhysical) return physicalScene(site.value, { tenant, isFolded });
    return (
      networkList && routerList && logicalScene(site.value, networkList, routerList, { tenant, isFolded })
    );
  }, [site.value, isPhysical, networkList, routerList, tenant, folding, selectedDevice?.host]);

  const moving = useMemo(
    () => (migrations.data.value ?? []).filter(({ outcome }) => outcome === "under-way"),
    [migrations.data.value],
  );
  const marks = useMemo(() => {
    const marks = new Map<string, string>();
    for (const move of moving) {
      marks.set(`node/${nodeIdOf(move)}`, "migrating");
      marks.set(`host/${move.to_host}`, "receiving");
    }
    return marks.set(selected, `selected ${marks.get(selected) ?? ""}`);
  }, [selected, JSON.stringify(moving)]);

  const selectedGroup = scene && findGroup(scene, selected);
  const visibleCards = [...(scene?.shared ?? []), ...(selectedGroup?.cards ?? [])];
  const item = [...itemsOf(visibleCards), ...(scene?.groups ?? [])].find(({ id }) => id === selected);
  function toggle(id: string) {
    const group = scene && findGroup(scene, id);
    if (group) setFolding({ ...folding, groups: { ...folding.groups, [group.id]: !group.isFolded } });
  }

  const endpoint = selectedNode && !selectedDevice ? selected : "";
  const tabs = [
    {
      title: "Logical",
      href: href(["map", "logical"], { tenant, select: endpoint }),
      isCurrent: !isPhysical,
    },
    {
      title: "Physical",
      href: href(["map", "physical"], { tenant, select: endpoint }),
      isCurrent: isPhysical,
    },
  ];
  const actions = (
    <button id="fold" onClick={() => setFolding({ all: !foldsAll })}>
      {foldsAll ? "Expand all" : "Collapse all"}
    </button>
  );
  return (
    <View title="Map" actions={actions} fill>
      <Tabs label="Maps" tabs={tabs} />
      {error && <Notice tone="bad">The networks and routers cannot be read: {error}</Notice>}
      {!scene ? (
        !error && <Loading />
      ) : !scene.groups.length && !scene.shared.length ? (
        <Empty>There are no {isPhysical ? "hosts" : "networks"} to show.</Empty>
      ) : (
        <Canvas
          label={isPhysical ? "Physical map" : "Logical map"}
          key={isPhysical}
          fitKey={`${tenant} ${foldsAll}`}
          scene={scene}
          marks={marks}
          showsLoad={isPhysical}
          selected={selected}
          onSelect={(select) => show({ select })}
          onToggle={toggle}
        >
          <div class="map-notices" role="status">
            {doubt.value && <p>{doubt.value}</p>}
            {moving.map((move) => (
              <p key={move.id}>
                {objectOf(move)?.name} is migrating from {move.from_host} to {move.to_host}.
              </p>
            ))}
          </div>
          {item && (
            <Inspector item={item} onClose={() => show({})}>
              {selectedGroup && (
                <button class="small" onClick={() => toggle(selected)}>
                  {selectedGroup.isFolded ? "Expand" : "Collapse"} {selectedGroup.name}
                </button>
              )}
            </Inspector>
          )}
        </Canvas>
      )}
      <Legend
        tenant={tenant}
        hasLoad={isPhysical && !isTenant.value}
        hasTunnels={Boolean(scene?.lines.some((line) => line.isTunnel))}
        onChoose={(tenant) => show({ tenant })}
      />
    </View>
  );
}

function Legend({
  tenant,
  hasLoad,
  hasTunnels,
  onChoose,
}: {
  tenant: string;
  hasLoad: boolean;
  hasTunnels: boolean;
  onChoose: (tenant: string) => void;
}) {
  return (
    <div class="map-legend" role="group" aria-label="Legend">
      <div>
        <span>Tenants</span>
        {tenantNames.value.map((name) => (
          <button
            key={name}
            class="small"
            aria-pressed={name === tenant}
            title={name === tenant ? "Show all tenants" : "Show only this tenant"}
            onClick={() => onChoose(name === tenant ? "" : name)}
          >
            <i style={{ background: tenantColor(name) }} />
            {name}
          </button>
        ))}
      </div>
      <div>
        {hasLoad && (
          <span>
            <i class="key-load" />
            load in the busier direction
          </span>
        )}
        {hasTunnels && (
          <span>
            <i class="key-tunnel" />
            tunnel
          </span>
        )}
        <span>
          <i class="key-pending" />
          pending
        </span>
        <span>
          <b class="key-unknown">?</b>unknown
        </span>
        <span>
          <b class="key-degraded">!</b>degraded or at risk
        </span>
        <span>
          <b class="key-down">×</b>fault
        </span>
      </div>
    </div>
  );
}
