/** The view "Traffic": #traffic has the live rows, #path traces a packet, and #traffic/matrix has the matrix. */

import { Tabs, View } from "../components";
import { href, route } from "../state/router";
import { isTenant } from "../state/session";
import { LiveTraffic } from "./live";
import { Matrix } from "./matrix";
import { Path } from "./path";
import "./traffic.css";

function chooseContent() {
  const { view, parts } = route.value;
  if (view === "path" || isTenant.value) return Path;
  return parts[0] === "matrix" ? Matrix : LiveTraffic;
}

export function TrafficView() {
  const Content = chooseContent();
  const tabs = [
    { title: "Live", href: href(["traffic"]), isCurrent: Content === LiveTraffic },
    { title: "Path", href: href(["path"]), isCurrent: Content === Path },
    { title: "Reachability", href: href(["traffic", "matrix"]), isCurrent: Content === Matrix },
  ];
  const limitation = "Live traffic and the reachability matrix need a token that is not limited to a tenant.";
  return (
    <View title="Traffic" subtitle={isTenant.value ? limitation : undefined} fill>
      {!isTenant.value && <Tabs label="Traffic views" tabs={tabs} />}
      <Content />
    </View>
  );
}
